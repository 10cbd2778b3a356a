package inflight

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

var testLimits = Limits{Locks: 10, Deliveries: 3, Lock: 10 * time.Second}

// String formats the start offset, and then each run as "first-last <status><deliveries><member>".
func (r *Records) String() string {
	out := []string{fmt.Sprintf("from %d:", r.start)}
	for _, x := range r.runs {
		out = append(out, fmt.Sprintf("%d-%d %s%d%s", x.first, x.last, []string{"available", "acquired", "done"}[x.status], x.deliveries, x.member))
	}
	return strings.Join(out, " ")
}

func ackRange(verdict Verdict, first, last id.Offset) []Acknowledgement {
	return []Acknowledgement{{first, last, []Verdict{verdict}}}
}

// batches of 5 records each, from offset 0.
func batches(n int) (out []Batch) {
	for i := range n {
		out = append(out, Batch{First: id.Offset(5 * i), Last: id.Offset(5*i + 4)})
	}
	return out
}

func TestRecords(t *testing.T) {
	all := Want{Records: 100, Batch: 100}
	for _, c := range []struct {
		name       string
		do         func(r *Records) any
		wantResult string
		wantState  string
	}{
		{"a member gets whole batches", func(r *Records) any {
			return r.Acquire("a", 0, batches(3), Want{Records: 6, Batch: 100}, testLimits, 0)
		}, "[{0 9 1}]", "from 0: 0-9 acquired1a"},
		{"ranges are split at the batch size", func(r *Records) any { return r.Acquire("a", 0, batches(2), Want{Records: 10, Batch: 5}, testLimits, 0) }, "[{0 4 1} {5 9 1}]", "from 0: 0-9 acquired1a"},
		{"strict record limit", func(r *Records) any {
			return r.Acquire("a", 0, batches(3), Want{Records: 6, Exactly: true, Batch: 100}, testLimits, 0)
		}, "[{0 5 1}]", "from 0: 0-5 acquired1a"},
		{"the last batch may exceed the lock limit", func(r *Records) any {
			l := testLimits
			l.Locks = 7
			got := r.Acquire("a", 0, batches(3), all, l, 0)
			_, ok := r.Next(l)
			return fmt.Sprint(got, ok)
		}, "[{0 9 1}] false", "from 0: 0-9 acquired1a"},
		{"markers and gaps are skipped", func(r *Records) any {
			return r.Acquire("a", 0, []Batch{{2, 3, false}, {4, 4, true}, {7, 8, false}, {9, 9, true}}, all, testLimits, 0)
		}, "[{2 3 1} {7 8 1}]", "from 2: 2-3 acquired1a 4-6 done0 7-8 acquired1a 9-9 done0"},
		{"accepted in the middle", func(r *Records) any {
			r.Acquire("a", 0, batches(1), all, testLimits, 0)
			_, err := r.Acknowledge("a", ackRange(Accept, 1, 2), testLimits, 0)
			return err
		}, "<nil>", "from 0: 0-0 acquired1a 1-2 done0 3-4 acquired1a"},
		{"one acknowledge type per record", func(r *Records) any {
			r.Acquire("a", 0, batches(1), all, testLimits, 0)
			given, err := r.Acknowledge("a", []Acknowledgement{{0, 4, []Verdict{Accept, Release, Reject, Gap, Renew}}}, testLimits, time.Second)
			return fmt.Sprint(given, err, r.Deadline())
		}, "true <nil> 11s", "from 1: 1-1 available1 2-3 done0 4-4 acquired1a"},
		{"acknowledging another member's records", func(r *Records) any {
			r.Acquire("a", 0, batches(1), all, testLimits, 0)
			_, err := r.Acknowledge("b", ackRange(Accept, 0, 4), testLimits, 0)
			return errors.Is(err, ErrNotAcquired)
		}, "true", "from 0: 0-4 acquired1a"},
		{"all or nothing", func(r *Records) any {
			r.Acquire("a", 0, batches(1), all, testLimits, 0)
			_, err := r.Acknowledge("a", append(ackRange(Accept, 0, 1), ackRange(Accept, 3, 5)...), testLimits, 0)
			return errors.Is(err, ErrNeverGiven)
		}, "true", "from 0: 0-4 acquired1a"},
		{"accepted twice", func(r *Records) any {
			r.Acquire("a", 0, batches(1), all, testLimits, 0)
			_, first := r.Acknowledge("a", ackRange(Accept, 2, 2), testLimits, 0)
			_, again := r.Acknowledge("a", ackRange(Accept, 2, 2), testLimits, 0)
			return fmt.Sprint(first, errors.Is(again, ErrNotAcquired))
		}, "<nil> true", "from 0: 0-1 acquired1a 2-2 done0 3-4 acquired1a"},
		{"acknowledging after lock expiry", func(r *Records) any {
			r.Acquire("a", 0, batches(1), all, testLimits, 0)
			_, err := r.Acknowledge("a", ackRange(Accept, 0, 0), testLimits, testLimits.Lock)
			return fmt.Sprint(errors.Is(err, ErrNotAcquired), r.Expire(testLimits, testLimits.Lock))
		}, "true true", "from 0: 0-4 available1"},
		{"redelivery up to the limit, with the last attempt alone", func(r *Records) any {
			var got []any
			for i := range 4 {
				at := time.Duration(i) * testLimits.Lock
				r.Expire(testLimits, at)
				from, _ := r.Next(testLimits)
				got = append(got, r.Acquire("a", from, batches(1), all, testLimits, at))
			}
			return got
		}, "[[{0 4 1}] [{0 4 2}] [{0 0 3}] [{1 1 3}]]", "from 1: 1-1 acquired3a 2-4 available2"},
		{"a last attempt at the end of a batch is delivered without the next batch", func(r *Records) any {
			log := []Batch{{First: 0, Last: 0}, {First: 1, Last: 4}}
			for range testLimits.Deliveries - 1 {
				r.Acquire("a", 0, log[:1], all, testLimits, 0)
				r.Release("a", testLimits)
			}
			return r.Acquire("a", 0, log, all, testLimits, 0)
		}, "[{0 0 3}]", "from 0: 0-0 acquired3a"},
		{"a member's session ends", func(r *Records) any {
			r.Acquire("a", 0, batches(1), all, testLimits, 0)
			return r.Release("a", testLimits)
		}, "true", "from 0: 0-4 available1"},
		{"the log start advances", func(r *Records) any {
			r.Acquire("a", 0, batches(2), all, testLimits, 0)
			r.LogStarts(7)
			_, err := r.Acknowledge("a", ackRange(Accept, 5, 8), testLimits, 0)
			return err
		}, "<nil>", "from 9: 9-9 acquired1a"},
		{"the log start passes all delivered records", func(r *Records) any { r.LogStarts(7); return r.End() }, "7", "from 7:"},
		{"the log is truncated", func(r *Records) any {
			r.Acquire("a", 0, batches(2), all, testLimits, 0)
			r.LogEnds(3)
			return r.End()
		}, "3", "from 0: 0-2 acquired1a"},
		{"a new leader redelivers acquired records", func(r *Records) any {
			r.Acquire("a", 0, batches(2), all, testLimits, 0)
			_, err := r.Acknowledge("a", append(ackRange(Accept, 2, 3), ackRange(Release, 4, 4)...), testLimits, 0)
			next, load := Load(r.Save())
			return fmt.Sprint(err, load, next, next.inFlight())
		}, "<nil> <nil> from 0: 0-1 available0 2-3 done0 4-4 available1 3", "from 0: 0-1 acquired1a 2-3 done0 4-4 available1 5-9 acquired1a"},
	} {
		r := New(0)
		if got := fmt.Sprint(c.do(r)); got != c.wantResult {
			t.Errorf("%s: got %s, want %s", c.name, got, c.wantResult)
		}
		if got := r.String(); got != c.wantState {
			t.Errorf("%s: state %s, want %s", c.name, got, c.wantState)
		}
	}
}

func TestLoadRejectsCorruptState(t *testing.T) {
	for _, b := range [][]byte{{0x80}, {1}, {0, 1}, {5, 0x80}, {0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 1}} {
		if r, err := Load(Saved{Start: 3, Records: b}); err == nil {
			t.Errorf("%x is loaded as %v", b, r)
		}
	}
}

// modelRecord is the expected state of one record.
type modelRecord struct {
	member     string
	until      time.Duration
	deliveries int
	done       bool
}

func (x *modelRecord) release(l Limits) {
	x.member = ""
	x.done = x.deliveries >= l.Deliveries
}

// lost finds a record that Records considers done although the model can still deliver it.
func (v *simulation) lost() (id.Offset, bool) {
	for at, x := range v.all {
		if !x.done && at < v.r.Start() {
			return at, true
		}
		for _, run := range v.r.runs {
			if !x.done && run.status == done && run.first <= at && at <= run.last {
				return at, true
			}
		}
	}
	return 0, false
}

// simulation applies random operations to Records and to a per-record model.
type simulation struct {
	*rapid.T
	l     Limits
	now   time.Duration
	r     *Records
	log   []Batch
	end   id.Offset
	all   map[id.Offset]*modelRecord // deliverable records
	saved Saved
	done  map[id.Offset]bool // when it was saved
}

func (v *simulation) produce() {
	for range rapid.IntRange(1, 4).Draw(v.T, "batches") {
		v.end += id.Offset(rapid.SampledFrom([]int{0, 0, 0, 1, 7}).Draw(v.T, "hole"))
		b := Batch{First: v.end, Last: v.end + id.Offset(rapid.IntRange(0, 9).Draw(v.T, "size")), Hidden: rapid.IntRange(0, 4).Draw(v.T, "hidden") == 0}
		v.log, v.end = append(v.log, b), b.Last+1
		for at := b.First; at <= b.Last && !b.Hidden; at++ {
			v.all[at] = &modelRecord{}
		}
	}
}

func (v *simulation) fetch(member string, w Want) int {
	from, ok := v.r.Next(v.l)
	if !ok || from >= v.end {
		return 0
	}
	var found []Batch
	for _, b := range v.log {
		if b.Last >= from && len(found) < 5 {
			found = append(found, b)
		}
	}
	n, lastAttempt := 0, false
	for _, g := range v.r.Acquire(member, from, found, w, v.l, v.now) {
		for at := g.First; at <= g.Last; at++ {
			x := v.all[at]
			if x == nil || x.done || x.member != "" {
				v.Fatalf("%s acquired offset %d, whose model state is %+v", member, at, x)
			}
			x.member, x.until = member, v.now+v.l.Lock
			x.deliveries++
			if x.deliveries != g.Deliveries || x.deliveries > v.l.Deliveries {
				v.Fatalf("offset %d was delivered %d times, but its delivery count is %d", at, x.deliveries, g.Deliveries)
			}
			n++
			lastAttempt = lastAttempt || x.deliveries == v.l.Deliveries
		}
	}
	if lastAttempt && n > 1 {
		v.Fatalf("a last attempt was delivered with %d other records", n-1)
	}
	if w.Exactly && n > w.Records {
		v.Fatalf("acquired %d records with a strict limit of %d", n, w.Records)
	}
	return n
}

func (v *simulation) acknowledge(member string, a Acknowledgement) {
	has := a.Last < v.r.End()
	for at := max(a.First, v.r.Start()); at <= a.Last; at++ {
		if x := v.all[at]; x == nil || x.done || x.member != member || x.until <= v.now {
			has = false
		}
	}
	if _, err := v.r.Acknowledge(member, []Acknowledgement{a}, v.l, v.now); (err == nil) != has {
		v.Fatalf("%s acknowledged %v: error %v, holds the records: %v\n%v", member, a, err, has, v.r)
	}
	for at := a.First; at <= a.Last && has; at++ {
		if at < v.r.Start() && (v.all[at] == nil || v.all[at].done) {
			continue
		}
		verdict := a.Verdicts[0]
		if len(a.Verdicts) > 1 {
			verdict = a.Verdicts[at-a.First]
		}
		switch x := v.all[at]; verdict {
		case Release:
			x.release(v.l)
		case Renew:
			x.until = v.now + v.l.Lock
		default:
			x.member, x.done = "", true
		}
	}
}

func (v *simulation) expire() {
	v.now += time.Duration(rapid.IntRange(0, 6).Draw(v.T, "seconds")) * time.Second
	v.r.Expire(v.l, v.now)
	for _, x := range v.all {
		if x.member != "" && x.until <= v.now {
			x.release(v.l)
		}
	}
}

func (v *simulation) save() {
	v.saved, v.done = v.r.Save(), map[id.Offset]bool{}
	for at, x := range v.all {
		v.done[at] = x.done
	}
}

// failover reloads the saved state, as a new leader does. Current acquisitions are forgotten.
func (v *simulation) failover() {
	v.save()
	r, err := Load(v.saved)
	if err != nil {
		v.Fatal(err)
	}
	v.r = r
	for _, x := range v.all {
		if x.member != "" {
			x.member = ""
			x.deliveries--
		}
	}
}

func (v *simulation) release(member string) {
	v.r.Release(member, v.l)
	for _, x := range v.all {
		if x.member == member {
			x.release(v.l)
		}
	}
}

// Under random member actions and failovers, no record is lost, acquired by two members, or
// delivered once done or beyond the limit. Eventually all records are done.
func TestHistories(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		v := &simulation{T: rt, l: Limits{Locks: rapid.IntRange(1, 40).Draw(rt, "locks"), Deliveries: rapid.IntRange(2, 5).Draw(rt, "deliveries"), Lock: 10 * time.Second}, r: New(0), all: map[id.Offset]*modelRecord{}}
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			member := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "member")
			switch rapid.IntRange(0, 9).Draw(rt, "step") {
			case 0, 1:
				v.produce()
			case 2, 3, 4:
				v.fetch(member, Want{Records: rapid.IntRange(1, 20).Draw(rt, "records"), Exactly: rapid.Bool().Draw(rt, "exactly"), Batch: rapid.IntRange(1, 20).Draw(rt, "batch")})
			case 5, 6, 7:
				first := v.r.Start() + id.Offset(rapid.IntRange(-2, 20).Draw(rt, "first"))
				a := Acknowledgement{First: max(first, 0)}
				a.Last = a.First + id.Offset(rapid.IntRange(0, 10).Draw(rt, "more"))
				verdict := func() Verdict { return Verdict(rapid.IntRange(0, 4).Draw(rt, "verdict")) }
				a.Verdicts = []Verdict{verdict()}
				if rapid.Bool().Draw(rt, "each") {
					for range a.Last - a.First {
						a.Verdicts = append(a.Verdicts, verdict())
					}
				}
				v.acknowledge(member, a)
			case 8:
				v.expire()
			case 9:
				if rapid.Bool().Draw(rt, "lost") {
					v.failover()
				} else {
					v.release(member)
				}
			}
			if at, ok := v.lost(); ok {
				rt.Fatalf("%d is lost: %v", at, v.r)
			}
		}
		v.now += v.l.Lock
		v.expire()
		for range 10_000 {
			if v.r.Start() >= v.end {
				return
			}
			v.fetch("last", Want{Records: 100, Batch: 100})
			for at, x := range v.all {
				if x.member == "last" {
					v.acknowledge("last", Acknowledgement{at, at, []Verdict{Accept}})
				}
			}
		}
		rt.Fatalf("the group did not reach end offset %d: %v", v.end, v.r)
	})
}
