package migrate

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/adler32"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// putSnapshot writes the paths and data of a tree as a ZooKeeper snapshot.
func putSnapshot(t *testing.T, dataDir string, tree *zkclient.Tree) {
	var b bytes.Buffer
	put := func(values ...any) {
		for _, v := range values {
			noError(t, binary.Write(&b, binary.BigEndian, v))
		}
	}
	putString := func(s string) { put(int32(len(s)), []byte(s)) }
	put([]byte("ZKSN"), int32(2), int64(-1)) // magic, version and database
	put(int32(0), int32(0))                  // no sessions or ACLs
	for _, at := range slices.Sorted(maps.Keys(tree.Nodes)) {
		putString(strings.TrimSuffix(at, "/"))
		putString(string(tree.Nodes[at].Data))
		put(int64(-1), [60]byte{}) // the open ACL and an empty stat
	}
	putString("/")
	put(int64(adler32.Checksum(b.Bytes())))
	putFile(t, b.String(), dataDir, "version-2", "snapshot.1")
}

// unconfiguredHost has a ConfigError, which keeps an inspection from searching this machine for servers.
func unconfiguredHost(t *testing.T) *Host {
	h := hostIn(t, prepared)
	h.Release = "1.1.1"
	h.ConfigError = errors.New("no listener")
	return h
}

func TestAdoptionRefusesASnapshotWithoutItsTransactionLog(t *testing.T) {
	h := unconfiguredHost(t)
	h.ZooKeeperFiles = []string{t.TempDir()}
	putSnapshot(t, h.ZooKeeperFiles[0], withEnsemble(t, h).Tree)
	expectRefusal(t, h, h.Adopt, "has no transaction log")
}

func TestZooKeeperHostDoesNotGuessAmongChroots(t *testing.T) {
	h := unconfiguredHost(t)
	z := withEnsemble(t, h)
	putZnode(z, "/other/controller_epoch", "1")
	putZnode(z, "/other/brokers/topics", "")
	putSnapshot(t, h.disks[0].source, z.Tree)
	h.ZooKeeperOnly = true
	h.record.Phase = ""
	expectRefusal(t, h, h.inspect, "choose one with --chroot")
	h.Chroot = "/"
	_, err := h.inspect(t.Context())
	noError(t, err)
}

func TestBlockerFailsTheRehearsalOfASwitch(t *testing.T) {
	h := unconfiguredHost(t)
	putSnapshot(t, h.disks[0].source, withEnsemble(t, h).Tree)
	h.ZooKeeperOnly = true
	h.AdoptedConfig = func() (config.Config, error) { return config.Config{}, h.ConfigError }
	rehearse := func(ctx context.Context) (any, error) {
		return nil, h.SwitchStep(ctx, switchover.StepRehearse, 0, 0, io.Discard)
	}
	expectRefusal(t, h, rehearse, "no complete import")
	h.record.Imported = true
	noError(t, h.enter(prepared))
	expectRefusal(t, h, rehearse, "blockers")
}

// The journal may hold the only copy of the latest records.
func TestRollbackOffersNoLogsWithoutTheirJournal(t *testing.T) {
	h := hostIn(t, started)
	h.record.Peers = map[id.BrokerID]string{2: openPort(t).String(), 1001: openPort(t).String()}
	z := withEnsemble(t, h)
	_, snapshot := finalState(t)
	self := raftmeta.Member{ID: "d1001", Addr: h.record.Peers[1001], Voter: true}
	before := contentsOf(t, h)
	noError(t, raftmeta.Seed(h.disks[0].data(raftDir), bytes.NewReader(snapshot), []raftmeta.Member{self}, slog.New(slog.DiscardHandler)))
	noError(t, os.Mkdir(h.disks[1].data(partitionsDir, "barnabas.journal.0"), 0o700)) // unreadable, even for root
	_, err := h.Rollback(t.Context())
	expectError(t, err, "repair the disk")
	expectEqual(t, exists(h.disks[0].data(raftDir)), true)
	noError(t, os.RemoveAll(h.disks[0].data(raftDir))) // opening the Raft log writes to its files
	expectEqual(t, contentsOf(t, h), before)
	expectEqual(t, z.Written(), nil)
}
