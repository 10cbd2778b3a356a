package migrate

import (
	"testing"
)

// Kafka 0.8 writes no meta.properties.
func TestBrokerWithoutMetaPropertiesNeedsAConfiguredID(t *testing.T) {
	h := reopenHost(t, t.TempDir())
	_, _, err := h.newPlanner().identity()
	expectError(t, err, "has a valid broker.id")
	h.Properties = settingsOf("broker.id=3")
	broker, _, err := h.newPlanner().identity()
	noError(t, err)
	expectEqual(t, broker, 3)
}

func TestZooKeeperFilesAreAcceptedWithALogOrItsDirectory(t *testing.T) {
	const emptyLog = "ZKLG\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x00" // magic, version and database
	h := hostIn(t, prepared)
	dataDir := t.TempDir()
	putSnapshot(t, dataDir, withEnsemble(t, h).Tree)
	expectAccepted := func(dirs ...string) {
		t.Helper()
		h.ZooKeeperFiles = dirs
		tree, err := h.newZnodeReader().readTree(t.Context())
		noError(t, err)
		expectEqual(t, string(tree.Nodes["/controller_epoch"].Data), "1")
	}
	expectAccepted(dataDir, t.TempDir())
	putFile(t, emptyLog, dataDir, "version-2", "log.2")
	expectAccepted(dataDir)
}

func TestEnsembleConsistsOfItsServerEntries(t *testing.T) {
	dir := t.TempDir()
	putFile(t, "1\n", dir, "myid")
	putFile(t, "dataDir=.\nserver.1=a:1:2\nretired.2=b:1:2:observer", dir, "zoo.cfg")
	s, err := readServer("zoo.cfg", dir)
	noError(t, err)
	expectEqual(t, *s, zooKeeperServer{Dirs: []string{dir}, Voters: []int{0}, Quorum: 1})

	// One server would otherwise count as the whole ensemble.
	putFile(t, "dataDir=.\ndynamicConfigFile=missing", dir, "zoo.cfg")
	_, err = readServer("zoo.cfg", dir)
	expectError(t, err, "cannot read the ensemble's members")
}

func TestUnreachableZooKeeperHostSuppliesNoCopy(t *testing.T) {
	const unreachable = "address without a port"
	g := newGathering(startExchanges(t, "s")[0].port, 0, nil, []string{unreachable}, finalCopy{})
	expectEqual(t, g.fetchSeparate(t.Context()), []string{unreachable})
}
