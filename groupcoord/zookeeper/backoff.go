package zookeeper

import "time"

// backoff estimates a JVM consumer's rebalance.backoff.ms, which its registration does not reveal.
// It claims a partition once per attempt, and sleeps after each failed attempt. The time between two
// refusals of one partition is therefore never less than its back-off.
type backoff struct {
	refused map[claimKey]time.Duration // time of each partition's last refusal
	atMost  time.Duration              // valid if known
	known   bool
}

func (b *backoff) noteRefusal(partition claimKey, now time.Duration) {
	last, again := b.refused[partition]
	isTighterBound := !b.known || now-last < b.atMost
	if again && isTighterBound {
		b.atMost = now - last
		b.known = true
	}
	b.refused[partition] = now
}

// gaveUpAfter returns how long a refused consumer must be silent to have missed its next attempt.
func (b *backoff) gaveUpAfter() time.Duration { return max(GaveUpAfter, 2*b.atMost) }
