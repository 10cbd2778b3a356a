package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/deadline"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// maxAborts is the number of aborts per call of Decide.
const maxAborts = 256

// transactions tracks the timeouts of open transactions and the expiry of idle transactional IDs.
type transactions struct {
	// open holds the timeouts on the cluster clock, which continues across leader changes. An ID is
	// absent while its abort is pending.
	open   deadline.Queue[string]
	expiry idExpiry
}

func newTransactions(v *state.View, now time.Duration) transactions {
	t := transactions{expiry: idExpiry{at: now + forgetEvery}}
	v.UnfinishedTransactions(func(row *state.Transaction) bool {
		t.changed(v, row.ID)
		return true
	})
	return t
}

// changed schedules the timeout of a transactional ID's ongoing transaction, or cancels it if there is none.
func (t *transactions) changed(v *state.View, name string) {
	row, ok := v.Transaction(name)
	if !ok || row.Phase != state.Ongoing {
		t.open.Remove(name)
		return
	}
	t.open.Set(name, time.Duration(row.BeganMs+int64(row.TimeoutMs))*time.Millisecond)
}

// decideTransactions aborts timed-out transactions and expires idle IDs. An abort fences the
// producer, so that its late requests cannot begin another transaction.
func (c *Controller) decideTransactions(out []Decision, now time.Duration, at func(time.Duration)) []Decision {
	t, clock := &c.transactions, time.Duration(c.clock(now))*time.Millisecond
	for _, name := range t.open.TakeDue(clock, maxAborts) {
		if row, ok := c.view.Transaction(name); ok {
			out = append(out, c.newDecision(row.Abort(), pendingCommand{broker: id.NoBroker, transaction: name}))
		}
	}
	if next := t.open.Next(); next != deadline.Never {
		at(now + max(next-clock, 0))
	}
	if now >= t.expiry.at {
		out = c.forgetTransactionalIDs(out, now)
	}
	if t.expiry.cursor != "" {
		at(t.expiry.at)
	}
	return out
}
