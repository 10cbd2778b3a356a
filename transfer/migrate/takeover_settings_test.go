package migrate

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

func TestOverridesAreStoredOnlyIfTheFileWouldUndoThem(t *testing.T) {
	for name, c := range map[string]struct{ file, earlier, given, want string }{
		"same as the file":    {file: "a=1", given: "a=1"},
		"not in the file":     {given: "a=1"},
		"missing directories": {given: "log.dirs=/logs", want: "log.dirs=/logs"},
		"changed back":        {file: "a=1", earlier: "a=2", given: "a=1", want: "a=1"},
	} {
		t.Run(name, func(t *testing.T) {
			h := hostIn(t, prepared)
			h.record.Overrides = settingsOf(c.earlier)
			putFile(t, c.earlier, h.file(overridesFile))
			got, err := h.PlanTakeover(jvmIn("/", "kafka.Kafka server.properties"), settingsOf(c.file), settingsOf(c.given))
			noError(t, err)
			expectEqual(t, got.Overrides, settingsOf(c.want))
		})
	}
}

func TestOverridesThatKafkaNoLongerHasAreErased(t *testing.T) {
	h := hostIn(t, prepared)
	putFile(t, "log.retention.hours=1", h.file(overridesFile))
	noError(t, h.newImporter().storeOverrides(plan{}))
	stored, err := h.StoredTakeover()
	noError(t, err)
	expectEqual(t, stored.Overrides, settingsOf(""))
}

func TestPointerIsNeededIfTheFileNamesOtherDirectories(t *testing.T) {
	h, _ := hostRunning(t, "kafka.Kafka server.properties")
	for dir, want := range map[string]bool{h.disks[0].source: false, t.TempDir(): true} {
		h.Origin.FileValues["log.dirs"] = dir
		_, needed := h.pointer(h.Origin)
		expectEqual(t, needed, want)
	}
}

func TestOperatorsLoginReplacesZooKeepersKeytab(t *testing.T) {
	h := reopenHost(t, t.TempDir())
	var p plan
	p.ZooKeeperPort.Settings = map[string]string{zooKeeperLoginKey: `a.Krb5LoginModule required keyTab="` + h.file("missing") + `";`}
	expectError(t, h.newImporter().requireZooKeeperKeytab(p), "keytab")
	h.Properties = map[string]string{zooKeeperLoginKey: ""}
	noError(t, h.newImporter().requireZooKeeperKeytab(p))
}

func TestTakeoverWarnsOnlyOfWhatItCannotInspect(t *testing.T) {
	t.Setenv("KAFKA_OPTS", "")
	for name, c := range map[string]struct {
		file    string
		failure error
		warning string
	}{
		"Kafka has stopped": {"server.properties", process.ErrNone, ""},
		"no permission":     {"server.properties", os.ErrPermission, "from an earlier step apply"},
		"its file is gone":  {"deleted.properties", nil, "which cannot be read"},
	} {
		t.Run(name, func(t *testing.T) {
			h, in := hostRunning(t, "kafka.Kafka "+c.file)
			h.Origin.Sighting.Failure = c.failure
			h.newPlanner().planTakeover(in)
			expectFindings(t, in.findings, c.warning)
		})
	}
}

func TestEnvironmentIsReportedOnlyIfItHidesKafkas(t *testing.T) {
	const option = "-D" + javaconf.JAASProperty + "="
	const variable = "TEST_KAFKA_PASSWORD"
	dir := t.TempDir()
	putFile(t, "", dir, "jaas")
	for name, c := range map[string]struct{ kafka, own, value, warning string }{
		"other JAAS file":    {kafka: option + "jaas", own: option + "other", warning: "KAFKA_OPTS replaces"},
		"same option":        {kafka: option + "jaas", own: option + "jaas"},
		"same file":          {kafka: option + "jaas", own: option + filepath.Join(dir, "jaas")},
		"Kafka has none":     {own: option + "other"},
		"Kafka's is missing": {kafka: option + "missing", warning: "does not exist"},
		"same value":         {value: "kafka's"},
		"other value":        {value: "own", warning: variable + " replaces"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("KAFKA_OPTS", c.own)
			t.Setenv(variable, c.value)
			if c.value == "" {
				noError(t, os.Unsetenv(variable))
			}
			h := &Host{Site: &Site{}}
			h.Origin.Takeover = takeover.Of(jvmIn(dir, c.kafka+" kafka.Kafka server.properties"), nil)
			h.Origin.Takeover.Variables[variable] = "kafka's"
			var findings Findings
			h.newPlanner().compareEnvironment(&findings)
			expectFindings(t, findings, c.warning)
		})
	}
}

func TestZooKeepersReportListsOnlyItsOwnSettings(t *testing.T) {
	for zooKeeperOnly, leftOut := range map[bool][]string{true: {"synclimit"}, false: nil} {
		h := hostWith(t, "num.partitions=3")
		h.ZooKeeperOnly = zooKeeperOnly
		h.Properties = settingsOf("synclimit=5 datalogdir=/log")
		h.Config.Notes = []config.Note{{Key: "synclimit"}, {Key: "datalogdir"}, {Key: "not.in.the.file"}}
		report := h.configuration().takeoverReport(plan{ZooKeeperPort: zooKeeperPort{Settings: settingsOf("ticktime=3000")}})
		expectEqual(t, slices.Sorted(maps.Keys(report[0].LeftOut)), leftOut)
		expectEqual(t, slices.Sorted(maps.Keys(report[0].Settings)), []string{"ticktime"})
	}
}

// zooKeeperWith returns a server that runs with a zoo.cfg, and with a JAAS file unless jaas is empty.
func zooKeeperWith(t *testing.T, zooCfg, jaas, options string) takeover.JVM {
	dir := t.TempDir()
	putFile(t, zooCfg, dir, "zoo.cfg")
	if jaas != "" {
		putFile(t, jaas, dir, "jaas")
		options += " -D" + javaconf.JAASProperty + "=jaas"
	}
	return jvmIn(dir, options+" org.apache.zookeeper.server.ZooKeeperServerMain zoo.cfg")
}

func TestWhenZooKeepersSettingsAreTakenOver(t *testing.T) {
	const uninspected = "process cannot be inspected"
	j := zooKeeperWith(t, "tickTime=1000", "", "")
	edited := j
	edited.Started = time.Unix(0, 0)
	earlier := zooKeeperPort{JVM: j, Chosen: j.File, Settings: settingsOf("ticktime=500")}
	for name, c := range map[string]struct {
		running           takeover.JVM
		change            func(*Host, *inspection)
		tickTime, warning string
	}{
		"node without the port": {j, func(h *Host, _ *inspection) { h.Config.ZooKeeperListen = "" }, "", ""},
		"--zoo-cfg of another host": {takeover.JVM{}, func(h *Host, in *inspection) {
			h.ZooConfig = j.File
			clear(in.plan.Derived)
		}, "1000", uninspected},
		"--zoo-cfg of an earlier step": {takeover.JVM{}, func(h *Host, in *inspection) {
			h.record.ZooKeeperPort = earlier
			clear(in.plan.Derived)
		}, "500", ""},
		"file is gone": {j, func(h *Host, _ *inspection) {
			h.record.ZooKeeperPort = earlier
			h.record.ZooKeeperPort.Chosen = j.Path("deleted.cfg")
		}, "500", "cannot be read"},
		"edited file": {edited, func(*Host, *inspection) {}, "1000", "has changed since"},
		// There, planTakeover reports the change, and the node reads the file itself.
		"edited file of a ZooKeeper host": {edited, func(h *Host, _ *inspection) { h.ZooKeeperOnly = true }, defaultTickTime, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h, in := hostRunning(t, "kafka.Kafka server.properties")
			c.change(h, in)
			h.newPlanner().planZooKeeperSettings(in, c.running)
			expectEqual(t, in.plan.Derived["ticktime"], c.tickTime)
			expectFindings(t, in.findings, c.warning)
		})
	}
}

func TestWhichOfZooKeepersSettingsAreTakenOver(t *testing.T) {
	const users = `Server { a.DigestLoginModule required user_a="hunter2"; };`
	const bound = "clientPort=2181\nclientPortAddress=127.0.0.1\n"
	for name, c := range map[string]struct {
		zooCfg, jaas, options string
		change                func(*Host, takeover.JVM) error
		key, want             string
	}{
		"skipACL":                   {zooCfg: "skipACL=yes", key: "skipacl", want: "yes"},
		"property without effect":   {options: "-Dzookeeper.tickTime=1", key: "ticktime", want: defaultTickTime},
		"address":                   {zooCfg: bound, key: zooKeeperListenerKey, want: "127.0.0.1:2181"},
		"address of another member": {zooCfg: bound + "server.2=a:1:2;b:2181", key: zooKeeperListenerKey, want: "127.0.0.1:2181"},
		"address of this member":    {zooCfg: "server.1=a:1:2;zk1:2181", key: zooKeeperListenerKey, want: "zk1:2181"},
		"member with another port":  {zooCfg: "server.1=a:1:2;zk1:2182", key: zooKeeperListenerKey},
		"Kerberos":                  {jaas: "Server { a.Krb5LoginModule required; };", key: zooKeeperLoginKey, want: "a.Krb5LoginModule required ;"},
		"optional SASL": {zooCfg: "zookeeper.sasl.required=false", key: "zookeeper.sasl.required", want: "false",
			change: func(h *Host, _ takeover.JVM) error {
				h.ZooKeeperWithoutSASL = true
				return nil
			}},
		"Kafka's JAAS file": {jaas: users, key: zooKeeperLoginKey,
			change: func(h *Host, j takeover.JVM) error {
				h.Origin.Takeover.JAAS = j.JAAS()
				return nil
			}},
		"operator's users": {jaas: users, key: zooKeeperLoginKey,
			change: func(h *Host, j takeover.JVM) error {
				h.Properties[zooKeeperLoginKey] = ""
				return os.Remove(j.JAAS())
			}},
	} {
		t.Run(name, func(t *testing.T) {
			h, in := hostRunning(t, "kafka.Kafka server.properties")
			in.tree.Live = true
			j := zooKeeperWith(t, "dataDir=data\n"+c.zooCfg, c.jaas, c.options)
			if c.change != nil {
				noError(t, c.change(h, j))
			}
			putFile(t, "1", j.Dir, "data", "myid")
			var err error
			in.plan.Server, err = readServer(j.File, j.Dir)
			noError(t, err)
			z := h.newPlanner().readZooKeeperPort(in, zooKeeperPort{JVM: j})
			expectEqual(t, z.Settings[c.key], c.want)
			expectFindings(t, in.findings)
		})
	}
}
