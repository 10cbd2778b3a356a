package lease

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestReadLease(t *testing.T) {
	const asked = time.Hour
	var r Read
	if r.Held(0, 0) {
		t.Error("the zero value holds a lease")
	}
	r.Confirmed(3, asked)
	r.Confirmed(3, asked-time.Second) // a slower caller
	for name, c := range map[string]struct {
		term id.Term
		age  time.Duration
		want bool
	}{
		"at its last moment": {3, ReadDuration - 1, true},
		"at its end":         {3, ReadDuration, false},
		"in a later term":    {4, 0, false},
	} {
		if got := r.Held(c.term, asked+c.age); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestWhichSuccessorsMustSend(t *testing.T) {
	for voters, want := range map[string]bool{"a": true, "ab": false, "b": false, "bc": true, "abc": true} {
		if got := SuccessorMustSend('a', []rune(voters)); got != want {
			t.Errorf("voters %s: %t", voters, got)
		}
	}
}
