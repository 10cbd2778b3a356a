package reference

import (
	"os/exec"
	"slices"
	"testing"
)

// Benchmark marks the testing.TB of a benchmark that runs outside `go test`.
type Benchmark interface{ IsBenchmark() }

// productionJVM holds the heap, collector and compiler options of Kafka's start script.
var productionJVM = []string{
	"-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
	"-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15", "-Djava.awt.headless=true",
}

// ServerJVM adapts a command from testtool.JavaCommand to run a server, and returns it. A test keeps
// the options for a quick start. They disable the optimizing compiler, which would make a comparison
// unfair, so a benchmark gets productionJVM instead.
func ServerJVM(t testing.TB, cmd *exec.Cmd) *exec.Cmd {
	switch t.(type) {
	case *testing.B, Benchmark:
		cmd.Args = slices.Replace(cmd.Args, 1, slices.Index(cmd.Args, "-cp"), productionJVM...)
	}
	return cmd
}
