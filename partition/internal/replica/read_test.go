package replica

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// newNearbyFollower returns a follower that may serve consumers.
func newNearbyFollower(t *testing.T) *fixture {
	x := newFollower(t)
	x.must(x.receive(func(res *replication.Response) { res.HighWatermark = 4 }))
	return x
}

func TestFollowerServesConsumersOnlyWhileItIsInSync(t *testing.T) {
	observe := func(x *fixture) error {
		_, err := x.BeginFetch(-1, true, x.clock.boot)
		return sentinel(err)
	}
	runScenariosFrom(t, newNearbyFollower, observe, []scenario[error]{
		{"it is in sync", nothing, nil},
		{"the leader has changed", func(x *fixture) { x.changeRow(ledBy(3, 6, 1, 2, 3)) }, errcode.ErrNotLeader},
		{"it has not fetched from the new leader", func(x *fixture) { x.followIn(6) }, errcode.ErrNotLeader},
		{"it has left the ISR", (*fixture).leaveISR, errcode.ErrNotLeader},
		{"its broker has no lease", func(x *fixture) { x.leased = false }, errcode.ErrNotLeader},
		{"it is below the high watermark", func(x *fixture) {
			x.must(x.receive(func(res *replication.Response) { res.HighWatermark = 5 }))
		}, errcode.ErrNotLeader},
		{"its log is corrupt", func(x *fixture) { x.integrity.found(1) }, errcode.ErrNotLeader},
	})
}

func TestReadIsConfirmedOnlyInItsOwnTenure(t *testing.T) {
	var s Snapshot
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		var err error
		s, err = x.BeginRead(5)
		x.must(err)
		return x
	}
	observe := func(x *fixture) error {
		_, err := s.Confirm(x.clock.boot)
		return sentinel(err)
	}
	runScenariosFrom(t, setup, observe, []scenario[error]{
		{"nothing has changed", nothing, nil},
		{"the lease has expired", func(x *fixture) { x.leased = false }, errcode.ErrNotLeader},
		{"the leader is deposed", func(x *fixture) { x.changeRow(ledBy(2, 6, 1, 2, 3)) }, errcode.ErrNotLeader},
		{"it has followed, and leads again", func(x *fixture) {
			x.followIn(6)
			x.leadIn(7)
		}, errcode.ErrNotLeader},
	})
}

func TestConsumerIsRedirectedOnlyIfFollowersServe(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		x := newFixture(t)
		x.env.ReadNearby = enabled
		x.leadIn(1)
		s := Snapshot{Replica: x.Replica}
		if got := s.PreferredReplica("rack2", "L", 0, x.clock.boot) != nil; got != enabled {
			t.Errorf("enabled %v: redirected = %v", enabled, got)
		}
	}
}

func TestObstacle(t *testing.T) {
	type result struct {
		cause            string // its first three words
		offline, logLost bool
	}
	observe := func(x *fixture) result {
		o, _ := x.Obstacle()
		words := strings.Fields(o.Cause)
		return result{strings.Join(words[:min(len(words), 3)], " "), o.Offline, o.LogLost}
	}
	asksToLeave := func(fit bool) func(*fixture) {
		return func(x *fixture) {
			pos := x.positionAt(4)
			pos.Leave = true
			pos.Fit = fit
			x.fetchedBy(2, pos)
		}
	}
	runScenariosFrom(t, newLeaderWithRecords, observe, []scenario[result]{
		{"a healthy leader", nothing, result{}},
		{"a follower", func(x *fixture) { x.followIn(6) }, result{}},
		{"a closed replica", func(x *fixture) { x.set.StopServing() }, result{}},
		{"a metadata recovery is reported elsewhere", func(x *fixture) {
			x.changeRow(func(p *state.Partition) {
				p.LeaderEpoch++
				p.MetadataLost = true
			})
		}, result{}},
		{"a failed log", func(x *fixture) { x.Faults.fail("write", errDisk) }, result{"its log cannot", true, true}},
		{"lost records", func(x *fixture) { x.compareIn(6, 9) }, result{"acknowledged records are", true, true}},
		{"a write error", func(x *fixture) { x.Faults.recordWriteError(errDisk) }, result{cause: "writes fail: injected"}},
		{"corruption", func(x *fixture) { x.integrity.found(1) }, result{cause: "corrupt from offset"}},
		{"a member that cannot write", asksToLeave(true), result{cause: "writes cannot be"}},
		{"a member that is about to be removed", asksToLeave(false), result{}},
		{"uncommitted records", func(x *fixture) { x.write(5, 5) }, result{cause: "writes are not"}},
		{"uncommitted records below min.insync.replicas", func(x *fixture) {
			x.update(ledBy(1, 5, 1))
			x.write(5, 5)
		}, result{}},
	})
}

func TestNewLeaderServesNothingOlderThanItsPredecessorDid(t *testing.T) {
	observe := func(x *fixture) error {
		s, err := x.BeginRead(-1)
		x.must(err)
		_, err = s.Confirm(x.clock.boot)
		return sentinel(err)
	}
	startAt2 := func(x *fixture, deletedBy ...id.BrokerID) {
		x.must(x.store.log.Retention().SetLogStart(2, 0))
		x.update(ledBy(1, 6, 1, 2, 3))
		for _, b := range []id.BrokerID{2, 3} {
			pos := x.positionAt(4)
			if !slices.Contains(deletedBy, b) {
				pos.LogStart = 0
			}
			x.fetchedBy(b, pos)
		}
	}
	runScenariosFrom(t, newFollower, observe, []scenario[error]{
		{"the ISR has the inherited records", func(x *fixture) { x.leadIn(6) }, nil},
		{"that is not known yet", func(x *fixture) { x.update(ledBy(1, 6, 1, 2, 3)) }, errcode.ErrOffsetNotAvailable},
		{"the ISR has the inherited log start", func(x *fixture) { startAt2(x, 2, 3) }, nil},
		{"a member starts below it", func(x *fixture) { startAt2(x, 2) }, errcode.ErrOffsetNotAvailable},
		{"a live predecessor's broker lease may last", func(x *fixture) {
			x.store.raiseHighWatermark(4)
			x.clock.boot += time.Minute
			x.changeRow(func(p *state.Partition) { p.GraceNeeded = true })
			x.update(ledBy(1, 6, 1, 2, 3))
		}, errcode.ErrOffsetNotAvailable},
	})
}

func TestReadNeedsTheRightRoleAndEpoch(t *testing.T) {
	for _, c := range []struct {
		name          string
		setup         func(*testing.T) *fixture
		epoch         id.LeaderEpoch
		allowFollower bool
		want          error
	}{
		{"a follower", newNearbyFollower, 5, true, nil},
		{"the client needs the leader", newNearbyFollower, 5, false, errcode.ErrNotLeader},
		{"it has an earlier epoch", newNearbyFollower, 4, true, errcode.ErrFencedLeaderEpoch},
		{"it has a later one", newNearbyFollower, 6, true, errcode.ErrUnknownLeaderEpoch},
		{"a leader also serves a client that allows followers", newLeaderWithRecords, 5, true, nil},
	} {
		x := c.setup(t)
		s, err := x.BeginFetch(c.epoch, c.allowFollower, x.clock.boot)
		if err == nil {
			_, err = s.Confirm(x.clock.boot)
		}
		if sentinel(err) != c.want {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}
