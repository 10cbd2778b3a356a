package migrate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

func jvmIn(dir, arguments string) takeover.JVM {
	j, _ := takeover.ParseJVM(strings.Fields("java "+arguments), nil, dir)
	j.Started = time.Now().Add(time.Hour) // after every file of the test
	return j
}

// hostRunning returns a prepared broker whose Kafka runs with these arguments, in the directory of
// its configuration file, server.properties. Keys of zoo.cfg translate to themselves.
func hostRunning(t *testing.T, arguments string) (*Host, *inspection) {
	h := hostIn(t, prepared)
	h.File = filepath.Join(t.TempDir(), "server.properties")
	putFile(t, "log.retention.hours=168", h.File)
	j := jvmIn(filepath.Dir(h.File), arguments)
	h.Origin = Origin{FileValues: settingsOf("log.retention.hours=168"), Sighting: Sighting{JVM: j}, Takeover: takeover.Of(j, nil),
		TranslateZooCfg: func(entries map[string]string) (map[string]string, []config.Note, error) {
			if hasKey(entries, "authprovider.custom") {
				return nil, nil, errors.New("not supported")
			}
			return entries, nil, nil
		}}
	h.Properties = j.Overrides
	var err error
	h.Config, err = config.Parse(h.Properties, "localhost")
	noError(t, err)
	return h, newInspection()
}

func newInspection() *inspection {
	return &inspection{tree: &zkclient.Tree{}, plan: plan{Node: 1, Release: "1.1", Derived: settingsOf("zookeeper.listener=:2181")}}
}

func expectMentions(t *testing.T, report fmt.Stringer, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(report.String(), want) {
			t.Errorf("%q is missing from:\n%s", want, report)
		}
	}
	if strings.Contains(report.String(), "hunter2") {
		t.Errorf("a password is revealed in:\n%s", report)
	}
}

func TestTakeoverFollowsKafkaAndOutlivesIt(t *testing.T) {
	h, _ := hostRunning(t, "kafka.Kafka server.properties")
	prepare := func(running takeover.JVM, overrides, want string) Findings {
		t.Helper()
		var err error
		h.Origin.Takeover, err = h.PlanTakeover(running, h.Origin.FileValues, settingsOf(overrides))
		noError(t, err)
		in := newInspection()
		in.plan.Overrides = settingsOf("log.retention.hours=1 b=mine cluster.port=1")
		h.newPlanner().planTakeover(in)
		noError(t, errors.Join(h.newImporter().storeOverrides(in.plan), h.newImporter().storePlan(in.plan)))
		stored, err := reopenHost(t, h.logDirs()...).StoredTakeover()
		noError(t, err)
		expectEqual(t, stored.Overrides, settingsOf(want))
		return in.findings
	}
	kafka := func(overrides string) takeover.JVM { return jvmIn("/", "kafka.Kafka "+h.File+overrides) }
	expectMentions(t, prepare(kafka(" --override a=1 --override b=1"), "log.retention.hours=1 b=mine cluster.port=1", "a=1 b=mine log.retention.hours=1"),
		"replaces Kafka's own for b")
	expectMentions(t, prepare(kafka(" --override b=1 --override c=1"), "", "b=mine c=1 log.retention.hours=1"), "other arguments for a, c")
	prepare(takeover.JVM{}, "", "b=mine c=1 log.retention.hours=1")
	expectEqual(t, h.record.Version, overridesVersion)

	info, err := os.Stat(h.file(overridesFile))
	noError(t, err)
	expectEqual(t, info.Mode().Perm(), 0o600)
	noError(t, os.Remove(h.file(overridesFile)))
	_, err = h.StoredTakeover()
	expectError(t, err, "restore it")
}

func TestTakeoverFromAnotherFile(t *testing.T) {
	h, in := hostRunning(t, "kafka.Kafka other.properties")
	putFile(t, "log.retention.hours=720\nnum.partitions=2", h.Origin.Takeover.JVM.File)
	h.newPlanner().planTakeover(in)
	expectError(t, in.findings.Err(), "log.retention.hours")

	h.Overrides = settingsOf("log.retention.hours=168")
	h.Origin.Takeover.JVM.Started = time.Unix(0, 0)
	in = newInspection()
	h.newPlanner().planTakeover(in)
	noError(t, in.findings.Err())
	expectMentions(t, in.findings, "in num.partitions", "has changed since process")
}

func TestTakeoverWithoutAProcessWarns(t *testing.T) {
	h, in := hostRunning(t, "-jar wrapper.jar")
	h.newPlanner().planTakeover(in)
	h.Origin = Origin{Sighting: Sighting{Failure: process.ErrNone}}
	h.newPlanner().planTakeover(in)
	in.tree.Nodes = map[string]zkclient.Node{"/brokers/ids/1": {Data: []byte(`{"jmx_port":9999}`)}}
	h.newChecker().checkMonitoring(in, &in.findings)
	noError(t, in.findings.Err())
	expectMentions(t, in.findings, "unknown main class", "cannot be inspected", "JMX on port 9999")
}

func TestTakeoverOfZooKeeper(t *testing.T) {
	h, in := hostRunning(t, "kafka.Kafka server.properties")
	dir := t.TempDir()
	putFile(t, "clientPort=2181\nclientPortAddress=127.0.0.1\nmaxSessionTimeout=90000\nenforceQuota=true\nskipACL=true", dir, "zoo.cfg")
	putFile(t, `Zoo { a.DigestLoginModule required user_app="${password}"; };`, dir, "jaas")
	j := jvmIn(dir, "-Djava.security.auth.login.config=jaas -Dpassword=hunter2 -Dzookeeper.sasl.serverconfig=Zoo -Dzookeeper.enforceQuota=false "+
		"-Dreadonlymode.enabled=true org.apache.zookeeper.server.ZooKeeperServerMain zoo.cfg")
	want := settingsOf("zookeeper.listener=127.0.0.1:2181 maxsessiontimeout=90000 enforcequota=true ticktime=3000 readonlymode.enabled=true")
	want[zooKeeperLoginKey] = `a.DigestLoginModule required user_app = "hunter2" ;`
	for _, running := range []takeover.JVM{j, {}} {
		h.newPlanner().planZooKeeperSettings(in, running)
		expectEqual(t, in.findings, nil)
		expectEqual(t, in.plan.Derived, want)
		expectMentions(t, h.configuration().takeoverReport(in.plan), zooKeeperLoginKey+"=(hidden)", "-Dpassword")
		h.record.plan = in.plan
		in = newInspection()
	}

	h.record.plan = plan{}
	putFile(t, "secureClientPort=2281\nauthProvider.custom=a.Ldap", dir, "zoo.cfg")
	noError(t, os.Remove(j.JAAS()))
	h.newPlanner().planZooKeeperSettings(in, j)
	for _, blocker := range []string{"secureClientPort=2281", "a.Ldap", "SASL users"} {
		expectError(t, in.findings.Err(), blocker)
	}
	in.plan.ZooKeeperPort.Settings[zooKeeperLoginKey] = `a.Krb5LoginModule required keyTab="` + j.Path("missing") + `";`
	expectError(t, h.newImporter().requireZooKeeperKeytab(in.plan), "keytab")
}

func TestSettingsThatZooKeeperIgnoredAreLeftOut(t *testing.T) {
	h, in := hostRunning(t, "kafka.Kafka server.properties")
	dir := t.TempDir()
	ignored := "zookeeper.sasl.required=true\nreadonlymode.enabled=yes\nzookeeper.digestauthenticationprovider.superdigest=super:hunter2"
	putFile(t, ignored, dir, "zoo.cfg")
	putFile(t, `Server { a.DigestLoginModule required username="a" password="hunter2"; };`, dir, "jaas")
	j := jvmIn(dir, "-Djava.security.auth.login.config=jaas org.apache.zookeeper.server.ZooKeeperServerMain zoo.cfg")
	h.ZooKeeperWithoutSASL = true
	for _, live := range []bool{true, false} {
		in.tree.Live = live
		h.newPlanner().planZooKeeperSettings(in, j)
		noError(t, in.findings.Err())
		expectEqual(t, in.plan.ZooKeeperPort.Settings, settingsOf("ticktime=3000"))
		expectMentions(t, in.findings, "sasl.required", "readonlymode", "superdigest", zooKeeperLoginKey)
		h.record.plan = in.plan
		in = newInspection()
	}

	putFile(t, `Server { a.DigestLoginModule required user_a="hunter2"; };`, dir, "jaas")
	h.ZooKeeperWithoutSASL = false
	in.tree.Live = true
	h.newPlanner().planZooKeeperSettings(in, j)
	expectEqual(t, in.plan.Derived["zookeeper.sasl.required"], "true")
}

func TestTakeoverOfMonitoring(t *testing.T) {
	const options = "-javaagent:jmx.jar=127.0.0.1:7071:missing.yml -javaagent:jolokia.jar=password=hunter2 -Dcom.sun.management.jmxremote.port=9999 -Dkafka.logs.dir=/log"
	h, in := hostRunning(t, options+" kafka.Kafka server.properties --override metric.reporters=a.Graphite --override graphite.login=hunter2 --override ssl.key.password=hunter2")
	h.newPlanner().planExporter(in)
	h.newChecker().checkMonitoring(in, &in.findings)
	noError(t, in.findings.Err())
	expectEqual(t, in.plan.Derived[exporterListenerKey], "127.0.0.1:7071")
	expectEqual(t, in.plan.Derived[exporterRulesKey], filepath.Join(filepath.Dir(h.File), "missing.yml"))
	expectMentions(t, in.findings, "will stay closed", "Jolokia", "JMX on port 9999", "a.Graphite", "log files in /log")
	expectMentions(t, h.configuration().takeoverReport(in.plan), "graphite.login=(hidden)")

	t.Setenv("KAFKA_OPTS", options+" -Djavax.net.ssl.keyStorePassword=hunter2 -Da=b")
	h.Origin.Takeover.JVM.OpenFiles = 2_000_000
	dropIn, err := h.DropIn()
	noError(t, err)
	expectMentions(t, dropIn,
		"Environment=KAFKA_OPTS=-Da=b\n", "--override log.dirs="+strings.Join(h.logDirs(), ","), "LimitNOFILE=2000000", "WorkingDirectory=/\n")
}

func TestOverriddenPathsAreAbsolute(t *testing.T) {
	h := hostIn(t, prepared)
	h.File = "/server.properties"
	h.Overrides = settingsOf("ssl.keystore.location=k.jks")
	expectEqual(t, h.newNodeStartup().serverArguments(), []string{"server", "--config", h.File, "--override", "ssl.keystore.location=" + absolute("k.jks")})
}

func TestTakeoverIsVerified(t *testing.T) {
	h, _ := hostRunning(t, "kafka.Kafka server.properties --override num.partitions=3 --override broker.rack=new")
	h.record.Takeover = h.Origin.Takeover
	v := &verification{Host: h, report: &compare.Report{}, ranWith: settingsOf("num.partitions=3 broker.rack=old")}
	v.compareTakeover([]kmsg.DescribeConfigsResponseResourceConfig{{Name: "num.partitions", Value: new("1"), Source: kmsg.ConfigSourceDefaultConfig}})
	expectEqual(t, len(v.report.Differences), 1)
	expectMentions(t, v.report, "num.partitions: 3 at the source and 1", "broker.rack: was changed")
}
