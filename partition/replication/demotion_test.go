package replication

import (
	"fmt"
	"testing"
)

// leaderWithDemoted is leader with broker 3 demoted.
func leaderWithDemoted(t *testing.T) *Leader {
	l := leader(t)
	row, _ := l.View.Broker(3)
	row.Demoted = true // no one else has this view
	return l
}

func TestDemotedBrokerIsInTheISROnlyWhileNeeded(t *testing.T) {
	const out, in = "[1 2]", "[1 2 3]"
	for _, c := range []struct {
		name            string
		change          func(*Leader)
		fromIn, fromOut string
	}{
		{"the others suffice", func(*Leader) {}, out, out},
		{"min.insync.replicas is 3", func(l *Leader) { l.MinISR = 3 }, in, in},
		{"min.insync.replicas is 1", func(l *Leader) { l.MinISR = 1 }, out, out},
		{"the other follower lags, and min.insync.replicas is 1", func(l *Leader) { l.Followers[2].End, l.Followers[2].caughtUp, l.MinISR = 5, 0, 1 }, "[1 3]", "[1 3]"},
		{"the other follower lags", func(l *Leader) { l.Followers[2].End, l.Followers[2].caughtUp = 5, 0 }, "[1 3]", "[1 3]"},
		{"the other follower cannot write", func(l *Leader) { l.Followers[2].Leaving = true }, "[1 3]", in},
		{"the other follower is stopping", func(l *Leader) { l.Followers[2].Stopping = true }, in, in},
		{"the other follower has not fetched", func(l *Leader) { delete(l.Followers, 2); l.Track() }, in, out},
		{"its own log is unknown", func(l *Leader) { delete(l.Followers, 3); l.Track() }, in, out},
		{"the leader is stopping", func(l *Leader) { l.Stopping = true }, in, in},
		{"the leader cannot write", func(l *Leader) { l.CannotWrite = true }, in, in},
		{"the leader is hung", func(l *Leader) { l.DiskHung = true }, in, in},
		{"the other follower lacks a committed record", func(l *Leader) { l.Followers[2].End = 9 }, in, out},
		{"the other follower lacks an inherited record", func(l *Leader) {
			l.End = 11
			l.Took = 11
			l.Followers[3].End = 11
		}, in, out},
		{"a reassignment needs it", func(l *Leader) { l.Target = l.Replicas[1:] }, in, in},
	} {
		for members, want := range map[int]string{3: c.fromIn, 2: c.fromOut} {
			l := leaderWithDemoted(t)
			l.ISR = l.ISR[:members]
			c.change(l)
			if got := fmt.Sprint(l.NextISR(10, leaseHeld)); got != want {
				t.Errorf("%s: ISR %v becomes %s, want %s", c.name, l.ISR, got, want)
			}
		}
	}
}

func TestHighWatermarkWaitsForADemotedBrokerUntilItHasLeft(t *testing.T) {
	l := leaderWithDemoted(t)
	l.Followers[3].End = 7
	if hw := l.HighWatermark(); hw != 7 {
		t.Errorf("high watermark %d while it is in the ISR, want 7", hw)
	}
	l.ISR = l.ISR[:2]
	if l.HighWatermark() != 10 {
		t.Errorf("high watermark %d after it has left, want 10", l.HighWatermark())
	}
}

func TestShutdownAwaitsADemotedBrokerOnlyIfThatHelps(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Leader)
		want   bool
	}{
		{"it is needed for min.insync.replicas", func(*Leader) {}, true},
		{"it is not demoted", func(l *Leader) { row, _ := l.View.Broker(3); row.Demoted = false }, false},
		{"it has joined", func(l *Leader) { l.ISR = l.Replicas }, false},
		{"it has joined, and min.insync.replicas is 3", func(l *Leader) { l.ISR = l.Replicas; l.MinISR = 3 }, false},
		{"the leader suffices", func(l *Leader) { l.MinISR = 1 }, false},
		{"it is the only successor", func(l *Leader) { l.MinISR, l.Stopping = 3, true }, true},
		{"min.insync.replicas is out of reach", func(l *Leader) { l.MinISR = 3 }, false},
		{"it is stopping too", func(l *Leader) { l.Followers[3].Stopping = true }, false},
		{"it cannot write", func(l *Leader) { l.Followers[3].Leaving = true }, false},
		{"the stopping broker is not in the ISR", func(l *Leader) { l.ISR = l.ISR[:1] }, false},
	} {
		l := leaderWithDemoted(t)
		l.ISR, l.Followers[2].Stopping = l.ISR[:2], true
		c.change(l)
		if l.AwaitsDemoted(2) != c.want {
			t.Errorf("%s: broker 2 waits: %v", c.name, !c.want)
		}
	}
}
