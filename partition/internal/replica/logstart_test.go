package replica

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestRetentionAgreement(t *testing.T) {
	type result struct {
		agreed, pending, announced id.Offset
		deleting, refused          bool
	}
	// The log starts at 10, which was agreed.
	for _, c := range []struct {
		name  string
		steps func(*logStart)
		want  result
	}{
		{"a new leader with an agreed start", func(s *logStart) { s.beginTenure(10) }, result{agreed: 10, announced: 10}},
		{"a new leader finishes its predecessor's deletion", func(s *logStart) { s.beginTenure(20) }, result{agreed: 10, pending: 20, announced: 20, deleting: true}},
		{"its reads resume with the agreement", func(s *logStart) { s.beginTenure(20); s.agree(20) }, result{agreed: 20, announced: 20}},
		{"its own deletion does not block reads", func(s *logStart) { s.beginTenure(10); s.raise(30, "") }, result{agreed: 10, announced: 30, deleting: true}},
		{"a lower target is ignored", func(s *logStart) { s.raise(30, ""); s.raise(20, "") }, result{agreed: 10, announced: 30, deleting: true}},
		{"the target ends with the tenure", func(s *logStart) { s.beginTenure(20); s.raise(30, ""); s.endTenure() }, result{agreed: 10, announced: 10}},
		{"a mirror's rewind lowers both", func(s *logStart) { s.raise(30, ""); s.rewind(5) }, result{agreed: 5, announced: 10}},
		{"a follower copies an agreed start", func(s *logStart) { s.follow(20, false, 10) }, result{agreed: 20, announced: 10}},
		{"but not a pending one", func(s *logStart) { s.follow(20, true, 10) }, result{agreed: 10, announced: 10}},
		{"a follower that cannot delete stays refused", func(s *logStart) {
			s.triedToDelete(20, 10)
			s.follow(20, true, 10)
		}, result{agreed: 10, announced: 10, refused: true}},
		{"until it has deleted", func(s *logStart) { s.triedToDelete(20, 10); s.triedToDelete(20, 20) }, result{agreed: 10, announced: 10}},
		{"or a leader asks for less", func(s *logStart) { s.triedToDelete(20, 10); s.follow(10, true, 10) }, result{agreed: 10, announced: 10}},
	} {
		s := logStart{agreed: 10}
		c.steps(&s)
		if got := (result{s.agreed, s.unagreed(), s.announced(10), s.deleting(), s.deleteFailed}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestCompactionHold(t *testing.T) {
	// The last stable offset was 10 at metadata index 5, and is 20 from index 8 on.
	for _, c := range []struct {
		name string
		then holdInput
		want id.Offset
	}{
		{"no later recovery point", holdInput{backedUp: 5}, 0},
		{"a point after the first sample", holdInput{backedUp: 6}, 10},
		{"a point after both", holdInput{backedUp: 9}, 20},
		{"the backup is overdue", holdInput{now: time.Hour}, 10},
		{"the disk is nearly full", holdInput{diskShort: true}, 10},
	} {
		var h compactionHold
		h.advance(holdInput{stable: stableSample{10, 5}, limit: time.Hour})
		h.advance(holdInput{stable: stableSample{20, 8}, limit: time.Hour})
		c.then.stable, c.then.limit = stableSample{20, 9}, time.Hour
		if upTo, held := h.advance(c.then); upTo != c.want || held != (c.want < 20) {
			t.Errorf("%s: compaction may go up to %d (held: %v), want %d", c.name, upTo, held, c.want)
		}
	}
}
