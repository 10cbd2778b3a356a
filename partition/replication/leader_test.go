package replication

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// leader is broker 1 of three, all live and in sync, with ten records.
func leader(t *testing.T) *Leader {
	s := state.New()
	var epochs [4]id.BrokerEpoch
	do := func(c *pb.Command) *pb.Result {
		c.Version = state.CommandVersion
		data, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		return s.Apply(s.View().Index()+1, 1, data).Settled[0].Result
	}
	do(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: 1}}})
	for b := int32(1); b <= 3; b++ {
		r := do(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: string('a' + b), Nonce: "n", WantedId: b, MinLevel: 1, MaxLevel: 1,
			Rack: []string{"", "a", "b", "b"}[b], Endpoints: []*pb.Endpoint{{Listener: "L", Host: "h", Port: b}}}}})
		epochs[b] = id.BrokerEpoch(r.Epoch)
	}
	l := &Leader{Self: lease.Member{Broker: 1, Epoch: epochs[1]}, Replicas: []id.BrokerID{1, 2, 3}, ISR: []id.BrokerID{1, 2, 3}, Followers: map[id.BrokerID]*Follower{},
		End: 10, Synced: 10, MinISR: 2, Lag: time.Minute, LagMax: 10 * time.Second, View: s.View()}
	l.Track()
	for b := id.BrokerID(2); b <= 3; b++ {
		l.Fetched(lease.Member{Broker: b, Epoch: epochs[b]}, 10)
	}
	return l
}

// fail delivers the fetch of a follower whose log is closed but intact.
func fail(l *Leader, b id.BrokerID) {
	f := l.Followers[b]
	f.Describe(&Position{Offset: -1, LogStart: -1, Leave: true, Fit: true})
	l.Fetched(lease.Member{Broker: b, Epoch: f.Epoch}, -1)
}

func leaseHeld() bool { return true }

func TestHighWatermark(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Leader)
		want   id.Offset
	}{
		{"all replicas are caught up", func(*Leader) {}, 10},
		{"the leader has not synced", func(l *Leader) { l.Synced = 8 }, 8},
		{"a member is behind", func(l *Leader) { l.Followers[3].End = 7 }, 7},
		{"a lagging follower outside the ISR is ignored", func(l *Leader) { l.ISR, l.Followers[3].End, l.Followers[3].caughtUp = []id.BrokerID{1, 2}, 7, 0 }, 10},
		{"a follower about to join the ISR is behind", func(l *Leader) { l.ISR, l.Followers[3].End = []id.BrokerID{1, 2}, 7 }, 7},
		{"a proposed ISR member is behind", func(l *Leader) {
			l.ISR, l.Asked, l.Followers[3].End, l.Followers[3].caughtUp = []id.BrokerID{1, 2}, l.Replicas, 7, 0
		}, 7},
		{"below min ISR, capped at the inherited log end", func(l *Leader) { l.ISR, l.Took, l.Followers = []id.BrokerID{1}, 4, nil }, 4},
	} {
		l := leader(t)
		c.change(l)
		if got := l.HighWatermark(); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func TestNextISR(t *testing.T) {
	withoutBroker3 := func(l *Leader) { l.ISR = []id.BrokerID{1, 2} }
	neverFetched := func(l *Leader) { l.Followers[3].End, l.Followers[3].fetched = -1, 0 }
	for _, c := range []struct {
		name     string
		change   func(*Leader)
		hasLease bool
		want     []id.BrokerID
	}{
		{"all followers are in sync", func(*Leader) {}, true, []id.BrokerID{1, 2, 3}},
		{"broker 2 stopped fetching", func(l *Leader) { l.Followers[2].caughtUp, l.Followers[2].fetched = 0, 1 }, true, []id.BrokerID{1, 3}},
		{"broker 2 asks to leave", func(l *Leader) { l.Followers[2].Leaving = true }, true, []id.BrokerID{1, 3}},
		{"both followers ask to leave, so the rest would not suffice", func(l *Leader) { l.Followers[2].Leaving, l.Followers[3].Leaving = true, true }, true, []id.BrokerID{1, 2, 3}},
		{"all disks are full with min ISR 1", func(l *Leader) {
			l.Followers[2].Leaving, l.Followers[3].Leaving, l.CannotWrite, l.MinISR = true, true, true, 1
		}, true, []id.BrokerID{1, 2, 3}},
		{"both followers' logs have failed", func(l *Leader) { fail(l, 2); fail(l, 3) }, true, []id.BrokerID{1}},
		{"broker 2's log has failed, and the leader's disk is full", func(l *Leader) { fail(l, 2); l.CannotWrite = true }, true, []id.BrokerID{1, 3}},
		{"the leader's disk stalls with the others", func(l *Leader) {
			fail(l, 2)
			l.Followers[3].caughtUp, l.Followers[3].fetched, l.Stalled = 0, 1, true
		}, true, []id.BrokerID{1, 2, 3}},
		{"both ask to leave, broker 3 lacks inherited records", func(l *Leader) {
			l.Followers[2].Leaving, l.Followers[3].Leaving, l.Took, l.Followers[3].End = true, true, 10, 9
		}, true, []id.BrokerID{1, 2}},
		{"both ask to leave, broker 3 is unfit", func(l *Leader) {
			l.Followers[2].Leaving, l.Followers[3].Leaving, l.Followers[3].Unfit = true, true, true
		}, true, []id.BrokerID{1, 2}},
		{"broker 2 asks to leave, broker 3 has not fetched", func(l *Leader) { neverFetched(l); l.Followers[2].Leaving = true }, true, []id.BrokerID{1, 2, 3}},
		{"broker 2 is unfit, broker 3 has not fetched", func(l *Leader) { neverFetched(l); l.Followers[2].Leaving, l.Followers[2].Unfit = true, true }, true, []id.BrokerID{1, 3}},
		{"broker 2 asks to leave with min ISR 1", func(l *Leader) { neverFetched(l); l.Followers[2].Leaving, l.MinISR = true, 1 }, true, []id.BrokerID{1, 3}},
		{"broker 3 has caught up", withoutBroker3, true, []id.BrokerID{1, 2, 3}},
		{"broker 3 has caught up, but the leader has no lease", withoutBroker3, false, []id.BrokerID{1, 2}},
		{"broker 3 is past the high watermark, but below the epoch start", func(l *Leader) { withoutBroker3(l); l.Took, l.Followers[3].End = 10, 9 }, true, []id.BrokerID{1, 2}},
		{"broker 3 is below the leader's log start offset", func(l *Leader) { withoutBroker3(l); l.Start = 5 }, true, []id.BrokerID{1, 2}},
		{"broker 3 missed tombstones", func(l *Leader) {
			withoutBroker3(l)
			l.DeletesFrom, l.Followers[3].End, l.Followers[3].filled = 10, 9, false
		}, true, []id.BrokerID{1, 2}},
		{"broker 3 caught up under an earlier broker epoch", func(l *Leader) { withoutBroker3(l); l.Followers[3].Epoch-- }, true, []id.BrokerID{1, 2}},
	} {
		l := leader(t)
		c.change(l)
		if got := l.NextISR(8, func() bool { return c.hasLease }); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// Broker 2 left the ISR because it cannot write. GoesAlone decides whether it loses its
// eligibility.
func TestGoesAlone(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Leader, *Follower)
		start  id.Offset
		want   bool
	}{
		{"has all committed records", func(*Leader, *Follower) {}, 0, false},
		{"is unfit", func(_ *Leader, f *Follower) { f.Unfit = true }, 0, true},
		{"lacks committed records", func(_ *Leader, f *Follower) { f.End = 7 }, 0, true},
		{"has a failed log", func(l *Leader, _ *Follower) { fail(l, 2) }, 0, false},
		{"has a failed log that this leader has never seen", func(l *Leader, f *Follower) { f.End = -1; fail(l, 2) }, 0, false},
		{"has a failed log, and has deleted the old records", func(l *Leader, f *Follower) { f.Start = 5; fail(l, 2) }, 5, false},
		{"has a failed log, which cannot delete", func(l *Leader, _ *Follower) { fail(l, 2) }, 5, true},
		{"has a failed log, and lacks many acks=1 records", func(l *Leader, _ *Follower) { fail(l, 2); l.AcksOneEnd = 200 }, 0, true},
		{"lacks inherited records, which a stalled leader cannot expose", func(l *Leader, _ *Follower) { l.Took, l.Stalled = 9, true }, 0, false},
		{"lacks inherited records", func(l *Leader, _ *Follower) { l.Took = 9 }, 0, true},
		{"is below the new log start offset, still fetching", func(*Leader, *Follower) {}, 5, false},
		{"is below the new log start offset, not fetching", func(_ *Leader, f *Follower) { f.fetched = 1 }, 5, true},
	} {
		l := leader(t)
		f := l.Followers[2]
		l.ISR, l.Eligible, f.Leaving, f.End, f.caughtUp = []id.BrokerID{1}, []id.BrokerID{2}, true, 8, 0
		c.change(l, f)
		if got := l.GoesAlone(l.ISR, 8, c.start); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func TestRestartOrTruncationResetsFollowerProgress(t *testing.T) {
	l := leader(t)
	l.Followers[2].Epoch--
	l.End, l.Synced = 12, 12
	l.Fetched(lease.Member{Broker: 2, Epoch: l.Followers[2].Epoch + 1}, 10)
	if got := l.NextISR(10, leaseHeld); !slices.Equal(got, []id.BrokerID{1, 3}) {
		t.Error("a restarted, lagging follower stays in the ISR:", got)
	}
	l = leader(t)
	l.Fetched(lease.Member{Broker: 3, Epoch: l.Followers[3].Epoch}, 6)
	if got := l.NextISR(6, leaseHeld); !slices.Equal(got, []id.BrokerID{1, 2}) {
		t.Error("a truncated follower stays in the ISR:", got)
	}
}

// Parts detects divergence by leader epoch, and CutAt picks the truncation offset (KIP-279).
func TestCut(t *testing.T) {
	for _, c := range []struct {
		name        string
		last        id.LeaderEpoch
		end         id.Offset
		leader, own EpochEnd // ends of the requested epoch and of the epoch that the leader returned
		diverged    bool
		cut         id.Offset
	}{
		{"the same log", 2, 10, EpochEnd{2, 12}, EpochEnd{2, 10}, false, 10},
		{"the epoch ends earlier on the leader", 2, 10, EpochEnd{2, 8}, EpochEnd{2, 10}, true, 8},
		{"the leader never had the epoch", 2, 10, EpochEnd{1, 7}, EpochEnd{1, 5}, true, 5},
		{"each log has an epoch that the other lacks", 3, 10, EpochEnd{2, 9}, EpochEnd{1, 4}, true, 4},
		{"no common epoch", 3, 10, EpochEnd{1, 6}, EpochEnd{-1, -1}, true, 6},
		{"the log is empty", -1, 0, EpochEnd{-1, -1}, EpochEnd{-1, -1}, false, 0},
	} {
		if got := Parts(c.last, c.end, c.leader); got != c.diverged {
			t.Errorf("%s: diverged = %v", c.name, got)
		}
		if got := CutAt(c.leader, c.own, c.end); c.diverged && got != c.cut {
			t.Errorf("%s: truncate at %d, want %d", c.name, got, c.cut)
		}
	}
}

// The preferred read replica is an ISR member in the consumer's rack that has the offset and the
// listener.
func TestNearby(t *testing.T) {
	for _, c := range []struct {
		name           string
		rack, listener string
		offset         id.Offset
		change         func(*Leader)
		want           id.BrokerID
	}{
		{"another rack", "b", "L", 5, func(*Leader) {}, 2},
		{"the leader's rack", "a", "L", 5, func(*Leader) {}, id.NoBroker},
		{"a rack without replicas", "c", "L", 5, func(*Leader) {}, id.NoBroker},
		{"unknown listener", "b", "M", 5, func(*Leader) {}, id.NoBroker},
		{"prefers the longer log", "b", "L", 5, func(l *Leader) { l.Followers[2].End = 9 }, 3},
		{"skips a replica outside the ISR", "b", "L", 5, func(l *Leader) { l.ISR = []id.BrokerID{1, 3} }, 3},
		{"skips a leaving replica", "b", "L", 5, func(l *Leader) { l.Followers[2].Leaving = true }, 3},
		{"offset at the log end", "b", "L", 10, func(*Leader) {}, 2},
		{"offset above both followers' log ends", "b", "L", 10, func(l *Leader) { l.Followers[2].End, l.Followers[3].End = 9, 9 }, id.NoBroker},
		{"offset below broker 2's log start", "b", "L", 5, func(l *Leader) { l.Followers[2].Start, l.Followers[3].Start = 6, 5 }, 3},
	} {
		l := leader(t)
		c.change(l)
		if got := l.Nearby(c.rack, c.listener, c.offset); got != c.want {
			t.Errorf("%s: broker %d, want %d", c.name, got, c.want)
		}
	}
}

// Compaction keeps tombstones that a live follower has yet to fetch. A follower that missed one
// while offline must refetch the log.
func TestLacksDeletes(t *testing.T) {
	l := leader(t)
	fetches := func(offset id.Offset) { l.Fetched(lease.Member{Broker: 3, Epoch: l.Followers[3].Epoch}, offset) }
	expect := func(when string, to id.Offset, lacks bool) {
		t.Helper()
		if got := l.DeletesTo(); got != to || l.Lacks(3) != lacks {
			t.Errorf("%s: DeletesTo is %d, want %d; Lacks is %v", when, got, to, l.Lacks(3))
		}
	}
	fetches(6)
	expect("follower is behind", 6, false)
	l.DeletesFrom = 6
	expect("follower has the removed tombstones", 6, false)
	l.DeletesFrom = 8
	expect("tombstones were removed beyond the follower's log end", 6, true)
	fetches(0)
	fetches(4)
	expect("follower refetches from the start", 4, false)
	fetches(2)
	expect("follower truncated its log", 2, true)
	fetches(0)
	fetches(4)
	live := l.View
	l.View = state.New().View()
	expect("a dead follower does not delay compaction", 10, true)
	l.View = live
	fetches(5)
	expect("follower resumes at its old offset", 5, true)
	fetches(-1)
	expect("follower's disk is offline", 10, true)
	fetches(-1)
	fetches(5)
	expect("follower's disk returns with its old log", 5, true)
	l.Followers[3] = &Follower{End: -1}
	expect("follower is live, but has not fetched", -1, false)
}

// A new follower pauses before it has synced its first response, and compaction drops tombstones.
func TestUnsyncedRecordsMayLackTombstones(t *testing.T) {
	for _, paused := range []bool{false, true} {
		l := leader(t)
		f := l.Followers[3]
		fetch := func(received id.Offset) {
			f.Describe(&Position{Received: received})
			l.Fetched(lease.Member{Broker: 3, Epoch: f.Epoch}, 0)
		}
		fetch(0)
		if paused {
			l.View = state.New().View() // the follower is not live
		}
		l.DeletesFrom = max(l.DeletesTo(), 6)
		if fetch(4); l.Lacks(3) != paused {
			t.Errorf("paused = %t, but Lacks = %t", paused, l.Lacks(3))
		}
	}
}
