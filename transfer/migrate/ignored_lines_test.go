package migrate

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

func TestIgnoredLinesOfAZooKeeperHost(t *testing.T) {
	for name, c := range map[string]struct{ line, earlierOverride, blocker string }{
		"value":                     {line: "skipACL=true", blocker: "ZooKeeper ignores line 2 "},
		"system property":           {line: "zookeeper.skipACL=yes", blocker: "system property"},
		"chosen in an earlier step": {line: "zookeeper.skipACL=yes", earlierOverride: "zookeeper.skipacl=yes"},
		"log directory":             {line: "dataLogdir=/log", blocker: "only as dataLogDir"},
		"default log directory":     {line: "dataLogdir=/data"},
		"applied":                   {line: "skipACL=yes"},
	} {
		t.Run(name, func(t *testing.T) {
			h, in := hostRunning(t, "org.apache.zookeeper.server.ZooKeeperServerMain server.properties")
			h.ZooKeeperOnly, h.record.Overrides = true, settingsOf(c.earlierOverride)
			putFile(t, "dataDir=/data\n"+c.line, h.File)
			values, err := readSettings(h.File)
			noError(t, err)
			h.Properties, h.Origin.FileValues = values, values
			h.Origin.NodeConfig = func(file map[string]string, _ takeover.State, _ func(*Site)) (config.Config, error) {
				return config.Config{ZooKeeperSkipACL: file["skipacl"]+file["zookeeper.skipacl"] != ""}, nil
			}
			h.newPlanner().blockIgnoredLines(t.Context(), in)
			expectFindings(t, in.findings, c.blocker)
		})
	}
}

func TestMisspelledPropertyOfZooKeeperIsNotTakenOver(t *testing.T) {
	entries := map[string]string{}
	addSystemProperties(entries, settingsOf("zookeeper.skipacl=yes zookeeper.enforceQuota=true"))
	expectEqual(t, fmt.Sprint(entries), "map[enforcequota:true]")
}
