package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/idle"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A damaged follower cuts its log before the damage, and fetches the rest anew. But the leader may have damage too, and the only good copy of
// those records may be in what is to be cut. So the follower first has the leader read all of that. Where the leader cannot, the follower sends
// its own batches, and the leader writes them over its damage.

// checkBytes is how much a leader reads for one call, and how wide the damage may be that a patch covers.
const checkBytes = 4 << 20

// Verify reads some of the leader's log, and says up to where it is sound from an offset on.
func (r *Replica) Verify(epoch id.LeaderEpoch, at id.Offset, patch []byte) (id.Offset, error) {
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
		n, err := l.Patch(at, patch)
		if err != nil {
			return at, r.CheckError("repair corrupt batches", l, err)
		}
		if n > 0 {
			r.Logger().Warn("repaired corrupt batches with data from a follower", slog.Int64("offset", int64(at)), slog.Int("bytes", n))
		}
	}
	data, err := readToCheck(l, at)
	switch told := r.CheckError("verify records for a corrupt follower", l, err); {
	case errors.Is(err, record.ErrCorrupt):
		return at, nil
	case err != nil:
		return at, told
	case len(data) == 0: // compaction took the rest
		return log.All, nil
	}
	return log.LastOffset(data) + 1, nil
}

func readToCheck(l *log.Log, at id.Offset) ([]byte, error) {
	return l.Read(log.Fetch{Offset: at, MaxBytes: checkBytes, UpTo: log.All, MinOneBatch: true})
}

// repair is what a follower is about to cut off, and who has to have it. The zero value is none.
type repair struct {
	log    *log.Log
	from   id.Offset
	leader id.BrokerID
	epoch  id.LeaderEpoch
}

// dueRepair: a damaged log is cut once its replica is out of the ISR and not eligible, so that nobody counts on what is here.
func (r *Replica) dueRepair() repair {
	self, _ := r.env.Self()
	r.mu.Lock()
	defer r.mu.Unlock()
	if row := r.row.Load(); r.s.damagedAt < 0 || r.s.role != Following || row.LeaderEpoch != r.s.epoch || row.HasCommitted(self) {
		return repair{}
	}
	return repair{r.s.log, r.s.damagedAt, r.s.leader, r.s.epoch}
}

// beginRepair starts the repair that is due, unless it runs. appendMu is held.
func (r *Replica) beginRepair() {
	due := r.dueRepair()
	if due == (repair{}) || due == r.repairing {
		return
	}
	r.repairing = due
	r.env.Go(func(ctx context.Context) {
		checked := r.awaitCheck(ctx, due)
		r.appendMu.Lock()
		defer r.appendMu.Unlock()
		if checked && r.dueRepair() == due {
			r.truncateCorruption(due)
		}
		if r.repairing == due && ctx.Err() == nil {
			r.repairing = repair{}
			r.beginRepair()
		}
	})
}

// awaitCheck returns true when the leader has read all that is to be cut off; false when that repair is not due any more.
//
// It begins with the segment. Damage there that is not known yet would make the cut longer. And a damaged header of the leader's hides the batches behind it.
func (r *Replica) awaitCheck(ctx context.Context, due repair) bool {
	pause, told := env.RetryBackoff, id.Offset(-1)
	first := max(due.log.BaseOf(due.from), due.log.LogStart())
	for at := first; at < due.from && ctx.Err() == nil; {
		own, err := readToCheck(due.log, at)
		if r.CheckError("verify records before the corruption", due.log, err) != nil || len(own) == 0 {
			break
		}
		at = log.LastOffset(own) + 1
	}
	for at, end := first, due.log.LogEnd(); at < end; {
		if r.dueRepair() != due {
			return false
		}
		next, err := r.askLeader(ctx, due, at, nil)
		if err == nil && next == at {
			own, _ := readToCheck(due.log, at) // none, if they are damaged here too
			next, err = r.askLeader(ctx, due, at, own)
		}
		switch {
		case errors.Is(err, errcode.ErrNoMethod): // an older build
			return true
		case err == nil && next > at:
			at, pause = next, env.RetryBackoff
			continue
		case err == nil && at < due.from: // those records stay here
			at = due.from
			continue
		case err == nil && told != at:
			told = at
			r.Logger().Error("postponing the repair of this corrupt log because the leader's log is also corrupt; see /healthz?verbose on the leader",
				slog.Int("leader", int(due.leader)), slog.Int64("offset", int64(at)))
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

func (r *Replica) askLeader(ctx context.Context, due repair, at id.Offset, patch []byte) (next id.Offset, err error) {
	ctx, cancel := idle.WithTimeout(ctx, time.Minute)
	defer cancel()
	req, _ := binary.Append(nil, binary.BigEndian, peerwire.CheckRequest{Topic: r.TopicID, Partition: r.ID.Partition, Epoch: due.epoch, Offset: at}) // all fields have a fixed size
	reply, err := r.env.Call(ctx, due.leader, peerwire.MethodCheck, append(req, patch...))
	if err == nil {
		_, err = binary.Decode(reply, binary.BigEndian, &next)
	}
	return next, err
}

// truncateCorruption cuts the log before its damage. appendMu is held.
func (r *Replica) truncateCorruption(due repair) {
	lost, tail := due.log.LogEnd(), expendable
	if r.MayHoldLostRecords() { // the leader may have verified other records at these offsets
		tail = committed
	}
	err := r.noteLoss(due.log.LogStart(), lost)
	if err == nil {
		err = r.truncateAside(due.log, due.from, tail)
	}
	if err != nil {
		r.fail("truncate corrupt batches", err)
		return
	}
	end := due.log.LogEnd()
	r.mu.Lock()
	r.s.damagedAt, r.s.soundFrom = -1, 0
	r.s.whole, r.s.lostBelow = false, max(r.s.lostBelow, lost)
	r.s.hw = min(r.s.hw, end)
	r.mu.Unlock()
	r.Logger().Warn("truncated corrupt batches; fetching them from the leader", slog.Int64("from", int64(end)))
	r.host.Fetchers.RefreshAll()
}
