package migrate

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestCheckDoesNotConsiderASwitchThatCannotFollow(t *testing.T) {
	for p, configErr := range map[phase]error{prepared: errors.New("bad setting"), adopted: nil} {
		h := hostIn(t, p)
		h.ConfigError = configErr
		var findings Findings
		expectEqual(t, h.checkSwitch(t.Context(), &inspection{}, SwitchOptions{}, &findings), false)
		expectFindings(t, findings)
	}
}

func TestCheckLooksForZooKeeperAtTheConfiguredPort(t *testing.T) {
	dir := t.TempDir()
	putFile(t, "dataDir="+dir, dir, "zoo.cfg")
	addr := startStandIn(t, zooKeeperStandIn, filepath.Join(dir, "zoo.cfg"))
	for _, zooKeeperOnly := range []bool{true, false} {
		h := hostIn(t, prepared)
		h.ZooKeeperOnly = zooKeeperOnly
		h.Config.ZooKeeperListen = addr
		in := inspectionOf(kafkameta.Partition{})
		var o SwitchOptions
		o.ZooKeeper = struct{ Stop, Start string }{":", ":"}
		warning := ""
		if !zooKeeperOnly {
			h.Properties = settingsOf("zookeeper.listener=" + addr)
			in.plan.Derived = settingsOf("zookeeper.listener=" + openPort(t).String())
			o.Kafka = o.ZooKeeper
			var kafka locks // this process stands for Kafka
			t.Cleanup(kafka.release)
			noError(t, h.lockKafka(&kafka))
			job, err := h.inspectServers(t.Context(), in.plan, h.Config, o)
			noError(t, err)
			if job.Kafka.NoHandover { // it depends on the kernel
				warning = noHandoverWarning
			}
		}
		var findings Findings
		expectEqual(t, h.checkSwitch(t.Context(), in, o, &findings), true)
		expectFindings(t, findings, warning)
	}
}
