package zookeeper

import "time"

// backoff estimates a JVM consumer's rebalance.backoff.ms, which its registration does not reveal.
// It claims a partition once per attempt, and sleeps after each failed attempt. The time between two
// refusals of one partition is therefore never less than its back-off.
type backoff struct {
	refused map[takenKey]time.Duration // time of each partition's last refusal
	atMost  time.Duration              // valid if known
	known   bool
}

func (b *backoff) noteRefusal(partition takenKey, now time.Duration) {
	if last, again := b.refused[partition]; again && (!b.known || now-last < b.atMost) {
		b.atMost, b.known = now-last, true
	}
	b.refused[partition] = now
}

// gaveUpAfter returns how long a refused consumer must be silent to have missed its next attempt.
func (b *backoff) gaveUpAfter() time.Duration { return max(GaveUpAfter, 2*b.atMost) }
