package main

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// A fenced broker cannot know the outcome of pending writes. A ZooKeeper-based consumer that was
// releasing a partition must reconnect to another broker and complete its rebalance.
func TestOldConsumerOutlivesFencedBroker(t *testing.T) {
	w := newWorld(1, 3)
	w.run(30 * time.Second)
	i := slices.IndexFunc(w.oldConsumers, func(o *oldConsumer) bool { return len(o.owned) > 0 && !o.busy })
	if i < 0 {
		t.Fatal("no old consumer reads anything")
	}
	o := w.oldConsumers[i]
	had, at := slices.Clone(o.owned), o.at
	o.rebalance()
	asks := func(p *proposal) bool { return id.SessionID(p.command.GetOrigin().GetSession()) == o.session }
	for !slices.ContainsFunc(at.sequence, asks) {
		if w.run(w.now + 50*time.Microsecond); w.now > 31*time.Second || w.violation != "" {
			t.Fatalf("the consumer did not release its partitions: %s", w.violation)
		}
	}
	at.nonce = "" // simulates fencing
	at.updateRegistration()
	w.run(w.now + 20*time.Second)
	if w.violation != "" || o.busy || !slices.Equal(o.owned, had) {
		t.Fatalf("%s read %v, and reads %v 20 s after its broker was fenced; busy %v, violation %q", o.name, had, o.owned, o.busy, w.violation)
	}
}

// The seed decides whether the old consumers get member views.
func TestSeedsCoverBothViews(t *testing.T) {
	for seed, want := range map[uint64]bool{1: false, 2: true} {
		w := newWorld(seed, 3)
		w.run(10 * time.Second)
		if row, _ := w.cluster[0].view.Legacy(group); row == nil || row.HasViews() != want || w.violation != "" {
			t.Errorf("seed %d: %+v, violation %q", seed, row, w.violation)
		}
	}
}
