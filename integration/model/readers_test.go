package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// settledOwner returns an old consumer that owns a partition in a healthy cluster.
func settledOwner(t *testing.T) *oldConsumer {
	w := newWorld(2, 3)
	w.run(30 * time.Second)
	i := slices.IndexFunc(w.oldConsumers, func(o *oldConsumer) bool { return len(o.owned) > 0 })
	if w.checkReaders(); i < 0 || w.violation != "" {
		t.Fatalf("no old consumer reads anything: %s", w.violation)
	}
	return w.oldConsumers[i]
}

// The fence gate cannot tell a bystander from the member that froze with it. Both must resume.
func TestReadersResumeAfterAFence(t *testing.T) {
	o := settledOwner(t)
	w := o.w
	w.inject(fault{kind: "freeze", who: o.number, lasts: 15 * time.Second})
	w.run(w.now + 17*time.Second)
	if !slices.ContainsFunc(o.conns, func(c *fetchConn) bool { return c.withheld > maxWithheld*3/4 }) {
		t.Error("no connection was fenced")
	}
	w.run(w.now + 15*time.Second)
	if w.checkLiveness(); w.violation != "" {
		t.Error(w.violation)
	}
}

func TestStalledReaderIsFound(t *testing.T) {
	for i := range 3 {
		o := settledOwner(t)
		stalled, idle := o.readers[i], &reader{reads: func(int32) bool { return false }}
		for _, c := range o.conns {
			c.readers = append(slices.DeleteFunc(slices.Clone(c.readers), func(r *reader) bool { return r == stalled }), idle)
		}
		o.w.run(o.w.now + 5*time.Second)
		if o.w.checkLiveness(); !strings.HasPrefix(o.w.violation, "readers progress: "+stalled.name+" has received nothing") {
			t.Errorf("with %s stalled: %q", stalled.name, o.w.violation)
		}
	}
}
