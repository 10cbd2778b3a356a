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
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// If no replica can repair the leader (repair.go), an operator has it rewrite the corrupt segment.
// The corrupt followers, which have been waiting for that, then refetch it.
//
// That is `barnabas topic repair`. It finds the first corrupt offset, asks the other replicas for their copies
// of the corrupt batches (salvage), and plans a rewrite that drops the offsets which nobody has. The plan is
// applied only if the request names exactly those offsets (checkDrop). The corrupt bytes are set aside.

// verifyWait is how long a request waits for a scan of the log, which then continues without it.
const verifyWait = 10 * time.Second

// DropCorrupt rewrites the leader's first corrupt segment without the batches that no replica can read.
func (rp *Repairer) DropCorrupt(ctx context.Context, req adminapi.RepairRequest) (res adminapi.Repair, err error) {
	r := rp.r
	r.mu.Lock()
	started := rp.startDrop()
	r.mu.Unlock()
	if !started {
		return res, fmt.Errorf("another repair of %s is running; try again when it has finished", r)
	}
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		rp.endDrop()
	}()
	res.Broker, _ = r.env.Self()
	l, err := r.LeaderLog(-1)
	if err != nil {
		return res, fmt.Errorf("%w; if this persists, see `barnabas cluster doctor`", err)
	}
	res.Scanning, err = rp.findCorruption(l, l.LogStart())
	if err != nil {
		return res, err
	}
	at := r.Status().CorruptFrom
	res.Corrupt = at >= 0
	if !res.Corrupt {
		return res, nil
	}
	// A corrupt leader resigns in favour of another ISR member, and is then repaired as its follower.
	if row := r.Row(); !slices.Equal(row.ISR, []id.BrokerID{res.Broker}) {
		return res, fmt.Errorf("%s is being repaired from another in-sync replica; "+
			"try again if /healthz still reports it in a minute", r)
	}
	if l.BaseOf(at) == l.BaseOf(l.LogEnd()) { // only a sealed segment can be rewritten
		err = l.Roll(r.env.LogNow())
		if err != nil {
			return res, r.Faults.Check("roll a corrupt segment", l, err)
		}
	}
	peers := salvage{meta: &r.Meta}
	plan, err := planRewrite(ctx, l, at, &peers)
	res.Unasked = peers.unasked
	err = r.Faults.checkAtOnce("examine a corrupt segment", l, err) // the next attempt begins with any earlier corruption
	err = errors.Join(err, ctx.Err())                               // a cancelled call must not count as a replica that is down
	if err != nil {
		return res, err
	}
	res.Drop = plan.Drop
	res.Copied = plan.Copied
	res.Undecided = plan.Undecided
	if err := checkDrop(req, res); err != nil || req.DryRun {
		return res, err
	}
	res.SetAside, err = plan.Apply(fmt.Sprint(corruptLabel, at, "-", r.env.LogNow()), r.Dir.Fits)
	if err != nil {
		return res, r.Faults.checkAtOnce("rewrite a corrupt segment", l, err)
	}
	r.Logger().Warn("rewrote a corrupt segment at an operator's request",
		slog.Any("dropped", res.Drop), slog.Any("undecided", res.Undecided),
		slog.Int("copiedBatches", res.Copied), slog.String("setAside", res.SetAside))
	r.mu.Lock()
	if r.store.log == l {
		r.integrity.rewritten(l.BaseOf(at))
	}
	r.lead.followers.wake()
	r.mu.Unlock()
	r.FailedReads.forget()
	r.Faults.checkSkipped(l)
	r.host.AbortHanging(r.ID)                              // a dropped batch may have been a marker
	res.Scanning, err = rp.findCorruption(l, l.BaseOf(at)) // only the first corrupt offset was remembered
	res.More = r.Status().CorruptFrom >= 0
	return res, err
}

// planRewrite is l.PlanRewrite, but first rebuilds a transaction index that is in its way.
func planRewrite(ctx context.Context, l *log.Log, at id.Offset, peers *salvage) (*log.Rewrite, error) {
	copies := func(from, to id.Offset) [][]byte { return peers.copies(ctx, from, to) }
	plan, err := l.Repairer().PlanRewrite(at, copies)
	if !errors.Is(err, record.ErrCorrupt) {
		return plan, err
	}
	rebuilt, mendErr := l.Repairer().RebuildTxnIndexes(ctx.Err)
	if rebuilt == 0 {
		return nil, errors.Join(err, mendErr)
	}
	return l.Repairer().PlanRewrite(at, copies) // which reports whatever has stopped RebuildTxnIndexes, if that matters
}

// checkDrop decides whether a request covers a plan. Records are dropped only if the operator has
// seen exactly their offsets, and every replica has said that it lacks them or was waived.
func checkDrop(req adminapi.RepairRequest, plan adminapi.Repair) error {
	switch {
	case len(plan.Drop) == 0:
		return nil
	case len(plan.Unasked) > 0 && !req.Force:
		return fmt.Errorf("brokers %v may have the corrupt offsets %v, but could not be asked: start or upgrade them, "+
			"or add --force if their copies are permanently lost", plan.Unasked, plan.Drop)
	case !req.DryRun && !slices.Equal(req.Drop, plan.Drop):
		return fmt.Errorf("the repair would drop offsets %v, and the request names %v: repeat the dry run",
			plan.Drop, req.Drop)
	}
	return nil
}

// salvage collects the other replicas' copies of corrupt batches for one repair.
type salvage struct {
	meta    *Metadata
	unasked []id.BrokerID // those that were down or failed; they are not asked again
}

// copies returns the other replicas' valid batches in [from, to).
func (s *salvage) copies(ctx context.Context, from, to id.Offset) (copies [][]byte) {
	self, _ := s.meta.env.Self()
	request := peerwire.SalvageRequest{Key: s.meta.key(), From: from, To: to}
	payload, _ := binary.Append(nil, binary.BigEndian, request) // all fields have a fixed size
	for _, b := range s.meta.Row().Replicas {
		if b == self || slices.Contains(s.unasked, b) {
			continue
		}
		batches, ok := s.ask(ctx, b, payload)
		if ok {
			copies = append(copies, batches)
		} else {
			s.unasked = append(s.unasked, b)
		}
	}
	return copies
}

// ask returns a broker's response, or false if it is down or the call fails.
func (s *salvage) ask(ctx context.Context, b id.BrokerID, payload []byte) (batches []byte, ok bool) {
	ctx, cancel := idle.WithTimeout(ctx, time.Minute)
	defer cancel()
	if !s.meta.env.IsLive(b) {
		return nil, false
	}
	batches, err := s.meta.env.Call(ctx, b, peerwire.MethodSalvage, payload)
	return batches, err == nil
}

// findCorruption reads the log from an offset until corruption is known. It reports whether it is
// still reading after verifyWait.
func (rp *Repairer) findCorruption(l *log.Log, at id.Offset) (scanning bool, err error) {
	r := rp.r
	failure := make(chan error, 1)
	end := l.LogEnd()
	r.env.Go(func(ctx context.Context) {
		defer close(failure)
		for at < end && ctx.Err() == nil {
			if r.HealthyLog() != l {
				return // corruption is known by now, or the log has failed
			}
			data, err := readToCheck(l, max(at, l.LogStart()))
			checkErr := r.Faults.checkAtOnce("verify the log", l, err) // this records corruption
			if checkErr != nil && !errors.Is(err, record.ErrCorrupt) {
				failure <- fmt.Errorf("verify %s from offset %d: %w", r, at, err)
			}
			if len(data) == 0 {
				return
			}
			at = log.LastOffset(data) + 1
		}
	})
	select {
	case err := <-failure:
		return false, err
	case <-time.After(verifyWait):
		return true, nil
	}
}

// startDrop reports whether an operator's repair may start, because no other is running.
func (rp *Repairer) startDrop() bool {
	if rp.dropping {
		return false
	}
	rp.dropping = true
	return true
}

func (rp *Repairer) endDrop() { rp.dropping = false }
