package controller

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	maxAborts    = 256         // aborts per call of Decide
	maxForgotten = 64 << 10    // bytes of ids in one command
	forgetEvery  = time.Minute // interval of the scan for idle transactional IDs
)

// transactions tracks open transactions by transactional ID. Deadlines use the cluster clock, which
// continues across leader changes.
type transactions struct {
	open   map[string]bool // false while an abort is pending
	due    int64           // nothing times out before; cluster clock
	forget time.Duration   // next scan for idle transactional IDs
}

func newTransactions(v *state.View, now time.Duration) transactions {
	t := transactions{open: map[string]bool{}, forget: now + forgetEvery}
	v.Transactions(func(row *state.Transaction) bool {
		t.changed(v, row.ID)
		return true
	})
	return t
}

func (t *transactions) changed(v *state.View, name string) {
	row, ok := v.Transaction(name)
	if !ok || row.Phase != state.Ongoing {
		delete(t.open, name)
		return
	}
	t.open[name] = true
	t.due = min(t.due, timesOut(row))
}

func timesOut(t *state.Transaction) int64 { return t.BeganMs + int64(t.TimeoutMs) }

// decideTransactions aborts timed-out transactions and expires idle IDs. An abort fences the
// producer, so that its late requests cannot begin another transaction.
func (c *Controller) decideTransactions(out []Decision, now time.Duration, at func(time.Duration)) []Decision {
	t, clock := &c.transactions, c.clock(now)
	if len(t.open) > 0 && clock >= t.due {
		var late []string
		t.due = clock + time.Hour.Milliseconds()
		for name, idle := range t.open {
			row, ok := c.view.Transaction(name)
			switch {
			case !ok || !idle:
			case timesOut(row) <= clock:
				late = append(late, name)
			default:
				t.due = min(t.due, timesOut(row))
			}
		}
		slices.Sort(late)
		if len(late) > maxAborts {
			late, t.due = late[:maxAborts], clock
		}
		for _, name := range late {
			row, _ := c.view.Transaction(name)
			t.open[name] = false
			out = append(out, c.newDecision(row.Abort(),
				pendingCommand{broker: id.NoBroker, transaction: name}))
		}
	}
	if len(t.open) > 0 {
		at(now + time.Duration(t.due-clock)*time.Millisecond)
	}
	if now >= t.forget {
		t.forget = now + forgetEvery
		out = c.forgetTransactionalIDs(out, clock)
	}
	return out
}

func (c *Controller) forgetTransactionalIDs(out []Decision, clock int64) []Decision {
	cmd, size := &statepb.ForgetTransactionalIds{}, 0
	c.view.Transactions(func(t *state.Transaction) bool {
		if t.Phase != state.Ongoing && !t.MarkersMissing() && t.UsedMs+c.TransactionalIDExpiry.Milliseconds() <= clock {
			cmd.Ids = append(cmd.Ids, &statepb.ForgottenId{Id: t.ID, UsedMs: t.UsedMs})
			size += len(t.ID)
		}
		return size < maxForgotten
	})
	if len(cmd.Ids) == 0 {
		return out
	}
	return append(out, c.newDecision(&statepb.Command{Level: state.TransactionsLevel, Body: &statepb.Command_ForgetTransactionalIds{ForgetTransactionalIds: cmd}},
		pendingCommand{broker: id.NoBroker}))
}
