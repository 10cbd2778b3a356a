package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/idle"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Repairer repairs a replica's log: a corrupt follower's from its leader (this file), a corrupt leader's at an
// operator's request (drop.go), and a divergent follower's by replacing its directory (rebuild.go).
type Repairer struct {
	r *Replica

	running  truncation // guarded by Replica.appendMu
	rebuild  *rebuild   // requested, but not yet processed; guarded by Replica.mu
	dropping bool       // DropCorrupt is running; guarded by Replica.mu
}

// A corrupt follower repairs its log by truncating it at the corruption and fetching the rest again. The
// leader may be corrupt too, though, and the truncated range may hold the only valid copy. So a repair has
// three steps:
//
//  1. It becomes due when the follower is neither in the ISR nor an eligible leader replica.
//  2. The follower has the leader read the whole range (Verify), and sends its own batches to patch
//     whatever the leader cannot read. rangeCheck tracks the progress (repairstep.go).
//  3. If the same repair is still due, the follower checkpoints the loss and truncates.
//
// Invariant: no lock is held during step 2, so step 3 checks the conditions of step 1 again under appendMu.

// checkBytes limits the bytes that a leader verifies per call, and the size of a patch.
const checkBytes = 4 << 20

// Verify applies patch, if any, and reads the leader's log from at. It returns the end of the
// verified range: at itself if that is corrupt, or log.All at the log end.
func (rp *Repairer) Verify(epoch id.LeaderEpoch, at id.Offset, patch []byte) (id.Offset, error) {
	r := rp.r
	l, err := r.LeaderLog(epoch)
	switch {
	case err != nil:
		return at, err
	case at < l.LogStart():
		return l.LogStart(), nil
	case at >= l.LogEnd():
		return log.All, nil
	}
	if len(patch) > 0 {
		n, err := l.Repairer().Patch(at, patch)
		if err != nil {
			return at, r.Faults.Check("repair corrupt batches", l, err)
		}
		if n > 0 {
			r.Logger().Warn("repaired corrupt batches with data from a follower",
				slog.Int64("offset", int64(at)), slog.Int("bytes", n))
		}
	}
	data, err := readToCheck(l, at)
	checkErr := r.Faults.Check("verify records for a corrupt follower", l, err)
	switch {
	case errors.Is(err, record.ErrCorrupt):
		return at, nil
	case err != nil:
		return at, checkErr
	case len(data) == 0: // compaction took the rest
		return log.All, nil
	}
	return log.LastOffset(data) + 1, nil
}

func readToCheck(l *log.Log, at id.Offset) ([]byte, error) {
	return l.Read(log.Fetch{Offset: at, MaxBytes: checkBytes, UpTo: log.All, MinOneBatch: true})
}

// truncation is a pending repair and the leader that must verify it. The zero value means none.
type truncation struct {
	log    *log.Log
	from   id.Offset
	leader id.BrokerID
	epoch  id.LeaderEpoch
}

// due returns the repair of a corrupt follower once it is neither in the ISR nor eligible, so
// that nothing relies on its log.
func (rp *Repairer) due() truncation {
	r := rp.r
	self, _ := r.env.Self()
	r.mu.Lock()
	defer r.mu.Unlock()
	row := r.Row()
	switch {
	case !r.integrity.corrupt():
		return truncation{}
	case r.lead.role != Following || row.LeaderEpoch != r.lead.epoch:
		return truncation{} // it has no current leader to fetch from
	case row.HasCommitted(self):
		return truncation{} // it could still be elected
	}
	return truncation{r.store.log, r.integrity.corruptFrom, r.lead.leader, r.lead.epoch}
}

// describe names the corruption and its remedy. Replica.mu is held.
func (rp *Repairer) describe() string {
	r := rp.r
	self, _ := r.env.Self()
	isr := r.Row().ISR
	// Its leader keeps it in the ISR, so no repair becomes due.
	isNeededFollower := r.lead.role == Following && slices.Contains(isr, self) && len(isr) <= r.Meta.minISR()
	if !isNeededFollower {
		return r.integrity.describe(r.ID, r.store.log, r.lead.leadsAlone())
	}
	return fmt.Sprintf("corrupt from offset %d; this follower is repaired only outside the ISR, which cannot spare it. "+
		"Start the other replicas, or run %s until this report ends",
		r.integrity.corruptFrom, shell.Barnabas("config set topic", r.ID.Topic, fmt.Sprint("min.insync.replicas=", len(isr)-1)))
}

// begin starts the repair that is due, unless it runs. appendMu is held.
func (rp *Repairer) begin() {
	r := rp.r
	due := rp.due()
	started := rp.startTruncation(due)
	if !started {
		return
	}
	r.env.Go(func(ctx context.Context) {
		checked := rp.awaitCheck(ctx, due)
		r.appendMu.Lock()
		defer r.appendMu.Unlock()
		if checked && rp.due() == due {
			rp.truncateCorruption(due)
		}
		if ctx.Err() != nil {
			return
		}
		wasLatest := rp.endTruncation(due)
		if wasLatest { // another may be due by now, for example at a lower offset
			rp.begin()
		}
	})
}

// awaitCheck returns true once the leader has verified the range to truncate, or false if the
// repair is no longer due.
//
// It starts at the segment's base: undetected corruption there would extend the truncation, and a
// corrupt header on the leader hides the batches after it.
func (rp *Repairer) awaitCheck(ctx context.Context, due truncation) bool {
	r := rp.r
	first := max(due.log.BaseOf(due.from), due.log.LogStart())
	rp.scanBefore(ctx, due, first)
	pause := env.RetryBackoff
	loggedAt := id.Offset(-1)
	for check := (rangeCheck{at: first, corruptFrom: due.from, end: due.log.LogEnd()}); !check.done(); {
		if rp.due() != due {
			return false
		}
		var own []byte
		if check.offer {
			own, _ = readToCheck(due.log, check.at) // empty if the local batches are corrupt too
		}
		// The check advances to what the leader could read. Where it could not, the next call offers this log's
		// batches. If that does not help either within the range to truncate, the step is bothCorrupt.
		next, step := check.after(due.askLeader(ctx, &r.Meta, check.at, own))
		if next.at > check.at {
			pause = env.RetryBackoff
		}
		check = next
		if step == askNow {
			continue
		}
		if step == bothCorrupt && loggedAt != check.at {
			loggedAt = check.at
			r.Logger().Error("postponing the repair of this corrupt log because the leader's log is also corrupt; "+
				"see /healthz?verbose on the leader",
				slog.Int("leader", int(due.leader)), slog.Int64("offset", int64(check.at)))
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(pause):
			pause = min(2*pause, r.env.RetryFailed)
		}
	}
	return true
}

// scanBefore reads the follower's own log from an offset up to the known corruption. If it finds more,
// another repair becomes due.
func (rp *Repairer) scanBefore(ctx context.Context, due truncation, at id.Offset) {
	for at < due.from && ctx.Err() == nil {
		own, err := readToCheck(due.log, at)
		err = rp.r.Faults.checkAtOnce("verify records before the corruption", due.log, err)
		if err != nil || len(own) == 0 {
			return
		}
		at = log.LastOffset(own) + 1
	}
}

// askLeader calls Verify on the leader.
func (due truncation) askLeader(
	ctx context.Context, m *Metadata, at id.Offset, patch []byte,
) (next id.Offset, err error) {
	ctx, cancel := idle.WithTimeout(ctx, time.Minute)
	defer cancel()
	check := peerwire.CheckRequest{Topic: m.topicID, Partition: m.tp.Partition, Epoch: due.epoch, Offset: at}
	req, _ := binary.Append(nil, binary.BigEndian, check) // all fields have a fixed size
	reply, err := m.env.Call(ctx, due.leader, peerwire.MethodCheck, append(req, patch...))
	if err == nil {
		_, err = binary.Decode(reply, binary.BigEndian, &next)
	}
	return next, err
}

// truncateCorruption truncates the log at its first corrupt offset. appendMu is held.
func (rp *Repairer) truncateCorruption(due truncation) {
	r := rp.r
	lost := due.log.LogEnd()
	suffix := expendable
	if r.MayHoldLostRecords() { // the leader may have verified other records at these offsets
		suffix = committed
	}
	err := r.store.checkpointLoss(due.log.LogStart(), lost)
	if err == nil {
		err = r.store.truncateAside(due.log, due.from, suffix, r.Status().Epoch)
	}
	if err != nil {
		r.Faults.fail("truncate corrupt batches", err)
		return
	}
	end := due.log.LogEnd()
	r.mu.Lock()
	r.integrity.truncatedCorruption(lost)
	r.store.truncatedTo(end)
	r.mu.Unlock()
	r.Logger().Warn("truncated corrupt batches; fetching them from the leader", slog.Int64("from", int64(end)))
	r.Faults.checkSkipped(due.log)
	r.host.Fetchers.RefreshAll()
}

// startTruncation reports whether the caller must carry out due, because it is not running already.
func (rp *Repairer) startTruncation(due truncation) bool {
	if due == (truncation{}) || due == rp.running {
		return false
	}
	rp.running = due
	return true
}

// endTruncation reports whether t was still the latest one.
func (rp *Repairer) endTruncation(t truncation) (latest bool) {
	latest = rp.running == t
	if latest {
		rp.running = truncation{}
	}
	return latest
}
