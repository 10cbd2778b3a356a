package packaging

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The tests in install_*.go cover the ways to install and start barnabas. No container engine or Kubernetes is involved: the commands and
// environments of the Dockerfile, the Compose file and the Helm chart run as processes, on free loopback ports.
// The tests in deploy_*.go run them on the real platforms.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func repositoryFile(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(testtool.Root(t), name))
	must(t, err)
	return text
}

// `go install module@version` refuses a module with these directives. TestGoInstall runs the real command.
func TestModuleIsInstallable(t *testing.T) {
	if line := regexp.MustCompile(`(?m)^\s*(replace|exclude)\b.*`).Find(repositoryFile(t, "go.mod")); line != nil {
		t.Errorf("go.mod has %q", line)
	}
}
