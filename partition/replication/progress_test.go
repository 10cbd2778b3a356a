package replication

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
)

func TestOvertakenFetchIsNotNewer(t *testing.T) {
	for _, c := range []struct {
		epoch id.BrokerEpoch
		sent  time.Duration
		want  bool
	}{{5, 10, true}, {5, 11, true}, {5, 9, false}, {4, 11, false}, {6, 9, true}} {
		f := Follower{Epoch: 5, sent: 10}
		wantSent := f.sent
		if c.want {
			wantSent = c.sent
		}
		got := f.Newer(c.epoch, c.sent)
		if got != c.want || f.sent != wantSent {
			t.Errorf("%+v: Newer is %t, and recorded the time %d", c, got, f.sent)
		}
	}
}

func TestFetchOfANonReplicaOrAnEarlierBrokerEpochIsIgnored(t *testing.T) {
	l := leader(t)
	l.End = 12
	before := *l.Followers[3]
	l.Fetched(lease.Member{Broker: 3, Epoch: before.Epoch - 1}, 12)
	l.Fetched(lease.Member{Broker: 4, Epoch: before.Epoch}, 12)
	if *l.Followers[3] != before || len(l.Followers) != 2 || l.Lacks(4) {
		t.Errorf("%d followers, and broker 3 is %+v", len(l.Followers), l.Followers[3])
	}
}

// The leader's log ends at 10, 12 and 14 at three fetches, one second apart.
func TestFollowerIsCaughtUpAsOfTheLatestLogEndThatItHasReached(t *testing.T) {
	for offset, want := range map[id.Offset]time.Duration{11: 0, 12: time.Second, 14: 2 * time.Second} {
		l := leader(t)
		from := lease.Member{Broker: 3, Epoch: l.Followers[3].Epoch}
		for _, fetched := range []id.Offset{10, offset} {
			l.End += 2
			l.Lag += time.Second
			l.Fetched(from, fetched)
		}
		if got := l.Followers[3].caughtUp - time.Minute; got != want {
			t.Errorf("at offset %d: caught up after %v, want %v", offset, got, want)
		}
	}
}

func TestWaitOfTheLatestFetchIsNoLag(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Leader, *Follower)
		want   bool
	}{
		{"the latest fetch", func(*Leader, *Follower) {}, true},
		{"the follower has restarted", func(_ *Leader, f *Follower) { f.Epoch++ }, false},
		{"another fetch has arrived", func(_ *Leader, f *Follower) { f.sent++ }, false},
		{"the follower has truncated", func(l *Leader, f *Follower) {
			l.Fetched(lease.Member{Broker: 3, Epoch: f.Epoch}, 5)
		}, false},
		{"its log has failed", func(l *Leader, _ *Follower) { fail(l, 3) }, false},
		{"it was reassigned", func(l *Leader, _ *Follower) { l.Replicas = l.Replicas[:2]; l.Track() }, false},
	} {
		l := leader(t)
		f := l.Followers[3]
		from := lease.Member{Broker: 3, Epoch: f.Epoch}
		c.change(l, f)
		l.Lag += time.Hour
		l.Parked(from, 0)
		if got := f.caughtUp == l.Lag; got != c.want {
			t.Errorf("%s: caught up: %t", c.name, got)
		}
	}
}

// Only a closed log that is intact still has what it reported before.
func TestFollowerWithoutALogKeepsItsOffsetsOnlyIfItIsFit(t *testing.T) {
	for fit, want := range map[bool][2]id.Offset{true: {0, 10}, false: {-1, -1}} {
		l := leader(t)
		f := l.Followers[3]
		f.Describe(&Position{Offset: -1, LogStart: -1, Leave: true, Fit: fit})
		l.Fetched(lease.Member{Broker: 3, Epoch: f.Epoch}, -1)
		if got := [2]id.Offset{f.Start, f.End}; got != want {
			t.Errorf("fit %t: its log is %v, want %v", fit, got, want)
		}
	}
}

func TestFollowerWithAnOpenLogHasNotFailed(t *testing.T) {
	for pos, want := range map[Position]Follower{
		{LogStart: 3}:                         {Start: 3},
		{LogStart: 3, Leave: true, Fit: true}: {Start: 3, Leaving: true},
		{LogStart: 3, Leave: true}:            {Start: 3, Leaving: true, Unfit: true},
	} {
		var got Follower
		got.Describe(&pos)
		if got != want {
			t.Errorf("%+v: got %+v, want %+v", pos, got, want)
		}
	}
}

func TestOnlyMembersOfTheISRStartAsCaughtUp(t *testing.T) {
	l := leader(t)
	dropBroker3(l)
	clear(l.Followers)
	l.Track()
	if l.lagging(2, l.Followers[2]) || !l.lagging(3, l.Followers[3]) {
		t.Errorf("the member is %+v, and the other follower %+v", l.Followers[2], l.Followers[3])
	}
}

func TestRestartKeepsWhatTheFirstFetchHasDescribed(t *testing.T) {
	for _, pos := range []Position{
		{Offset: 7, LogStart: 3, Received: 9, Leave: true},
		{Offset: -1, Leave: true, Fit: true},
	} {
		l := leader(t)
		f := l.Followers[3]
		from := lease.Member{Broker: 3, Epoch: f.Epoch + 1}
		f.Newer(from.Epoch, time.Second)
		f.Describe(&pos)
		f.Stopping = true
		l.Fetched(from, pos.Offset)
		want := Follower{Epoch: from.Epoch, End: pos.Offset, Start: pos.LogStart, Leaving: true, Unfit: !pos.Fit,
			Stopping: true, failed: pos.Fit, received: pos.Received, sent: time.Second,
			fetched: l.Lag, fetchedEnd: f.fetchedEnd}
		if *f != want {
			t.Errorf("%+v: got %+v, want %+v", pos, *f, want)
		}
	}
}

func TestFollowerAtOffsetZeroHasAnOpenLog(t *testing.T) {
	l := leader(t)
	f := l.Followers[3]
	f.Describe(&Position{Offset: 0, Leave: true, Fit: true})
	l.Fetched(lease.Member{Broker: 3, Epoch: f.Epoch}, 0)
	if f.End != 0 || l.DeletesTo() != 0 {
		t.Errorf("its log ends at %d, and compaction may remove tombstones below %d", f.End, l.DeletesTo())
	}
}

func TestIdleFetchNeverMovesProgressBack(t *testing.T) {
	for at, want := range map[time.Duration]time.Duration{time.Second: time.Minute, time.Hour: time.Hour} {
		f := leader(t).Followers[3]
		f.Idle(at)
		if f.caughtUp != want || f.fetched != want {
			t.Errorf("idle at %v: caught up at %v, and fetched at %v", at, f.caughtUp, f.fetched)
		}
	}
}

func TestPauseOfTheLeaderIsNoLag(t *testing.T) {
	clock := NewLagClock(time.Minute, 2*time.Second)
	for _, step := range []struct{ boot, want time.Duration }{
		{61 * time.Second, 61 * time.Second},
		{time.Hour, 63 * time.Second},
		{time.Hour + time.Second, 64 * time.Second},
	} {
		before := clock.At(step.boot)
		clock.Check(step.boot)
		if after := clock.At(step.boot); before != step.want || after != step.want {
			t.Errorf("%+v: the clock reads %v before the check, and %v after it", step, before, after)
		}
	}
}

func TestSlowSyncsExtendTheLagLimitWithinBounds(t *testing.T) {
	const configured = 10 * time.Second
	for lastSync, want := range map[time.Duration]time.Duration{
		time.Millisecond: configured,
		time.Second:      syncsToCatchUp * time.Second,
		time.Minute:      maxLagFactor * configured,
	} {
		if got := LagLimit(configured, lastSync); got != want {
			t.Errorf("after a sync of %v: %v, want %v", lastSync, got, want)
		}
	}
}
