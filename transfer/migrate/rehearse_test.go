package migrate

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

func TestRehearsalTriesKafkasLockWithoutADataDirectory(t *testing.T) {
	dir := t.TempDir()
	data, lock := filepath.Join(dir, "data"), filepath.Join(dir, lockFile)
	noError(t, requireWritable(data, lock))
	noError(t, os.Mkdir(lock, 0o700))
	expectError(t, requireWritable(data, lock), lock)
}

func TestRehearsalExcusesOnlyAnAdminPortThatZooKeeperWillRelease(t *testing.T) {
	zooKeeper := respondingPort(t, []byte(`{"command" : "ruok"}`)).String()
	other := respondingPort(t, []byte("HTTP/1.0 404 Not Found\r\n\r\n")).String()
	for name, c := range map[string]struct {
		config  config.Config
		shared  bool
		blocker string
	}{
		"ZooKeeper's":     {config: config.Config{AdminListen: zooKeeper}},
		"shared ensemble": {config: config.Config{AdminListen: zooKeeper}, shared: true, blocker: "could not open admin.port"},
		"other program":   {config: config.Config{AdminListen: other}, blocker: "could not open admin.port"},
		"cluster port":    {config: config.Config{ClusterListen: zooKeeper}, blocker: "could not open cluster.port"},
	} {
		t.Run(name, func(t *testing.T) {
			var r RehearsalReport
			p := plan{Peers: map[id.BrokerID]string{1: ""}, SharedEnsemble: c.shared}
			(&Host{Site: &Site{}}).rehearsePorts(t.Context(), p, c.config, Rehearsal{}, &r)
			expectFindings(t, r.Findings, c.blocker)
		})
	}
}

func TestRehearsalWarnsOfUntestedConnectionsOnlyIfTheyRemainSo(t *testing.T) {
	for _, c := range []struct {
		zooKeeperOnly, peersLater bool
		warning                   string
	}{{false, false, "were not tested"}, {true, false, ""}, {false, true, ""}} {
		var r RehearsalReport
		h := &Host{Site: &Site{ZooKeeperOnly: c.zooKeeperOnly}}
		h.rehearsePorts(t.Context(), plan{Peers: map[id.BrokerID]string{1: "", 2: ""}}, config.Config{}, Rehearsal{peersLater: c.peersLater}, &r)
		expectFindings(t, r.Findings, c.warning)
	}
}
