package replication

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// The leader has 500 records, of which 8 are committed. Broker 2 has all, and broker 3 has 10.
func TestAcksOneWaitsForAnElectableFollowerThatMayNeverFetch(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Leader, *Follower)
		want   id.Offset
	}{
		{"it is merely behind", func(*Leader, *Follower) {}, 500},
		{"the leader is stopping", func(l *Leader, _ *Follower) { l.Stopping = true }, 10},
		{"it is stopping", func(_ *Leader, f *Follower) { f.Stopping = true }, 10},
		{"it has not fetched", func(l *Leader, _ *Follower) { forget(l, 3) }, 8},
		{"it is stopping, and eligible", func(l *Leader, f *Follower) { makeEligible(l); f.Stopping = true }, 10},
		{"it is stopping, and not electable", func(l *Leader, f *Follower) { dropBroker3(l); f.Stopping = true }, 500},
		{"it cannot write", func(_ *Leader, f *Follower) { f.Leaving = true }, 10 + maxUnwritten},
		{"it cannot write, and has not fetched the committed records", func(_ *Leader, f *Follower) {
			f.Leaving = true
			f.End = 5
		}, 8 + maxUnwritten},
		{"it is unfit, and will lose its eligibility", func(_ *Leader, f *Follower) {
			f.Describe(&Position{Offset: 10, Leave: true})
		}, 500},
		{"it cannot write, and is not electable", func(l *Leader, f *Follower) { dropBroker3(l); f.Leaving = true }, 500},
	} {
		l := leader(t)
		l.End = 500
		l.Followers[2].End = 500
		c.change(l, l.Followers[3])
		if got := l.AckLimit(8); got != c.want {
			t.Errorf("%s: the limit is %d, want %d", c.name, got, c.want)
		}
	}
}

func TestOnlyAnElectableFollowerIsBehind(t *testing.T) {
	for _, c := range []struct {
		name       string
		change     func(*Leader)
		broker     id.BrokerID
		offset, hw id.Offset
		want       bool
	}{
		{"it lacks a record", func(*Leader) {}, 3, 11, 8, true},
		{"it has all records", func(*Leader) {}, 3, 10, 8, false},
		{"it has not fetched, but the records are committed", func(l *Leader) { forget(l, 3) }, 3, 8, 8, false},
		{"it is not electable", dropBroker3, 3, 11, 8, false},
		{"it is the leader", func(*Leader) {}, 1, 11, 8, false},
	} {
		l := leader(t)
		c.change(l)
		if got := l.Behind(c.broker, c.offset, c.hw); got != c.want {
			t.Errorf("%s: Behind is %t", c.name, got)
		}
	}
}

func TestSuccessorsAreLiveMembersThatHaveTheLog(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Leader)
		offset id.Offset
		want   []id.BrokerID
	}{
		{"equal logs", func(*Leader) {}, 10, []id.BrokerID{2, 3}},
		{"the longest log comes first", func(l *Leader) { l.Followers[2].End = 9 }, 9, []id.BrokerID{3, 2}},
		{"one lacks a record", func(l *Leader) { l.Followers[3].End = 9 }, 10, []id.BrokerID{2}},
		{"one has not fetched, and no record is needed", func(l *Leader) { forget(l, 3) }, -1, []id.BrokerID{2}},
		{"one asks to leave", func(l *Leader) { l.Followers[3].Leaving = true }, 10, []id.BrokerID{2}},
		{"one is only eligible", makeEligible, 10, []id.BrokerID{2}},
		{"one is fenced", func(l *Leader) { fence(l, 3) }, 10, []id.BrokerID{2}},
	} {
		l := leader(t)
		c.change(l)
		if got := l.Successors(c.offset); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
