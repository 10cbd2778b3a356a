package launch

import (
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

func TestFailedStartNamesItsCause(t *testing.T) {
	t.Setenv("BARNABAS_LOGS", t.TempDir())
	t.Setenv("BARNABAS_TOOLS", t.TempDir())
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for want, system := range map[string]System{
		"exit status 1":          Barnabas{Binary: "false"},
		"no such file":           Barnabas{Binary: "./missing"},
		"address already in use": Barnabas{Binary: "false", FirstPort: taken.Addr().(*net.TCPAddr).Port},
		"kafka-4.4":              Kafka{},
		"no ZooKeeper jar":       ZooKeeper{Jars: t.TempDir()},
	} {
		if _, err := Start(t.Context(), system); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: the error lacks %q: %v", system, want, err)
		}
	}
}

func TestOnlyBenchmarksGetTheProductionJVM(t *testing.T) {
	const quickStart = "-XX:TieredStopAtLevel=1"
	for caller, production := range map[testing.TB]bool{t: false, &testing.B{}: true, &scope{}: true} {
		args := reference.ServerJVM(caller, exec.Command("java", quickStart, "-cp", "jars", "kafka.Kafka")).Args
		if slices.Contains(args, quickStart) == production || slices.Contains(args, "-XX:+UseG1GC") != production {
			t.Errorf("%T runs %v", caller, args)
		}
	}
}
