package migrate

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

func expectStartGuards(t *testing.T, h *Host, want bool) {
	t.Helper()
	for _, dir := range h.logDirs() {
		expectEqual(t, exists(switchover.StartGuard(dir)), want)
	}
}

func TestKafkaIsGuardedFromTheFirstStartUntilARollback(t *testing.T) {
	h := hostIn(t, adopted)
	noError(t, guardError(h))
	expectStartGuards(t, h, false)
	noError(t, errors.Join(h.enter(started), guardError(h)))
	expectStartGuards(t, h, true)
	_, err := h.Discard(func(string) error { return errors.New("declined") })
	expectError(t, err, "declined")
	expectStartGuards(t, h, true)
	_, err = h.Discard(confirmed)
	noError(t, err)
	expectStartGuards(t, h, false)

	h = hostIn(t, finished)
	noError(t, guardError(h))
	expectStartGuards(t, h, true)
}

func TestFailedStartOfKafkaHarmsNothing(t *testing.T) {
	h := hostIn(t, started)
	d := h.disks[0]
	putFile(t, "0\n1\na 0 7\n", d.source, logStartFile)
	before := d.shutdownState()
	st, err := h.stamp()
	st.Shutdowns = nil // as release 0.6.0 stored it
	noError(t, errors.Join(err, writeJSON(h.file(stampFile), st), guardError(h)))
	failStart := func() {
		putFile(t, "kaf", d.source, "a-0", segment)
		putFile(t, "0\n0\n", d.source, logStartFile)
		putFile(t, "", d.source, cleanShutdownFile)
	}

	failStart()
	st, err = h.storedStamp()
	noError(t, errors.Join(err, h.invocation().requireKafkaIdle()))
	_, err = h.newRollback().files.staying(st, map[string]disk{"a-0": d})
	noError(t, errors.Join(err, guardError(h)))
	expectEqual(t, d.shutdownState(), before)

	failStart()
	_, err = h.Discard(confirmed)
	noError(t, err)
	expectEqual(t, d.shutdownState(), before)
}

func TestStartGuardDoesNotHideAnEarlierRunOfKafka(t *testing.T) {
	h := hostIn(t, started)
	putFile(t, "0\n0\n", h.disks[0].source, highWatermarkFile)
	noError(t, guardError(h))
	expectStartGuards(t, h, true)
	expectError(t, h.invocation().requireKafkaIdle(), "may have changed topics")
}

// One start guard stops Kafka, so the node needs that of the first disk and can do without the others.
func TestNodeDoesNotStartUnlessKafkaIsGuarded(t *testing.T) {
	for disk, mustFail := range []bool{true, false} {
		h := hostIn(t, finished)
		h.disks[disk].source = filepath.Join(h.disks[disk].source, "unmounted", "disk")
		if err := h.setStartGuards(); (err != nil) != mustFail {
			t.Errorf("without the start guard of disk %d: %v", disk, err)
		}
	}
}

func TestRepairAfterAFailedStartChangesOnlyWhatTheStampContradicts(t *testing.T) {
	const logStarts = "0\n1\nb 0 7\n"
	stopCleanly := func(d disk) { putFile(t, "", d.source, cleanShutdownFile) }
	for name, prepare := range map[string]func(*Host){
		"clean at the adoption": func(h *Host) {
			stopCleanly(h.disks[1])
			restamp(t, h)
		},
		"unknown at the adoption": func(h *Host) { noError(t, writeJSON(h.file(stampFile), stamp{})) },
		"another disk":            func(h *Host) { noError(t, os.RemoveAll(h.disks[1].home)) },
	} {
		h := hostIn(t, started)
		prepare(h)
		h = reopenHost(t, h.logDirs()...)
		d := h.disks[1]
		noError(t, switchover.SetStartGuard(h.disks[0].source))
		stopCleanly(d)
		putFile(t, logStarts, d.source, logStartFile)
		noError(t, h.undoFailedStarts())
		if got := d.shutdownState(); got != (shutdownState{logStarts, true}) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestNodeRetriesAMissingStartGuardUntilItStops(t *testing.T) {
	h := hostIn(t, finished)
	noError(t, os.Remove(h.file(stampFile)))
	h.disks[0].source = filepath.Join(h.disks[0].source, "unmounted")
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), 90*time.Second)
		defer stop()
		attempts := 0
		(&Node{site: h.Site}).WatchOldFiles(ctx, func(notice string) {
			attempts += strings.Count(notice, "cannot be created")
			if attempts > 2 {
				t.Fatal("the node has retried after its stop")
			}
		})
		expectEqual(t, attempts, 2)
	})
}

// Otherwise the files may come from a real run of Kafka, or from a rollback.
func TestFailedStartsAreUndoneOnlyBehindTheStartGuardOfAStartedNode(t *testing.T) {
	for p, guarded := range map[phase]bool{started: false, vacated: true} {
		h := hostIn(t, p)
		d := h.disks[0]
		if guarded {
			noError(t, switchover.SetStartGuard(d.source))
		}
		putFile(t, "", d.source, cleanShutdownFile)
		noError(t, h.undoFailedStarts())
		expectEqual(t, d.shutdownState().Clean, true)
	}
}

func TestZooKeeperHostStartsWithoutAStartGuard(t *testing.T) {
	h := hostIn(t, adopted)
	h.ZooKeeperOnly = true
	noError(t, errors.Join((&Node{site: h.Site}).FirstStart(t.Context(), state.Broker{}, nil, nil), h.setStartGuards()))
	expectEqual(t, h.record.Phase, started)
	expectEqual(t, exists(switchover.StartGuard(h.disks[0].source)), false)
}
