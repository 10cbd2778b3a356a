package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	batches "github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
	"github.com/barnabas-mq/barnabas/transfer/migrate/filefault"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// These tests fail each file operation of a command in turn. The command reports the failure, no record is
// lost, and a new process completes the command.

// optional has the operations whose failure a command takes for an absent file or an empty directory.
var optional = []string{
	`stat .*`, `(open|read) .*/(log-start-offset-checkpoint|partition.metadata|export.json)`, `(open|list) 00./__barnabas-.(/data)?`,
}

// listings matches those of a replica. Some only detect changes, and one that fails makes a command keep the replica.
const listings = `(open|list) .*/a-0`

// lockFiles matches the directory whose only change may be a new lock file.
const lockFiles = `001/__barnabas-0/(data|migration/retired/0/data)`

// brokerWithARecord is loneBroker with one record in a-0.
func brokerWithARecord(t *testing.T) (*Host, *zktest.Server) {
	h, z := loneBroker(t)
	batch, err := batches.NewCodecs(0).Build(nil, batches.PlainHeader(), []batches.Record{{Value: []byte("first")}})
	noError(t, err)
	batches.Batch(batch).Assign(0, 0)
	putFile(t, string(batch), h.disks[0].source, "a-0", segment)
	return h, z
}

func expectRecord(t *testing.T, dir ...string) {
	t.Helper()
	var values []string
	noError(t, new(kafkalog.Bookmark).ReadRecords(t.Context(), filepath.Join(dir...), 0, func(_ batches.Batch, r *batches.Record) error {
		values = append(values, string(r.Value))
		return nil
	}))
	expectEqual(t, values, []string{"first"})
}

// restarted returns the host as a new process finds it.
func restarted(t *testing.T, h *Host) *Host {
	next := *h
	next.Site = reopenHost(t, h.logDirs()...).Site
	return &next
}

// completeDespite runs a command with the fault, and again in a new process if it fails. between checks that state.
func completeDespite[T any](t *testing.T, fault *filefault.Fault, h *Host, command func(*Host, context.Context) (T, error), between func(*Host)) *Host {
	t.Helper()
	err := fault.During(func() error {
		_, err := command(h, t.Context())
		return err
	})
	h = restarted(t, h)
	if err == nil {
		return h
	}
	between(h)
	_, err = command(h, t.Context())
	noError(t, err)
	return restarted(t, h)
}

func TestFailedAdoptionCanBeRepeated(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: optional}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h, _ := brokerWithARecord(t)
		h = completeDespite(t, fault, h, (*Host).Adopt, func(*Host) {})
		expectEqual(t, h.record.Phase, adopted)
		noError(t, guardError(h))
		expectStartGuards(t, h, false)
		expectRecord(t, h.disks[0].source, "a-0")
		expectRecord(t, h.disks[0].work(importDir, "a-0"))
	})
}

func TestFailedPrepareClaimsNoCompleteImport(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: optional, Tolerated: []string{listings}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h, _ := brokerWithARecord(t)
		prepare := func(h *Host, ctx context.Context) (*ImportReport, error) { return h.Prepare(ctx, 0) }
		h = completeDespite(t, fault, h, prepare, func(h *Host) {
			if h.invocation().requirePrepared() == nil {
				expectRecord(t, h.disks[0].work(importDir, "a-0"))
			}
		})
		noError(t, h.invocation().requirePrepared())
		expectRecord(t, h.disks[0].work(importDir, "a-0"))
	})
}

// startNode takes the node through its first start.
func startNode(ctx context.Context, h *Host, port *peer.Cluster) error {
	n, err := OpenNode([]string{h.disks[0].data()}, port)
	if err != nil {
		return err
	}
	if n == nil {
		return errors.New("the node does not know that it was adopted")
	}
	defer n.Close()
	self := state.Broker{ID: 1001, Directory: "d1001"}
	self.Cluster.Host = "127.0.0.1"
	self.Cluster.Port = 1 // no other broker connects to it
	return n.FirstStart(ctx, self, func(string) {}, slog.New(slog.DiscardHandler))
}

func TestFailedFirstStartCanBeRepeated(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{
		Spared:    append([]string{`\w+ .*/raft/wal/.*`}, optional...),
		Tolerated: []string{`(open|list) 001(/a-0)?`, `(open|read) .*/kafka.json`}, // a failed disk must not leave Kafka unguarded
		Volatile:  []string{`.*/raft/.*`},
	}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h, _ := brokerWithARecord(t)
		_, err := h.Adopt(t.Context())
		noError(t, err)
		ports := startExchanges(t, "s", "s") // one for each start
		start := func(h *Host, ctx context.Context) (any, error) {
			port := ports[0].port
			ports = ports[1:]
			return nil, startNode(ctx, h, port)
		}
		h = completeDespite(t, fault, h, start, func(*Host) {})
		expectEqual(t, h.record.Phase, started)
		expectStartGuards(t, h, true)
		expectRecord(t, h.disks[0].source, "a-0")
		expectRecord(t, h.disks[0].data(partitionsDir, "a-0"))
		_, view, err := readMetadata(h.disks[0].data(raftDir))
		noError(t, err)
		_, hasTopic := view.Topic("a")
		expectEqual(t, hasTopic, true)
	})
}

// servingBroker is brokerWithARecord after its first start.
func servingBroker(t *testing.T) *Host {
	h, _ := brokerWithARecord(t)
	_, err := h.Adopt(t.Context())
	noError(t, err)
	firstStart(t, h)
	putFile(t, string(marshal(t, keysOf(t, 0))), h.disks[0].data(keysFile))
	return h
}

// copiesOf returns a function that copies a host with one disk, which is faster than building it again.
func copiesOf(t *testing.T, build func(*testing.T) *Host) func(*testing.T) *Host {
	template := sync.OnceValue(func() *Host { return build(t) })
	return func(t *testing.T) *Host {
		h := *template()
		dir := t.TempDir()
		noError(t, os.CopyFS(dir, os.DirFS(h.disks[0].source)))
		h.Site = reopenHost(t, dir).Site
		return &h
	}
}

// expectOneUsableSystem fails if Kafka and the node could both start, or one without its record.
func expectOneUsableSystem(t *testing.T, h *Host) {
	t.Helper()
	d := h.disks[0]
	nodeMayStart := h.mayStart() == nil
	kafkaMayStart := !h.hasStartGuard() && !exists(filepath.Join(d.source, swapGuard))
	switch {
	case nodeMayStart && kafkaMayStart:
		t.Fatal("both Kafka and the node could start")
	case nodeMayStart:
		expectRecord(t, d.data(partitionsDir, "a-0"))
	case kafkaMayStart:
		expectRecord(t, d.source, "a-0")
	}
}

func expectRolledBack(t *testing.T, h *Host) {
	t.Helper()
	d := h.disks[0]
	expectEqual(t, h.record.Phase, rolledBack)
	expectStartGuards(t, h, false)
	expectEqual(t, exists(filepath.Join(d.source, swapGuard)), false)
	expectEqual(t, exists(filepath.Join(d.source, "a-0", "00000000000000000000.index")), true) // only the export has one
	expectRecord(t, d.source, "a-0")
	expectRecord(t, d.work(retiredDir, "0", "kafka", "a-0"))
	expectRecord(t, d.work(retiredDir, "0", "data", partitionsDir, "a-0"))
}

func TestFailedRollbackLetsOnlyOneSystemStart(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: optional, Tolerated: []string{listings}}
	newHost := copiesOf(t, servingBroker)
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h := completeDespite(t, fault, newHost(t), (*Host).Rollback, func(h *Host) { expectOneUsableSystem(t, h) })
		expectRolledBack(t, h)
	})
}

func TestFailedExportOfAManagedRollbackLetsTheNodeStartAgain(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: optional, Tolerated: []string{
		listings,
		`\w+ .*/migration/raft(/.*)?`,            // a disposable copy
		`(open|read) .*/adoption.json.gz`,        // a warning reports it
		`link .*`, `open .*/export/a-0/\d+\.log`, // the segment is copied instead
	}}
	newHost := copiesOf(t, servingBroker)
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h := newHost(t)
		err := fault.During(func() error { return exportBesideAStoppedNode(t, h) })
		h = restarted(t, h)
		noError(t, h.mayStart())
		expectOneUsableSystem(t, h)
		if err == nil {
			expectRecord(t, h.disks[0].work(exportDir, "a-0"))
		}
	})
}

// exportBesideAStoppedNode plays the agent until the vote, or until the exporter fails.
func exportBesideAStoppedNode(t *testing.T, h *Host) error {
	in, toExporter := io.Pipe()
	fromExporter, out := io.Pipe()
	go func() {
		defer toExporter.Close()
		values := json.NewDecoder(fromExporter)
		err := values.Decode(new(struct{}))
		if err == nil {
			_ = json.NewEncoder(toExporter).Encode(switchover.Pause{Attempt: "a", Members: []id.BrokerID{1001}})
			_ = values.Decode(new(switchover.Export)) // the exporter reports its own failure
		}
	}()
	defer out.Close()
	return h.RollbackStep(t.Context(), switchover.StepExport, time.Hour, in, out)
}

func TestFailedSwapOfAManagedRollbackCanBeRepeated(t *testing.T) {
	t.Parallel()
	newHost := copiesOf(t, func(t *testing.T) *Host {
		h := servingBroker(t)
		noError(t, exportBesideAStoppedNode(t, h))
		noError(t, os.Mkdir(h.controlFiles().RollbackInterlock(), 0o755))
		return h
	})
	plan := filefault.Plan{Spared: optional, Tolerated: []string{listings}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		swap := func(h *Host, _ context.Context) (any, error) { return nil, runStep(t, h, switchover.StepSwap, nil) }
		h := completeDespite(t, fault, newHost(t), swap, func(h *Host) { expectOneUsableSystem(t, h) })
		expectRolledBack(t, h)
	})
}

func TestFailedDiscardKeepsBothSystemsLogs(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: append([]string{`\w+ .*/kafka.json`}, optional...), Volatile: []string{lockFiles}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h := hostIn(t, started)
		noError(t, h.setStartGuards())
		marker := filepath.Join(h.disks[0].source, cleanShutdownFile)
		putFile(t, "", marker) // of a start that has failed at the start guard
		discard := func(h *Host, _ context.Context) (*RollbackReport, error) { return h.Discard(confirmed) }
		h = completeDespite(t, fault, h, discard, func(h *Host) {
			expectEqual(t, h.mayStart() == nil && !h.hasStartGuard(), false)
		})
		expectEqual(t, h.record.Phase, rolledBack)
		expectStartGuards(t, h, false)
		expectEqual(t, exists(marker), false)
		expectEqual(t, listDir(t, h.disks[0].source, "a-0"), []string{segment})
		for _, d := range h.disks {
			expectEqual(t, listDir(t, d.work(retiredDir, "0", "data", partitionsDir, "a-0")), []string{segment})
		}
	})
}

func TestFailedFinishDeletesNothingThatARollbackNeeds(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: optional, Volatile: []string{lockFiles}, Tolerated: []string{
		`(open|read) .*/data/meta.properties`,                      // the node then has not served
		`(open|list) 00./\w+-0`,                                    // the replica is kept
		`mkdir 002/barnabas_has_replaced_kafka`, `(open|sync) 002`, // one start guard stops Kafka
		`open .*/offer.json.gz`, // a warning reports it
		`\w+ .*/migration/raft`, // a disposable copy
	}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h := hostIn(t, started)
		d := h.disks[0]
		putFile(t, "cluster.id=c\n", d.data(metaFile))
		putFile(t, "only copy", d.source, "other-0", segment)
		h = completeDespite(t, fault, h, (*Host).finishConfirmed, func(h *Host) {
			if h.record.Phase != finished {
				expectEqual(t, listDir(t, d.source, "a-0"), []string{segment})
				expectEqual(t, listDir(t, h.disks[1].source, "b-0"), []string{segment})
			}
		})
		expectEqual(t, h.record.Phase, finished)
		expectEqual(t, h.hasStartGuard(), true)
		expectEqual(t, listDir(t, d.source, "other-0"), []string{segment})
		expectEqual(t, listDir(t, d.data(partitionsDir, "a-0")), []string{segment})
	})
}
