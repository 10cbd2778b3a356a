package controller

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This step of Decide fences brokers. c.brokers has what this term has learned of each broker's process, and c.book
// its heartbeats and its lease, the time-limited permission to lead partitions. A fencing is Proven if the process is
// known to have ended. Otherwise it rests on the broker's silence, which proves nothing while this node is Deaf to
// heartbeats. The step appends its commands to out, and calls at with the time when it next has work.

// decideBrokers fences live brokers that have ended or fallen silent, and later removes their znodes.
func (c *Controller) decideBrokers(out []Decision, now time.Duration, at func(time.Duration)) []Decision {
	deaf := c.Deaf(now)
	shown := 0 // brokers that have a znode in /brokers/ids
	c.view.Brokers(func(b *state.Broker) bool {
		if b.Visible {
			shown++
		}
		return true
	})
	c.view.Brokers(func(b *state.Broker) bool {
		m := c.brokers[b.ID]
		if m == nil || m.epoch != b.Epoch || m.pending {
			return true
		}
		switch {
		case b.Liveness == state.Live:
			f := fenceCommand(b, m, c.book, now)
			switch {
			case f == nil:
				at(c.book.SilentAt(b.ID))
			case f.Proven || !deaf: // silence alone counts only while heartbeats can reach this node
				m.pending = true
				out = append(out, c.newDecision(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: f}},
					pendingCommand{broker: b.ID, holds: c.hold(b.ID)}))
			}
		case b.Visible && shown > 1:
			if now < m.absentSince+HideAfter { // it may be restarting
				at(m.absentSince + HideAfter)
				return true
			}
			shown--
			m.pending = true
			out = append(out, c.newDecision(&statepb.Command{
				Body: &statepb.Command_SetBrokerVisible{SetBrokerVisible: &statepb.SetBrokerVisible{
					Broker: int32(b.ID),
					Epoch:  uint64(b.Epoch),
				}},
			}, pendingCommand{broker: b.ID}))
		}
		return true
	})
	return out
}

// fenceCommand returns the command that fences a live broker, or nil if there is no reason to.
func fenceCommand(b *state.Broker, m *broker, book *lease.Book, now time.Duration) *statepb.FenceBroker {
	f := &statepb.FenceBroker{Broker: int32(b.ID), Epoch: uint64(b.Epoch)}
	switch {
	case m.left:
		f.Left = true
		f.Proven = true
		f.Reason = "controlled shutdown"
	case m.dead:
		f.Proven = true
		f.Reason = "its port refuses connections"
	//plant:early-fence condition book.Silent(b.ID, now+lease.FenceAfter/2)
	case book.Silent(b.ID, now):
		f.Reason = "its lease expired without a heartbeat"
		if m.stuck {
			f.Reason = fmt.Sprintf("its metadata is stalled at entry %d: check its log and its disk", m.applied)
		}
	default:
		return nil
	}
	return f
}
