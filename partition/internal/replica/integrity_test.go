package replica

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestIntegrity(t *testing.T) {
	type result struct {
		corruptFrom, intactFrom, lostBelow id.Offset
		complete                           bool
	}
	unchanged, sound := result{10, 20, 0, true}, result{-1, 0, 0, true}
	// A complete log is corrupt from offset 10, and readable again from 20.
	for _, c := range []struct {
		name  string
		steps func(*integrity)
		want  result
	}{
		{"later corruption", func(s *integrity) { s.found(15); s.readableFrom(16) }, unchanged},
		{"earlier corruption", func(s *integrity) { s.found(0) }, result{0, 20, 0, true}},
		{"retention removes part of it", func(s *integrity) { s.deletedBelow(19) }, unchanged},
		{"retention removes all of it", func(s *integrity) { s.deletedBelow(20) }, sound},
		{"retention stops at a follower's corrupt offset", func(s *integrity) { s.clearCorruption(); s.found(10); s.deletedBelow(10) }, result{10, 0, 0, true}},
		{"a scan ends after the repair", func(s *integrity) { s.deletedBelow(20); s.readableFrom(30) }, sound},
		{"its segment is rewritten", func(s *integrity) { s.rewritten(10) }, sound},
		{"a later segment is rewritten", func(s *integrity) { s.rewritten(11) }, unchanged},
		{"truncating it is a loss", func(s *integrity) { s.truncatedCorruption(50) }, result{-1, 0, 50, false}},
		{"a second truncation keeps the larger loss", func(s *integrity) { s.truncatedCorruption(50); s.truncatedCorruption(30) }, result{-1, 0, 50, false}},
		{"catching up ends the loss", func(s *integrity) { s.truncatedCorruption(50); s.markComplete() }, sound},
		{"catching up does not end corruption", func(s *integrity) { s.distrust(); s.markComplete() }, unchanged},
		{"a reopened log is not trusted", func(s *integrity) { s.opened(0) }, result{-1, 0, 0, false}},
	} {
		s := newIntegrity()
		s.markComplete()
		s.found(10)
		s.readableFrom(20)
		c.steps(&s)
		if got := (result{s.corruptFrom, s.intactFrom, s.lostBelow, s.complete}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestRepairsDoNotOverlap(t *testing.T) {
	first, second := truncation{from: 10, epoch: 1}, truncation{from: 10, epoch: 2}
	var s Repairer
	for _, step := range []struct {
		name      string
		got, want bool
	}{
		{"nothing is due", s.startTruncation(truncation{}), false},
		{"a truncation starts", s.startTruncation(first), true},
		{"it does not start twice", s.startTruncation(first), false},
		{"one under a new leader replaces it", s.startTruncation(second), true},
		{"the replaced one ends", s.endTruncation(first), false},
		{"the new one still runs", s.startTruncation(second), false},
		{"it ends", s.endTruncation(second), true},
		{"it may be repeated", s.startTruncation(second), true},
		{"an operator's repair starts", s.startDrop(), true},
		{"a second one is refused", s.startDrop(), false},
	} {
		if step.got != step.want {
			t.Errorf("%s: got %v, want %v", step.name, step.got, step.want)
		}
	}
}
