package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// One scan removes all expired transactional IDs. It runs in steps of at most one command, so that
// it delays neither the controller nor other clients' commands.
const (
	forgetEvery       = time.Minute           // between scans
	forgetStepEvery   = 20 * time.Millisecond // between the steps of a scan
	maxScanned        = 16384                 // IDs read in one step
	maxForgotten      = 64 << 10              // bytes of one command
	forgottenOverhead = 16                    // bytes of an entry of that command, besides the ID
)

// idExpiry is the state of the scan for idle transactional IDs.
type idExpiry struct {
	at     time.Duration // of the next step
	cursor string        // the ID at which the scan continues; "" between scans
	// oldestMs is, between scans, at most the UsedMs of every ID. It stays valid because a change
	// sets UsedMs to the cluster clock. Until it expires, no scan is needed.
	oldestMs int64
}

// forgetTransactionalIDs runs one step of the scan.
func (c *Controller) forgetTransactionalIDs(out []Decision, now time.Duration) []Decision {
	scan := &c.transactions.expiry
	scan.at = now + forgetEvery
	expiredMs := c.clock(now) - c.transactionalIDExpiryMs()
	if scan.cursor == "" {
		if scan.oldestMs > expiredMs {
			return out
		}
		scan.oldestMs = c.view.ClockMs()
	}
	cmd, from := &statepb.ForgetTransactionalIds{}, scan.cursor
	scan.cursor = ""
	size, scanned := 0, 0
	c.view.TransactionsFrom(from, func(t *state.Transaction) bool {
		if size >= maxForgotten || scanned == maxScanned {
			scan.cursor, scan.at = t.ID, now+forgetStepEvery
			return false
		}
		scanned++
		scan.oldestMs = min(scan.oldestMs, t.UsedMs) // also of expired IDs, since the command may be lost
		if !t.Unfinished() && t.UsedMs <= expiredMs {
			cmd.Ids = append(cmd.Ids, &statepb.ForgottenId{Id: t.ID, UsedMs: t.UsedMs})
			size += len(t.ID) + forgottenOverhead
		}
		return true
	})
	if len(cmd.Ids) == 0 {
		return out
	}
	body := &statepb.Command_ForgetTransactionalIds{ForgetTransactionalIds: cmd}
	return append(out, c.newDecision(&statepb.Command{Body: body}, pendingCommand{broker: id.NoBroker}))
}

// transactionalIDExpiryMs returns the cluster-wide dynamic setting if it is a positive int32, else the static
// one.
func (c *Controller) transactionalIDExpiryMs() int64 {
	if dynamic := c.view.BrokerSettings(id.NoBroker).Number(usage.TransactionExpiryKey, 0); dynamic >= 1 && dynamic < 1<<31 {
		return int64(dynamic)
	}
	return c.TransactionalIDExpiry.Milliseconds()
}
