package lease

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

const s = time.Second

func TestLeaseCountsFromSending(t *testing.T) {
	var l Lease
	if _, held := l.Held(0); held {
		t.Fatal("held before the first response")
	}
	l.Answered(10 * s)
	l.Answered(9 * s) // a reordered response does not shorten the lease
	if until, held := l.Held(10*s + Duration - 1); !held || until != 10*s+Duration {
		t.Fatal(until, held)
	}
	if _, held := l.Held(10*s + Duration); held {
		t.Fatal("the lease is held after its expiry")
	}
}

func TestConfirmReturnsTimeSinceOlderTerm(t *testing.T) {
	p := NewProofs(100 * s)
	for _, c := range []struct {
		term       id.Term
		now, since time.Duration
	}{
		{3, 101 * s, s},     // counted from process start
		{3, 103 * s, 3 * s}, // the current term does not count
		{4, 105 * s, 2 * s}, // since 3 was confirmed last
		{3, 106 * s, 3 * s}, // a stale term is recorded, but does not affect its own result
		{4, 107 * s, 4 * s},
		{6, 108 * s, s},
	} {
		if since := p.Confirm(c.term, c.now); since != c.since {
			t.Errorf("term %d at %v: an older one was confirmed %v ago, want %v", c.term, c.now, since, c.since)
		}
	}
}

// voted is the term that a heartbeat confirms, and leads is the term of the leader that receives it.
func TestCarriedVoteIsAQuorum(t *testing.T) {
	three := []int{1, 2, 3}
	for name, c := range map[string]struct {
		voted, leads   id.Term
		sender, leader int
		voters         []int
		want           bool
	}{
		"three voters":          {5, 5, 2, 1, three, true},
		"two voters":            {5, 5, 2, 1, []int{1, 2}, true},
		"no vote":               {0, 0, 2, 1, three, false},
		"an older term":         {4, 5, 2, 1, three, false},
		"a later term":          {6, 5, 2, 1, three, false},
		"sender is the leader":  {5, 5, 1, 1, three, false},
		"sender is a non-voter": {5, 5, 4, 1, three, false},
		"leader is a non-voter": {5, 5, 2, 4, three, false},
		"five voters":           {5, 5, 2, 1, []int{1, 2, 3, 4, 5}, false},
	} {
		if got := Carried(c.voted, c.leads, c.sender, c.leader, c.voters); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestBookSilence(t *testing.T) {
	b := NewBook(100*s, time.Hour, 7)
	b.Predecessor = 1
	if at := b.SilentAt(1); at != 100*s+Settle {
		t.Fatal("the predecessor must get Settle to send a first heartbeat", at)
	}
	b = NewBook(100*s, s, 7)
	b.Predecessor = 1
	if at := b.SilentAt(1); at != 99*s+FenceAfter {
		t.Fatal("the predecessor's silence must count from the latest confirmation of an older term", at)
	}
	b.Heard(1, 9, 105*s)
	if b.Silent(1, 105*s+FenceAfter-1) || !b.Silent(1, 105*s+FenceAfter) {
		t.Fatal("silence must count from the last heartbeat")
	}
	b.Registered(1, 106*s)
	if at := b.SilentAt(1); at != 106*s+FenceAfter {
		t.Fatal(at)
	}
	if applied, ok := b.Applied(1); !ok || applied != 0 {
		t.Fatal(applied, ok)
	}
}

func TestNewTermGivesOtherBrokersAWholeTimeout(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Book)
		want   time.Duration
	}{
		{"the predecessor is unknown", func(*Book) {}, 100*s + FenceAfter},
		{"it is another broker", func(b *Book) { b.Predecessor = 1 }, 100*s + FenceAfter},
		{"the broker has sent a heartbeat", func(b *Book) { b.Heard(0, 9, 101*s) }, 101*s + FenceAfter},
		{"a pause of the controller does not begin the term again", func(b *Book) { b.Restart(110 * s) }, 110*s + Settle},
	} {
		b := NewBook(100*s, time.Hour, 7)
		c.change(b)
		if at := b.SilentAt(0); at != c.want {
			t.Errorf("%s: broker 0 is fenced at %v, want %v", c.name, at, c.want)
		}
	}
}

func TestNewTermAddsLittleToALongSessionTimeout(t *testing.T) {
	for withoutController, want := range map[time.Duration]time.Duration{
		s:         118 * s,
		2 * s:     118 * s,
		5 * s:     115 * s,
		time.Hour: 100*s + Settle + FenceAfter,
	} {
		b := NewBook(100*s, withoutController, 7)
		b.SessionTimeout = 18 * s
		if at := b.SilentAt(0); at != want {
			t.Errorf("after %v without a controller, a broker is fenced at %v, want %v", withoutController, at, want)
		}
	}
}

func TestGrantRequiresAppliedIndex(t *testing.T) {
	b := NewBook(0, 0, 7)
	if b.MayGrant(1, 6) || !b.MayGrant(1, 7) {
		t.Fatal("a grant must require the term's first entry to be applied")
	}
	first, second := b.Hold(1), b.Hold(1)
	if b.MayGrant(1, 99) {
		t.Fatal("granted under a hold")
	}
	first(20)
	first(40) // a second release has no effect
	if b.MayGrant(1, 99) {
		t.Fatal("granted under the second hold")
	}
	second(0)
	if b.MayGrant(1, 19) || !b.MayGrant(1, 20) || !b.MayGrant(2, 7) {
		t.Fatal("after the holds, only the held broker must have applied the releasing index")
	}
}

func TestMayServe(t *testing.T) {
	held := Lease{}
	held.Answered(10 * s)
	others := []Member{{Broker: 2, Epoch: 5}, {Broker: 3, Epoch: 6}}
	now := 11 * s
	for name, c := range map[string]struct {
		lease  Lease
		others []Member
		do     func(*Leading)
		want   bool
	}{
		"lease":                            {lease: held, others: others, want: true},
		"sole ISR member":                  {want: true},
		"no follower fetches":              {others: others},
		"one of two followers fetches":     {others: others, do: func(l *Leading) { l.Fetched(others[0], now-s, true, now) }},
		"all followers fetch":              {others: others, do: fetchAll(others, now-s, now), want: true},
		"first fetches prove nothing":      {others: others, do: func(l *Leading) { l.Fetched(others[0], 0, false, now); l.Fetched(others[1], 0, false, now) }},
		"stamps too old":                   {others: others, do: fetchAll(others, now-Duration, now)},
		"stamps from the future":           {others: others, do: fetchAll(others, now+1, now)},
		"refused connections do not renew": {others: others, do: func(l *Leading) { fetchAll(others, now-Duration, now)(l); l.Gone(2); l.Gone(3) }},
		"restarted follower without stamp": {others: others, do: func(l *Leading) {
			fetchAll(others, now-s, now)(l)
			l.Fetched(Member{2, 9}, 0, false, now)
		}},
		"fetch with a stale broker epoch": {others: []Member{{2, 9}}, do: func(l *Leading) { l.Fetched(others[0], now-s, true, now) }},
		"predecessor's lease still valid": {lease: held, do: func(l *Leading) { l.waits[7] = now + 1 }},
		"predecessor's lease expired":     {lease: held, do: func(l *Leading) { l.waits[7] = now }, want: true},
		"predecessor known dead":          {lease: held, do: func(l *Leading) { l.waits[7] = now + s; l.Gone(7) }, want: true},
	} {
		l := NewLeading(&Following{}, TakeoverFrom{}, now)
		if c.do != nil {
			c.do(l)
		}
		until, may := l.MayServe(now, c.lease, c.others)
		if may != c.want {
			t.Errorf("%s: %v, want %v", name, may, c.want)
		}
		if may && until <= now {
			t.Errorf("%s: until %v at %v", name, until, now)
		}
	}
}

func fetchAll(ms []Member, stamp, now time.Duration) func(*Leading) {
	return func(l *Leading) {
		for _, m := range ms {
			l.Fetched(m, stamp, true, now)
		}
	}
}

func TestNewLeadingWaits(t *testing.T) {
	followed := &Following{}
	followed.Sent(1, 9*s)
	followed.Sent(3, 10*s)
	began := NewFollowing(11 * s)
	others := []id.BrokerID{1, 3}
	for name, c := range map[string]struct {
		past *Following
		from TakeoverFrom
		want time.Duration
	}{
		"no grace needed":                     {followed, TakeoverFrom{Others: others, Live: others}, 0},
		"counts from the last fetch response": {followed, TakeoverFrom{Grace: true, Others: others}, 10*s + TakeOver},
		"never fetched":                       {&began, TakeoverFrom{Grace: true, Others: others}, 11*s + TakeOver},
		"predecessor is live":                 {followed, TakeoverFrom{Grace: true, Live: []id.BrokerID{1}, Others: others}, 20*s + TakeOver},
		"the only replica":                    {&Following{}, TakeoverFrom{Grace: true}, 0},
		"predecessor is live, never fetched":  {&began, TakeoverFrom{Grace: true, Live: []id.BrokerID{3}, Others: others}, 20*s + TakeOver},
	} {
		l := NewLeading(c.past, c.from, 20*s)
		if got := l.ServesFrom(); got != c.want {
			t.Errorf("%s: serves from %v, want %v", name, got, c.want)
		}
		for _, b := range l.Waits() {
			l.Fetched(Member{b, 1}, 0, false, 20*s)
		}
		if l.ServesFrom() != 0 {
			t.Errorf("%s: still waits for brokers that now fetch from this leader", name)
		}
	}
}

func TestSessionTimeoutOnlyDelaysFencing(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{time.Second: FenceAfter, 9 * time.Second: 9 * time.Second} {
		b := NewBook(time.Hour, 0, 1)
		b.SessionTimeout = timeout
		b.Heard(1, 1, time.Hour)
		if got := b.SilentAt(1) - time.Hour; got != want {
			t.Errorf("session timeout %v: fenced after %v, want %v", timeout, got, want)
		}
	}
}
