package replica

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// followers is a leader's record of its followers: their progress, the lease that their fetches
// extend, and their fetch sessions. The sessions outlast a term.
//
// Invariant: a subscription is idle only while its follower has the whole log. Whatever changes
// the log, the replica set or the role calls wake.
type followers struct {
	watch         *wakeups
	progress      map[id.BrokerID]*replication.Follower
	lease         *lease.Leading
	subscriptions []*Subscription
}

func (fs *followers) beginTerm(l *lease.Leading) {
	fs.progress, fs.lease = map[id.BrokerID]*replication.Follower{}, l
}

func (fs *followers) endTerm() { fs.progress, fs.lease = nil, nil }

func (fs *followers) subscribe(sub *Subscription) { fs.subscriptions = append(fs.subscriptions, sub) }

func (fs *followers) unsubscribe(sub *Subscription) {
	fs.endIdle(sub)
	fs.subscriptions = slices.DeleteFunc(fs.subscriptions, func(s *Subscription) bool { return s == sub })
}

// beginIdle lets the session's Heartbeat, whose latest beat is last, stand in for the follower's fetches.
func (fs *followers) beginIdle(sub *Subscription, last *beat) {
	if sub.idle == nil {
		sub.Heartbeat.idle.Add(1)
	}
	fs.applyBeat(sub, last)
	fs.watch.touch()
}

func (fs *followers) endIdle(sub *Subscription) {
	fs.watch.touch()
	if sub.idle != nil {
		fs.readHeartbeats()
		sub.idle = nil
		sub.Heartbeat.idle.Add(-1)
	}
}

func (fs *followers) isIdle(b id.BrokerID) bool {
	return slices.ContainsFunc(fs.subscriptions, func(sub *Subscription) bool { return sub.idle != nil && sub.idle.From.Broker == b })
}

// readHeartbeats brings the idle followers up to date.
func (fs *followers) readHeartbeats() {
	for _, sub := range fs.subscriptions {
		if last := sub.Heartbeat.last.Load(); sub.idle != nil && sub.idle != last {
			fs.applyBeat(sub, last)
		}
	}
}

func (fs *followers) applyBeat(sub *Subscription, b *beat) {
	sub.idle = b
	if f := fs.progress[b.From.Broker]; f != nil && f.Epoch == b.From.Epoch && f.Newer(b.From.Epoch, b.Sent) {
		f.Idle(b.lag)
		fs.lease.Fetched(b.From, b.Stamp, b.Stamped, b.boot)
	}
}

// wake tells every session that there may be something new.
func (fs *followers) wake() {
	fs.watch.touch()
	for _, sub := range fs.subscriptions {
		fs.endIdle(sub)
		sub.Wake()
	}
}
