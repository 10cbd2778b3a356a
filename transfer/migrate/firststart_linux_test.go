package migrate

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestKafkasLockStopsOnlyANodeThatKafkaCouldServeBeside(t *testing.T) {
	for name, prepare := range map[string]func(*Host){
		"Kafka is about to fail": func(h *Host) { noError(t, h.setStartGuards()) },
		"a switch has frozen it": func(h *Host) { h.record.Provisional = true },
		"the host has no broker": func(h *Host) { h.ZooKeeperOnly = true },
	} {
		h := hostIn(t, started)
		holdKafkasLock(t, h.disks[0])
		prepare(h)
		err := guardError(h)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestNodeOfAFormedClusterStartsWithoutItsStamp(t *testing.T) {
	h := hostIn(t, started)
	putFile(t, "{", h.file(stampFile))
	noError(t, guardError(h))
	expectStartGuards(t, h, true)
}

func TestNodeWithoutARecordIsNotAdopted(t *testing.T) {
	h := hostIn(t, started)
	noError(t, os.Remove(h.file(recordFile)))
	for _, dir := range []string{h.disks[0].data(), t.TempDir()} {
		n, err := OpenNode([]string{dir}, nil)
		noError(t, err)
		expectEqual(t, n, nil)
	}
}

// The znodes hold credentials, and are outdated once the cluster has formed.
func TestOnlyAnUnregisteredZooKeeperHostServesItsZnodes(t *testing.T) {
	for _, c := range []struct{ zooKeeperOnly, registered, serves bool }{
		{true, false, true}, {true, true, false}, {false, false, false},
	} {
		h := hostIn(t, adopted)
		if c.zooKeeperOnly {
			h.record.ZooKeeperDirs = []string{"version-2"}
		}
		if c.registered {
			putFile(t, "cluster.id=c\n", h.disks[0].data(metaFile))
		}
		noError(t, errors.Join(h.enter(adopted), writePacked(h.file(finalCopyFile), copyAt(1, 9))))
		hosts := startExchanges(t, "s", "s")
		n, err := OpenNode([]string{h.disks[0].data(), h.disks[1].data()}, hosts[1].port)
		noError(t, err)
		n.Close()
		addr := hosts[1].peers[1]
		g := newGathering(hosts[0].port, 0, nil, []string{addr}, finalCopy{})
		absent := g.fetchSeparate(t.Context())
		expectEqual(t, len(absent) == 0, c.serves)
		expectEqual(t, g.fetched[addr] != nil, c.serves)
	}
}

func TestThreeLowestBrokersVoteOrOnlyTheFirst(t *testing.T) {
	h := hostIn(t, adopted)
	z := withEnsemble(t, h)
	maps.DeleteFunc(z.Tree.Nodes, func(at string, _ zkclient.Node) bool { return under(at, "/brokers/topics/a") })
	c, err := kafkameta.Parse(z.Tree, "")
	noError(t, err)
	for _, want := range [][]bool{{true, false}, {true, true, true}, {true, true, true, false}} {
		n := &Node{site: h.Site, exchange: &exchange[adoptionOffer, adoption]{peers: map[id.BrokerID]string{}}}
		for b := range want {
			n.exchange.peers[id.BrokerID(b)] = ""
		}
		a, err := n.decide(t.Context(), func(b id.BrokerID) (*adoptionOffer, error) {
			node := state.Broker{ID: b, Directory: id.DirectoryID(fmt.Sprint(b))}
			return &adoptionOffer{Cluster: c, Coordinator: &kafkameta.CoordinatorState{}, Node: node}, nil
		})
		noError(t, err)
		var voters []bool
		for _, m := range a.Members {
			voters = append(voters, m.Voter)
		}
		expectEqual(t, voters, want)
	}
}

func TestFirstStartInstallsNothingUnlessKafkaIsGuarded(t *testing.T) {
	h := hostIn(t, adopted)
	noError(t, writePacked(h.file(adoptionFile), decision[adoption]{Value: &adoption{}}))
	putFile(t, "{", h.file(stampFile))
	h.disks[0].source = filepath.Join(h.disks[0].source, "unmounted")
	n := &Node{site: h.Site, exchange: &exchange[adoptionOffer, adoption]{file: h.file(adoptionFile)}}
	expectError(t, n.FirstStart(t.Context(), state.Broker{}, nil, nil), "cannot keep Kafka from starting")
	expectEqual(t, h.record.Phase, adopted)
}

func TestStartGuardExcusesOnlyAHeldLock(t *testing.T) {
	h := hostIn(t, started)
	noError(t, errors.Join(h.setStartGuards(), os.Mkdir(filepath.Join(h.disks[0].source, lockFile), 0o700)))
	expectError(t, guardError(h), lockFile)
}

func TestFinishedNodeStartsWhateverKafkaHasWritten(t *testing.T) {
	h := hostIn(t, finished)
	putFile(t, "kafka and more", h.disks[0].source, "a-0", segment)
	noError(t, guardError(h))
}

func TestDecisionsOfAnEarlierAdoptionCountForNothingAfterARollback(t *testing.T) {
	h := hostIn(t, rolledBack)
	putFile(t, "", h.file(adoptionFile))
	putFile(t, "", h.file(rollbackFile))
	noError(t, h.invocation().mayImport())
}
