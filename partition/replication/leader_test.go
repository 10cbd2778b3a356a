package replication

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// apply changes the metadata with a command that must succeed.
func apply(t *testing.T, s *state.State, c *pb.Command) *pb.Result {
	t.Helper()
	c.Version = state.CommandVersion
	data, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
	if err != nil {
		t.Fatal(err)
	}
	result := s.Apply(s.View().Index()+1, 1, data).Settled[0].Result
	if result.Code != 0 {
		t.Fatal(result)
	}
	return result
}

// leader is broker 1 of three, all live and in sync, with ten records.
func leader(t *testing.T) *Leader {
	s := state.New()
	var epochs [4]id.BrokerEpoch
	apply(t, s, &pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	for b := int32(1); b <= 3; b++ {
		r := apply(t, s, &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: string('a' + b), Nonce: "n", WantedId: b, MinLevel: 1, MaxLevel: state.MinServedLevel,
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

// forget makes a follower one that has not fetched in this leader epoch.
func forget(l *Leader, b id.BrokerID) {
	delete(l.Followers, b)
	l.Track()
}

func fence(l *Leader, b id.BrokerID) {
	row, _ := l.View.Broker(b)
	row.Liveness = state.Fenced // no one else has this view
}

// unregister removes all brokers from the leader's metadata.
func unregister(l *Leader) { l.View = state.New().View() }

// dropBroker3 removes broker 3 from the ISR.
func dropBroker3(l *Leader) { l.ISR = []id.BrokerID{1, 2} }

// makeEligible moves broker 3 from the ISR to the eligible leader replicas.
func makeEligible(l *Leader) {
	dropBroker3(l)
	l.Eligible = []id.BrokerID{3}
}

func leaseHeld() bool { return true }

func TestHighWatermark(t *testing.T) {
	behind := func(l *Leader) *Follower { // broker 3, outside the ISR
		dropBroker3(l)
		l.Followers[3].End = 7
		return l.Followers[3]
	}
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
		{"below min ISR, with reads allowed there", func(l *Leader) { l.ISR = l.ISR[:1]; l.ReadBelowMinISR = true }, 10},
		{"an eligible replica is behind", func(l *Leader) { makeEligible(l); behind(l).caughtUp = 0 }, 7},
		{"a follower last caught up at the limit", func(l *Leader) { behind(l).caughtUp -= l.LagMax }, 7},
		{"a follower last caught up before the limit", func(l *Leader) { behind(l).caughtUp -= l.LagMax + 1 }, 10},
		{"a follower that has registered again is ignored", func(l *Leader) { behind(l).Epoch-- }, 10},
		{"a follower that asks to stay out is ignored", func(l *Leader) { behind(l).Leaving = true }, 10},
		{"a fenced follower outside the ISR is ignored", func(l *Leader) { behind(l); fence(l, 3) }, 10},
		{"an unregistered follower outside the ISR is ignored", func(l *Leader) { behind(l); unregister(l) }, 10},
		{"a new follower is ignored just after the leader's boot", func(l *Leader) {
			dropBroker3(l)
			forget(l, 3)
			l.Lag = time.Second
			l.Fetched(lease.Member{Broker: 3, Epoch: 100}, 7)
		}, 10},
	} {
		l := leader(t)
		c.change(l)
		if got := l.HighWatermark(); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func TestNextISR(t *testing.T) {
	unfitAtMinISR := func(l *Leader) {
		l.MinISR = 3
		l.Followers[3].Describe(&Position{Offset: 10, Leave: true})
	}
	bothLeave := func(l *Leader) {
		l.Followers[2].Leaving = true
		l.Followers[3].Leaving = true
	}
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
		{"the leader's disk hangs with the others", func(l *Leader) {
			fail(l, 2)
			l.Followers[3].caughtUp, l.Followers[3].fetched, l.DiskHung = 0, 1, true
		}, true, []id.BrokerID{1, 2, 3}},
		{"both ask to leave, broker 3 lacks inherited records", func(l *Leader) {
			l.Followers[2].Leaving, l.Followers[3].Leaving, l.Took, l.Followers[3].End = true, true, 10, 9
		}, true, []id.BrokerID{1, 2}},
		{"both ask to leave, broker 3 is unfit", func(l *Leader) {
			l.Followers[2].Leaving, l.Followers[3].Leaving, l.Followers[3].Unfit = true, true, true
		}, true, []id.BrokerID{1, 2}},
		{"broker 2 asks to leave, broker 3 has not fetched", func(l *Leader) { neverFetched(l); l.Followers[2].Leaving = true }, true, []id.BrokerID{1, 2, 3}},
		{"broker 2 is unfit, broker 3 has not fetched", func(l *Leader) {
			neverFetched(l)
			l.Followers[2].Leaving, l.Followers[2].Unfit = true, true
		}, true, []id.BrokerID{1, 3}},
		{"broker 2 asks to leave with min ISR 1", func(l *Leader) { neverFetched(l); l.Followers[2].Leaving, l.MinISR = true, 1 }, true, []id.BrokerID{1, 3}},
		{"broker 3 has caught up", dropBroker3, true, []id.BrokerID{1, 2, 3}},
		{"broker 3 has caught up, but the leader has no lease", dropBroker3, false, []id.BrokerID{1, 2}},
		{"broker 3 is past the high watermark, but below the epoch start", func(l *Leader) {
			dropBroker3(l)
			l.Took, l.Followers[3].End = 10, 9
		}, true, []id.BrokerID{1, 2}},
		{"broker 3 is below the leader's log start offset", func(l *Leader) { dropBroker3(l); l.Start = 5 }, true, []id.BrokerID{1, 2}},
		{"broker 3 missed tombstones", func(l *Leader) {
			dropBroker3(l)
			l.DeletesFrom, l.Followers[3].End, l.Followers[3].fromLogStart = 10, 9, false
		}, true, []id.BrokerID{1, 2}},
		{"broker 3 caught up under an earlier broker epoch", func(l *Leader) { dropBroker3(l); l.Followers[3].Epoch-- }, true, []id.BrokerID{1, 2}},
		{"broker 3 is at the high watermark", func(l *Leader) { dropBroker3(l); l.Followers[3].End = 8 }, true, []id.BrokerID{1, 2, 3}},
		{"broker 3 is below the high watermark", func(l *Leader) { dropBroker3(l); l.Followers[3].End = 7 }, true, []id.BrokerID{1, 2}},
		{"broker 3 is below the announced log start offset", func(l *Leader) { dropBroker3(l); l.Named = 1 }, true, []id.BrokerID{1, 2}},
		{"broker 3 is past the high watermark, but lags", func(l *Leader) {
			dropBroker3(l)
			l.End = 11
			l.Followers[3].caughtUp = 0
		}, true, []id.BrokerID{1, 2}},
		{"broker 3 is stopping, and lacks acks=1 records", func(l *Leader) {
			dropBroker3(l)
			l.AcksOneEnd = 10
			l.Followers[3].End = 9
			l.Followers[3].Stopping = true
		}, true, []id.BrokerID{1, 2}},
		{"broker 3 has caught up, but asks to stay out", func(l *Leader) { dropBroker3(l); l.Followers[3].Leaving = true }, true, []id.BrokerID{1, 2}},
		{"broker 3 is not tracked", func(l *Leader) { dropBroker3(l); delete(l.Followers, 3) }, true, []id.BrokerID{1, 2}},
		{"members that can write lack many acks=1 records", func(l *Leader) { l.AcksOneEnd = 500 }, true, []id.BrokerID{1, 2, 3}},
		{"member 3 can still fetch the inherited records", func(l *Leader) { l.Took = 10; l.Followers[3].End = 9 }, true, []id.BrokerID{1, 2, 3}},
		{"member 3 is behind at its first fetch", func(l *Leader) {
			forget(l, 3)
			l.Fetched(lease.Member{Broker: 3, Epoch: 100}, 9)
		}, true, []id.BrokerID{1, 2, 3}},
		{"member 3 truncates just after the leader's boot", func(l *Leader) {
			l.Lag = time.Second
			l.Fetched(lease.Member{Broker: 3, Epoch: l.Followers[3].Epoch}, 9)
		}, true, []id.BrokerID{1, 2}},
		{"both followers' logs have failed, and the leader's disk is full", func(l *Leader) {
			fail(l, 2)
			fail(l, 3)
			l.CannotWrite = true
		}, true, []id.BrokerID{1}},
		{"member 3 is fenced", func(l *Leader) { fence(l, 3) }, true, []id.BrokerID{1, 2}},
		{"both members are unregistered", unregister, true, []id.BrokerID{1}},
		{"member 3 missed tombstones", func(l *Leader) { l.DeletesFrom = 10; l.Followers[3].End = 9 }, true, []id.BrokerID{1, 2}},
		{"both ask to leave, and lack as many acks=1 records as they may", func(l *Leader) {
			bothLeave(l)
			l.AcksOneEnd = 10 + maxUnwritten
		}, true, []id.BrokerID{1, 2, 3}},
		{"both ask to leave, and lack too many acks=1 records", func(l *Leader) {
			bothLeave(l)
			l.AcksOneEnd = 10 + maxUnwritten + 1
		}, true, []id.BrokerID{1}},
		{"both ask to leave, broker 3 has yet to show the inherited records", func(l *Leader) {
			neverFetched(l)
			bothLeave(l)
			l.Took = 10
		}, true, []id.BrokerID{1, 2, 3}},
		{"member 3 lags as much as it may", func(l *Leader) {
			l.End = 11
			l.Followers[3].caughtUp -= l.LagMax
		}, true, []id.BrokerID{1, 2, 3}},
		{"member 3 lags just too much", func(l *Leader) {
			l.End = 11
			l.Followers[3].caughtUp -= l.LagMax + 1
		}, true, []id.BrokerID{1, 2}},
		{"member 3 has all records, and last fetched at the limit", func(l *Leader) {
			l.Followers[3].caughtUp = 0
			l.Followers[3].fetched -= l.LagMax
		}, true, []id.BrokerID{1, 2, 3}},
		{"member 3 has all records, and last fetched before the limit", func(l *Leader) {
			l.Followers[3].caughtUp = 0
			l.Followers[3].fetched -= l.LagMax + 1
		}, true, []id.BrokerID{1, 2}},
		{"broker 3 is stopping, and has all acks=1 records", func(l *Leader) {
			dropBroker3(l)
			l.AcksOneEnd = 10
			l.Followers[3].Stopping = true
		}, true, []id.BrokerID{1, 2, 3}},
		{"both ask to leave, and have just the inherited records", func(l *Leader) {
			bothLeave(l)
			l.Took = 10
		}, true, []id.BrokerID{1, 2, 3}},
		{"broker 3 is unfit and needed, and has no log start offset", func(l *Leader) {
			unfitAtMinISR(l)
			l.Followers[3].Start = -1
		}, true, []id.BrokerID{1, 2, 3}},
		{"broker 3 is unfit, but needed for min ISR", unfitAtMinISR, true, []id.BrokerID{1, 2, 3}},
		{"broker 3 is unfit and needed, but blocks reads by its log start offset", func(l *Leader) {
			unfitAtMinISR(l)
			l.Unagreed = 5
		}, true, []id.BrokerID{1, 2}},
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
		{"lacks inherited records, which a hung leader cannot expose", func(l *Leader, _ *Follower) { l.Took, l.DiskHung = 9, true }, 0, false},
		{"lacks inherited records", func(l *Leader, _ *Follower) { l.Took = 9 }, 0, true},
		{"is below the new log start offset, still fetching", func(*Leader, *Follower) {}, 5, false},
		{"is below the new log start offset, not fetching", func(_ *Leader, f *Follower) { f.fetched = 1 }, 5, true},
		{"is below the new log start offset, and fenced", func(l *Leader, _ *Follower) { fence(l, 2) }, 5, true},
		{"is below the new log start offset, can write and lags", func(_ *Leader, f *Follower) { f.Leaving = false }, 5, true},
		{"is below the new log start offset, can write and keeps up", func(l *Leader, f *Follower) {
			f.Leaving = false
			f.caughtUp = l.Lag
		}, 5, false},
		{"has a log that has just failed, and cannot delete", func(l *Leader, f *Follower) { f.caughtUp = l.Lag; fail(l, 2) }, 5, true},
		{"is below the new log start offset, and last fetched at the limit", func(l *Leader, f *Follower) {
			f.fetched -= l.LagMax
		}, 1, false},
		{"is below the new log start offset, and last fetched before the limit", func(l *Leader, f *Follower) {
			f.fetched -= l.LagMax + 1
		}, 1, true},
		{"has just the acks=1 records", func(l *Leader, _ *Follower) { l.AcksOneEnd = 8 }, 0, false},
		{"has not fetched, and the acks=1 and inherited records are committed", func(l *Leader, _ *Follower) {
			forget(l, 2)
			l.AcksOneEnd = 8
			l.Took = 8
		}, 0, false},
		{"has an unseen failed log, and the acks=1 records are committed", func(l *Leader, f *Follower) {
			f.End = -1
			fail(l, 2)
			l.AcksOneEnd = 8
		}, 0, false},
		{"is not needed for min ISR", func(l *Leader, _ *Follower) { l.MinISR = 1 }, 0, true},
		{"would miss what is read below min ISR", func(l *Leader, _ *Follower) { l.ReadBelowMinISR = true }, 0, true},
		{"is no longer a replica", func(l *Leader, _ *Follower) { delete(l.Followers, 2) }, 0, true},
		{"has the inherited records, which are not exposed yet", func(l *Leader, f *Follower) { l.Took = 9; f.End = 9 }, 0, false},
		{"has not fetched", func(l *Leader, _ *Follower) { forget(l, 2) }, 0, false},
		{"has not fetched, and misses an acks=1 record", func(l *Leader, _ *Follower) { forget(l, 2); l.AcksOneEnd = 9 }, 0, true},
		{"has lacked an acks=1 record for too long", func(l *Leader, _ *Follower) { l.AcksOneEnd = 9 }, 0, true},
		{"has lacked an acks=1 record for as long as it may", func(l *Leader, f *Follower) {
			l.AcksOneEnd = 9
			f.caughtUp = l.Lag - unwrittenLagFactor*l.LagMax
		}, 0, false},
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

func TestMemberThatIsBeingRemovedLosesItsEligibilityIfItLacksRecords(t *testing.T) {
	for end, want := range map[id.Offset]bool{7: true, 8: false} {
		l := leader(t)
		l.MinISR = 3
		l.Followers[3].End = end
		if got := l.GoesAlone([]id.BrokerID{1, 2}, 8, 0); got != want {
			t.Errorf("its log ends at %d: GoesAlone is %t", end, got)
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
		{"the leader's earlier epoch is longer than the log", 2, 10, EpochEnd{1, 12}, EpochEnd{1, 5}, true, 5},
		{"the follower lacks the leader's epoch, and asks again", 3, 10, EpochEnd{2, 3}, EpochEnd{1, 4}, true, 4},
		{"no common epoch", 3, 10, EpochEnd{1, 6}, EpochEnd{-1, -1}, true, 6},
		{"both logs end with the epoch", 2, 10, EpochEnd{2, 10}, EpochEnd{2, 10}, false, 10},
		{"the first epoch ends one record earlier on the leader", 0, 10, EpochEnd{0, 9}, EpochEnd{0, 10}, true, 9},
		{"the follower's earlier epoch has no records", 3, 10, EpochEnd{2, 6}, EpochEnd{1, 0}, true, 0},
		{"no common epoch, and the log is shorter", 3, 4, EpochEnd{1, 6}, EpochEnd{-1, -1}, true, 4},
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
		{"the leader shares the rack", "b", "L", 5, func(l *Leader) { row, _ := l.View.Broker(1); row.Rack = "b" }, id.NoBroker},
		{"skips a fenced replica", "b", "L", 5, func(l *Leader) { fence(l, 2) }, 3},
		{"skips an unregistered replica", "b", "L", 5, func(l *Leader) {
			l.Replicas = []id.BrokerID{1, 4, 3}
			l.ISR = l.Replicas
			l.Followers[4] = l.Followers[2]
		}, 3},
		{"the leader is unregistered", "b", "L", 5, unregister, id.NoBroker},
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
	fetches(4)
	expect("follower repeats its fetch", 4, false)
	fetches(2)
	expect("follower truncated its log", 2, true)
	fetches(1)
	expect("follower has kept one record", 1, true)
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
	fetches(6)
	expect("follower advances, but has not started again", 6, true)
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
		fetch(4)
		if l.Lacks(3) != paused {
			t.Errorf("paused = %t, but Lacks = %t", paused, l.Lacks(3))
		}
	}
}

func TestWritesAreAcknowledgedOnceEveryElectableLogIsMatched(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Leader)
		want   bool
	}{
		{"all have fetched", func(*Leader) {}, true},
		{"the ISR is at its minimum", dropBroker3, true},
		{"the ISR is too small", func(l *Leader) { l.ISR = l.ISR[:1] }, false},
		{"a member has an empty log", func(l *Leader) { l.Followers[3].End = 0 }, true},
		{"a member has not fetched", func(l *Leader) { forget(l, 3) }, false},
		{"another follower has not fetched", func(l *Leader) { dropBroker3(l); forget(l, 3) }, true},
	} {
		l := leader(t)
		c.change(l)
		if got := l.Acknowledges(); got != c.want {
			t.Errorf("%s: Acknowledges is %t", c.name, got)
		}
	}
}

// The logs of brokers 1, 2 and 3 start at 7, 5 and 3.
func TestLogStartWaitsForLiveOrElectableFollowers(t *testing.T) {
	for _, c := range []struct {
		name                string
		change              func(*Leader)
		wantLow, wantCommon id.Offset
	}{
		{"all are live members", func(*Leader) {}, 3, 3},
		{"broker 3 is not electable", dropBroker3, 3, 5},
		{"broker 3 is fenced", func(l *Leader) { fence(l, 3) }, 5, 3},
		{"broker 3's log has failed", func(l *Leader) { fail(l, 3) }, 5, 3},
		{"broker 3 has lost its directory", func(l *Leader) {
			row, _ := l.View.Broker(3)
			row.Dirs = []state.LogDir{{Lost: true}}
		}, 5, 3},
	} {
		l := leader(t)
		l.Start = 7
		l.Followers[2].Start = 5
		l.Followers[3].Start = 3
		c.change(l)
		low, common := l.LowWatermark(id.TopicID{}, 0), l.CommonStart(l.Start)
		if low != c.wantLow || common != c.wantCommon {
			t.Errorf("%s: the low watermark is %d, and the common start %d", c.name, low, common)
		}
	}
}

// Broker 2 has registered, but not fetched. The lease needs its registered epoch, but an ISR proposal may name
// only one whose log the leader has seen.
func TestLeaseAndProposalsNameBrokerEpochs(t *testing.T) {
	l := leader(t)
	dropBroker3(l)
	registered := l.Followers[2].Epoch
	l.Followers[2].Epoch = 0
	if got := l.Members(); !slices.Equal(got, []lease.Member{{Broker: 2, Epoch: registered}}) {
		t.Errorf("the members are %v", got)
	}
	l.Followers[2].Epoch = registered + 1 // the leader's metadata lags
	if got := l.Members(); !slices.Equal(got, []lease.Member{{Broker: 2, Epoch: registered + 1}}) {
		t.Errorf("after a fetch in a later epoch, the members are %v", got)
	}
	l.Followers[2].Epoch = 0
	if got := l.Epochs(l.ISR); !slices.Equal(got, []id.BrokerEpoch{l.Self.Epoch, 0}) {
		t.Errorf("the epochs are %v", got)
	}
}

func TestLogsAreOrderedByEpochIfBothKnowIt(t *testing.T) {
	for _, c := range []struct{ earlier, later EpochEnd }{
		{EpochEnd{2, 5}, EpochEnd{2, 6}},
		{EpochEnd{1, 9}, EpochEnd{2, 6}},
		{EpochEnd{0, 9}, EpochEnd{1, 6}},
		{EpochEnd{2, 5}, EpochEnd{-1, 6}},
		{EpochEnd{-1, 5}, EpochEnd{2, 6}},
	} {
		if !c.earlier.Before(c.later) || c.later.Before(c.earlier) || c.later.Before(c.later) {
			t.Errorf("%v is not strictly before %v", c.earlier, c.later)
		}
	}
}
