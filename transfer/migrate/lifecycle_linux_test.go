package migrate

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// These tests take one broker through the whole migration, with a ZooKeeper that only records writes.

// configure gives the host a valid configuration, all of whose ports belong to the test.
func configure(t *testing.T, h *Host, settings string) {
	h.Properties = settingsOf(fmt.Sprintf("%s cluster.port=%d admin.port=-1", settings, testtool.FreePort(t)))
	c, err := config.Parse(h.Properties, "localhost")
	noError(t, err)
	h.Config = c
	h.Release = "1.1.1"
	h.Waiting = func(string) {}
}

// loneBroker returns the only broker of a cluster. It has one log directory, with an empty a-0.
func loneBroker(t *testing.T) (*Host, *zktest.Server) {
	dir := t.TempDir()
	putFile(t, "", dir, "a-0", segment)
	putFile(t, "broker.id=1001\n", dir, metaFile)
	noError(t, os.MkdirAll(reopenHost(t, dir).disks[0].work(), 0o700))
	h := reopenHost(t, dir)
	h.record.Phase = prepared
	z := withEnsemble(t, h)
	addr := portWithoutQuorum(t)
	h.ZooKeeper.Addrs = []string{addr}
	configure(t, h, "listeners=PLAINTEXT://"+addr)
	return h, z
}

// portWithoutQuorum responds as a ZooKeeper server that does not serve. A silent port would make each adoption wait
// for the server's version.
func portWithoutQuorum(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				if _, err := conn.Read(make([]byte, 4)); err == nil {
					_, _ = conn.Write([]byte("This ZooKeeper instance is not currently serving requests\n")) // the client may have left
				}
			}()
		}
	}()
	return l.Addr().String()
}

func firstStart(t *testing.T, h *Host) {
	n, err := OpenNode([]string{h.disks[0].data()}, startExchanges(t, "s")[0].port)
	noError(t, err)
	defer n.Close()
	self := state.Broker{ID: 1001, Directory: "d1001"}
	self.Cluster.Host = "127.0.0.1"
	self.Cluster.Port = 1 // no other broker connects to it
	noError(t, n.FirstStart(t.Context(), self, func(string) {}, slog.New(slog.DiscardHandler)))
	noError(t, h.load())
}

func TestInterruptedRollbackContinuesAndCanBeRepeated(t *testing.T) {
	h, z := loneBroker(t)
	d := h.disks[0]
	_, err := h.Adopt(t.Context())
	noError(t, err)
	firstStart(t, h)
	expectStartGuards(t, h, true)
	putFile(t, string(marshal(t, keysOf(t, 0))), d.data(keysFile))

	putFile(t, "", d.work(retiredDir)) // keeps the swap from moving Kafka's logs out
	_, err = h.Rollback(t.Context())
	expectError(t, err, retiredDir)
	expectEqual(t, h.record.Phase, exported)
	expectEqual(t, z.Written()["/barnabas-rollback"], true)
	expectEqual(t, exists(filepath.Join(d.source, swapGuard)), true)

	noError(t, os.Remove(d.work(retiredDir)))
	for range 2 {
		_, err = h.Rollback(t.Context())
		noError(t, err)
		expectEqual(t, h.record.Phase, rolledBack)
		expectEqual(t, h.record.Rollbacks, 1)
		expectEqual(t, listDir(t, d.work(retiredDir, "0")), []string{"data", "kafka"})
		expectEqual(t, exists(filepath.Join(d.source, "a-0", "00000000000000000000.index")), true)
		expectEqual(t, exists(filepath.Join(d.source, swapGuard)), false)
		expectStartGuards(t, h, false)
	}
}

// The frozen Kafka still has its lock, its ports and its registration, and an abort resumes it.
func TestSwitchAdoptsBesideAFrozenKafkaWithoutAStartGuard(t *testing.T) {
	h, z := loneBroker(t)
	registerRunningBroker(t, z)
	z.Tree.Nodes["/brokers/ids/1001"] = z.Tree.Nodes["/brokers/ids/2"]
	delete(z.Tree.Nodes, "/brokers/ids/2")
	holdKafkasLock(t, h.disks[0])
	noError(t, os.Mkdir(filepath.Join(h.disks[0].source, "barnabas_switch_in_progress"), 0o755))
	noError(t, h.SwitchStep(t.Context(), switchover.StepAdopt, 0, 0, io.Discard))
	firstStart(t, h)
	expectEqual(t, h.record.Phase, started)
	expectEqual(t, h.record.Provisional, true)
	expectStartGuards(t, h, false)
}

// The log starts that an aborted switch has left may belong to a topic that has been created again.
func TestOnlyTheSwitchAndItsVerificationUseReportedLogStarts(t *testing.T) {
	for _, frozen := range []bool{true, false} {
		h, _ := loneBroker(t)
		_, err := h.Prepare(t.Context(), 0)
		noError(t, err)
		putFile(t, `[{"Partition":{"Topic":"a","Partition":0},"Offset":1}]`, h.controlFiles().LogStartsFile())
		want := int64(0)
		if frozen {
			want = 1
			noError(t, os.Mkdir(filepath.Join(h.disks[0].source, "barnabas_switch_in_progress"), 0o755))
			err = h.SwitchStep(t.Context(), switchover.StepAdopt, 0, 0, io.Discard)
		} else {
			_, err = h.Adopt(t.Context())
		}
		noError(t, err)
		dirs, err := h.openKafkaLogs()
		noError(t, err)
		source, err := dirs.Log("a-0", nil)
		noError(t, err)
		bounds, err := source.Bounds(t.Context())
		noError(t, err)
		expectEqual(t, bounds.Start, want)
	}
}

func TestSwitchImportsTwiceAndRequiresItsOwnEnsemble(t *testing.T) {
	h, z := loneBroker(t)
	registerRunningBroker(t, z)
	z.Tree.Nodes["/brokers/ids/1001"] = z.Tree.Nodes["/brokers/ids/2"]
	delete(z.Tree.Nodes, "/brokers/ids/2")
	_, err := h.Prepare(t.Context(), 0)
	noError(t, err)
	reports := 0
	h.Progress = func(string, int64, int64) { reports++ }
	noError(t, h.newImporter().catchUp(t.Context(), 0, time.Hour, io.Discard))
	expectEqual(t, reports, 4) // each import reports the unchanged segment, and its own end

	putZnode(z, "/other/controller_epoch", "1")
	putZnode(z, "/other/brokers/topics", "")
	expectError(t, h.newImporter().catchUp(t.Context(), 0, time.Hour, io.Discard), "have changed")
}

func TestZooKeeperHostOffersOnlyTheFilesOfAStoppedServer(t *testing.T) {
	for _, running := range []bool{false, true} {
		h, z := loneBroker(t)
		dir := h.disks[0].source
		putSnapshot(t, dir, z.Tree)
		putFile(t, "dataDir="+dir, dir, "zoo.cfg")
		addr := fmt.Sprint("127.0.0.1:", testtool.FreePort(t))
		if running {
			addr = openPort(t).String()
		}
		configure(t, h, "listeners=PLAINTEXT://"+openPort(t).String()+" zookeeper.listener="+addr)
		h.ZooKeeperOnly = true
		h.File = filepath.Join(dir, "zoo.cfg")
		h.Secret = strings.Repeat("s", 32)
		h.Nodes = map[id.BrokerID]string{1001: openPort(t).String()}
		h.Origin.TranslateZooCfg = func(map[string]string) (map[string]string, []config.Note, error) {
			return map[string]string{}, nil, nil
		}
		_, err := h.Adopt(t.Context())
		noError(t, err)
		expectEqual(t, exists(h.file(finalCopyFile)), !running)
	}
}
