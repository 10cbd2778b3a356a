package migrate

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const packagedUnitDir = "../../tools/dist/files"

// The expected directives follow systemd.exec(5).
func TestSandboxOfThePackagedUnit(t *testing.T) {
	installed, err := readUnit([]string{packagedUnitDir}, DefaultUnit)
	noError(t, err)
	for dir, want := range map[string][]string{
		"/var/lib/kafka":       nil,
		"/tmpdata":             nil,
		"/tmp/kafka-logs":      nil,
		"/dev/shm/kafka":       nil,
		"/home/kafka/logs":     {"ProtectHome=read-only", "ReadWritePaths=/home/kafka/logs"},
		"/usr/local/100% logs": {`ReadWritePaths="/usr/local/100%% logs"`},
	} {
		expectEqual(t, installed.lacks(dir, true), want)
		expectEqual(t, packagedUnit.lacks(dir, true), want)
		etc := t.TempDir()
		putFile(t, strings.Join(want, "\n"), etc, DefaultUnit+".d", "kafka.conf")
		lifted, err := readUnit([]string{packagedUnitDir, etc}, DefaultUnit)
		noError(t, err)
		expectEqual(t, lifted.lacks(dir, true), nil)
	}
}

// An operator's own unit may delete the data at each stop.
func TestUnitThatDeletesTemporaryFiles(t *testing.T) {
	hardened := unit{"PrivateTmp": {"yes"}, "RemoveIPC": {"yes"}}
	expectEqual(t, hardened.lacks("/tmp/kafka-logs", true), []string{"PrivateTmp=no"})
	expectEqual(t, hardened.lacks("/dev/shm/kafka", true), []string{"RemoveIPC=no"})
	expectEqual(t, hardened.lacks("/tmpdata", true), nil)
}

func TestDropInResolvesTheUnitsProblems(t *testing.T) {
	t.Setenv("KAFKA_OPTS", `-Da="b c"`)
	etc := t.TempDir()
	link := filepath.Join(etc, "logs")
	noError(t, os.Symlink("/usr/bin", link))
	h := reopenHost(t, t.TempDir(), link)
	h.Unit, h.File = "barnabas", filepath.Join(etc, "my $server.properties")
	problems := func() error {
		var f Findings
		h.newNodeStartup().checkUnit([]string{packagedUnitDir, etc}, &f, f.block)
		return f.Err()
	}
	for _, want := range []string{"runs as barnabas", "does not start the node with", "KAFKA_OPTS", "ReadWritePaths=/usr/bin"} {
		expectError(t, problems(), want)
	}
	dropIn, err := h.DropIn()
	noError(t, err)
	putFile(t, dropIn.Text, etc, DefaultUnit+".d", "kafka.conf")
	noError(t, problems())
}
