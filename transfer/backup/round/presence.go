package round

import (
	"cmp"
	"context"
	"crypto/rand"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
)

// A cluster that may be a copy of the owner writes a challenge to the store and waits (ownerRuns). The owner
// polls for challenges and marks them as answered (answerChallenges). The two need no route to each other.

const (
	maxPoll     = 2 * time.Second // between an owner's reads of the challenge
	answerGrace = time.Second     // that a challenger waits in addition to two of them
)

// presence is the state that answerChallenges shares with rounds. It has no lock, because an owner
// must answer during a long round too.
type presence struct {
	generation atomic.Int64           // for which this Leader answers, or 0
	asked      atomic.Pointer[string] // the nonce of this Leader's latest challenge
	// presumed means that this Leader writes only because that challenge went unanswered. refuted
	// means that the answer has arrived since, as from an original that was frozen.
	presumed, refuted atomic.Bool
}

func (l *Leader) pollPeriod() time.Duration { return min(max(l.cfg.Interval, minPause), maxPoll) }

func (l *Leader) answerChallenges(ctx context.Context) {
	for clock.Sleep(ctx, l.pollPeriod()) {
		if err := l.answer(ctx); err != nil { // rounds report an outage
			l.cfg.Log.Debug("failed to check the object store for a challenge", "error", err)
		}
	}
}

// answer reads the stored challenge. It answers another cluster's challenge for this Leader's generation. If
// it finds a late answer to this Leader's own challenge, it makes the next round yield to the original.
func (l *Leader) answer(ctx context.Context) error {
	generation := l.presence.generation.Load()
	if generation == 0 {
		return nil
	}
	c, err := claim.ReadChallenge(ctx, l.cfg.Store)
	if err != nil {
		return err
	}
	if asked := l.presence.asked.Load(); asked != nil && *asked == c.Nonce {
		if c.Answered && l.presence.presumed.Swap(false) {
			l.presence.refuted.Store(true)
			l.presence.generation.Store(0)
			l.Wake()
		}
		return nil
	}
	if c.Answered || c.Generation != generation {
		return nil
	}
	// A deposed leader must not answer its successor, which would take it for another cluster.
	if _, err := l.commitBarrier(ctx); err != nil {
		return err
	}
	c.Answered = true
	return claim.WriteChallenge(ctx, l.cfg.Store, c)
}

// ownerRuns challenges the owner of a generation, and reports whether another cluster answered.
func (l *Leader) ownerRuns(ctx context.Context, generation int64) (bool, error) {
	nonce := rand.Text()
	l.presence.presumed.Store(false)
	l.presence.asked.Store(&nonce)
	if err := claim.WriteChallenge(ctx, l.cfg.Store, claim.Challenge{Generation: generation, Nonce: nonce}); err != nil {
		return false, err
	}
	const reads = 10
	wait := 2*cmp.Or(time.Duration(l.head.PollMs)*time.Millisecond, maxPoll) + answerGrace
	for range reads {
		if !clock.Sleep(ctx, wait/reads) {
			return false, ctx.Err()
		}
		// An answer to a concurrent challenger, which has replaced this challenge, proves the same.
		if c, err := claim.ReadChallenge(ctx, l.cfg.Store); err != nil || c.Answered {
			return c.Answered, err
		}
	}
	return false, nil
}
