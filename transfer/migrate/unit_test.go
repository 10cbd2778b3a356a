package migrate

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// The expected directives follow systemd.exec(5).
func TestSandboxOfOtherUnits(t *testing.T) {
	for _, c := range []struct {
		unit   unit
		dir    string
		denied bool
	}{
		{unit{}, "/home/kafka", false},
		{unit{}, "/usr/local/kafka", false},
		{unit{"ProtectSystem": {"yes"}}, "/etc/kafka", false},
		{unit{"ProtectSystem": {"strict"}}, "/var/lib/kafka", true},
		{unit{"ProtectSystem": {"strict"}, "BindPaths": {"/var/lib"}}, "/var/lib/kafka", false},
	} {
		lacking := c.unit.lacks(c.dir, true)
		if (len(lacking) > 0) != c.denied {
			t.Errorf("%v lacks %v to write to %s", c.unit, lacking, c.dir)
		}
	}
}

func TestOnlyTheDefaultUnitMayBeInstalledLater(t *testing.T) {
	for name, blocker := range map[string]string{DefaultUnit: "", "other": "other.service is not installed"} {
		h := reopenHost(t, t.TempDir())
		h.Unit = name
		var findings Findings
		h.newNodeStartup().checkUnit(nil, &findings, findings.block)
		expectFindings(t, blockersOf(findings), blocker)
	}
}

func TestUnitMustLeadTheNodeToItsDirectories(t *testing.T) {
	const misled = "does not start the node with --override log.dirs="
	t.Setenv("KAFKA_OPTS", "")
	for name, c := range map[string]struct {
		pointerFile       bool
		override, problem string
	}{
		"nothing":           {problem: misled},
		"pointer file":      {pointerFile: true},
		"argument":          {override: "DIRS"},
		"other directories": {pointerFile: true, override: "/other", problem: misled},
	} {
		t.Run(name, func(t *testing.T) {
			h, _ := hostRunning(t, "kafka.Kafka server.properties")
			p, _ := h.pointer(h.Origin)
			if c.pointerFile {
				noError(t, p.Store(h.File, 1))
			}
			command := "barnabas server --config " + h.File
			if c.override != "" {
				command += " --override log.dirs=" + strings.Replace(c.override, "DIRS", p.Dirs, 1)
			}
			expectFindings(t, h.newNodeStartup().unitProblems(unit{"ExecStart": {command}}), c.problem)
		})
	}
}

func TestUnitMayRunAsTheOwnerOfTheLogs(t *testing.T) {
	t.Setenv("KAFKA_OPTS", "")
	h := reopenHost(t, t.TempDir())
	h.File = "/server.properties"
	_ = os.Chown(h.disks[0].source, 4711, 4711) // only root needs this, since a unit may always run as root
	owner, _ := ownerOf(h.disks[0].source)
	expectFindings(t, h.newNodeStartup().unitProblems(unit{"User": {fmt.Sprint(owner.UID)}, "ExecStart": {h.File}}))
}

func TestUnitGetsThePropertiesThatTheNodeWouldLack(t *testing.T) {
	h, _ := hostRunning(t, "-Dsame=1 -Dchanged=1 kafka.Kafka server.properties")
	jaas := h.Origin.Takeover.JVM.Path("jaas")
	putFile(t, `KafkaServer { a.PlainLoginModule required user_a="${used.password}"; };`, jaas)
	h.Properties[javaconf.JAASProperty] = jaas
	t.Setenv("KAFKA_OPTS", "-Dsame=1 -Dchanged=2 -Dused.password=a -Dother.password=b")
	expectEqual(t, h.newNodeStartup().unitOptions(), "-Dchanged=2 -Dused.password=a")
}

func TestServiceNeedsADirectoryThatASettingNames(t *testing.T) {
	h := reopenHost(t, t.TempDir())
	secrets := t.TempDir()
	h.Properties = map[string]string{"config.providers.dir.param.allowed.paths": secrets}
	writable, needed := h.newNodeStartup().servicePaths()[secrets]
	expectEqual(t, needed, true)
	expectEqual(t, writable, false)
}

func TestOnlyAPrivilegedPortGetsACapability(t *testing.T) {
	for port, want := range map[int]bool{0: false, 443: true, 9092: false} {
		h := hostWith(t, "")
		h.Config.Listeners[0].Port = port
		dropIn, err := h.DropIn()
		noError(t, err)
		expectEqual(t, strings.Contains(dropIn.Text, "CAP_NET_BIND_SERVICE"), want)
	}
}

func TestUnitMayHaveInvalidBytesInComments(t *testing.T) {
	dir := t.TempDir()
	putFile(t, "# \xbc\xe0\n ; J\xfcrgen\nUser=kafka", dir, "a.service")
	u, err := readUnit([]string{dir}, "a.service")
	noError(t, err)
	expectEqual(t, u.last("User"), "kafka")
}
