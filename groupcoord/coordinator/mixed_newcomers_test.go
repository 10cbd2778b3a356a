package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
)

func TestClassicNewcomerNeedsNoHeartbeat(t *testing.T) {
	for name, w := range map[string]viewGroup{"shared view": {newMixedGroup(t)}, "member views": newViewGroup(t)} {
		w.topic("t", 12)
		w.jvm("t:1", predict.Range).start()
		w.jvm("t:1", predict.Range).start()
		w.pass(10 * time.Second)
		m := w.consumer("M", "t")
		m.classic = true
		m.start()
		for end := w.now + time.Second; !m.joined && w.now < end; {
			w.pass(10 * time.Millisecond)
		}
		if len(m.owned) != 4 || strings.Contains(w.assignments(), "nobody") {
			t.Errorf("%s: the first assignment has %d partitions, want 4: %s", name, len(m.owned), w.assignments())
		}
	}
}

func TestSurplusClassicNewcomerJoins(t *testing.T) {
	for _, maxPoll := range []time.Duration{time.Second, time.Minute} {
		w := newViewGroup(t)
		w.topic("t", 1)
		w.jvm("t:1", predict.Range).start()
		w.pass(10 * time.Second)
		m := w.consumer("M", "t")
		m.classic, m.maxPoll = true, maxPoll
		m.start()
		if w.pass(min(maxPoll, 3*time.Second)); !m.joined || len(m.owned) > 0 || len(m.errors) > 0 {
			t.Errorf("rebalance timeout %v: joined %v with %v, errors %v", maxPoll, m.joined, m.owned, m.errors)
		}
	}
}

func TestClassicNewcomerWaitsForASlowListener(t *testing.T) {
	w := newViewGroup(t)
	w.topic("t", 12)
	w.join(2, "t:1", predict.Range).delay[beforeRelease] = 5 * time.Second
	m := w.consumer("M", "t")
	m.classic = true
	m.start()
	for end := w.now + 6*time.Second; !m.joined && w.now < end; {
		w.pass(10 * time.Millisecond)
	}
	if len(m.owned) != 4 {
		t.Errorf("the first assignment has %d partitions, want 4: %s", len(m.owned), w.assignments())
	}
}
