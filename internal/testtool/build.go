package testtool

import (
	"os"
	"os/exec"
	"testing"
)

// BuildCommand builds the barnabas binary with the settings of `make build`, so that it reuses that
// build cache even under `go test -race`.
func BuildCommand(t testing.TB, output string) *exec.Cmd {
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", output, "./cmd/barnabas")
	cmd.Dir, cmd.Env = Root(t), append(os.Environ(), "CGO_ENABLED=0")
	return cmd
}
