package peer

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// fakeLeader connects a reporter directly to a collector.
type fakeLeader struct {
	mu            sync.Mutex
	col           *Collector
	down          bool
	hasQuorum     bool // whether the leader can confirm its leadership
	grants        bool // whether it grants leases
	responseDelay time.Duration
	received      []Report
	left          []id.BrokerID
	changed       chan struct{}
	leader        id.DirectoryID
}

func newFakeLeader(c clock.Clock) *fakeLeader {
	f := &fakeLeader{hasQuorum: true, grants: true, changed: make(chan struct{}), leader: "l"}
	f.col = NewCollector(CollectorConfig{Clock: c, ClockMs: func() int64 { return 777 }, Prove: func(context.Context, id.DirectoryID, id.Term) (id.Term, error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if !f.hasQuorum {
			return 0, errors.New("no quorum")
		}
		return 3, nil
	}})
	f.col.Begin(3, f)
	return f
}

func (f *fakeLeader) Call(ctx context.Context, _ Target, method string, p []byte) ([]byte, error) {
	f.mu.Lock()
	down, wait := f.down, f.responseDelay
	f.mu.Unlock()
	if down {
		return nil, ErrUnreachable
	}
	h := f.col.HandleReport
	if method == MethodGoodbye {
		h = f.col.HandleGoodbye
	}
	b, err := h(ctx, Peer{}, p)
	if wait == 0 { // a timer would let synctest.Wait return before the answer
		return b, err
	}
	select {
	case <-time.After(wait):
	case <-ctx.Done():
		return nil, ctxError(ctx, method)
	}
	return b, err
}

func (f *fakeLeader) Leader() (id.DirectoryID, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader, f.changed
}

func (f *fakeLeader) Heard(r *Report) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.received = append(f.received, *r)
	return r.Epoch == 9
}

func (f *fakeLeader) MayGrant(*Report) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.grants
}

func (f *fakeLeader) Goodbye(_ context.Context, b id.BrokerID, _ id.BrokerEpoch) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.left = append(f.left, b)
	return nil
}

func (f *fakeLeader) set(change func(*fakeLeader)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f)
}

func inBubble(t *testing.T, body func(t *testing.T, f *fakeLeader, r *Reporter, c synctest.Clock, cfg *ReporterConfig)) {
	synctest.Test(t, func(t *testing.T) {
		c := synctest.NewClock()
		f := newFakeLeader(c)
		cfg := &ReporterConfig{Caller: f, Clock: c, Self: func() (id.BrokerID, id.BrokerEpoch) { return 4, 9 }, Leader: f.Leader,
			Applied: func() id.Index { return 55 }}
		r := NewReporter(*cfg)
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() {
			defer close(done)
			r.Run(ctx)
		}()
		body(t, f, r, c, cfg)
		cancel()
		<-done
	})
}

func TestLeaseIsHeldWhileReportsAreAnswered(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fakeLeader, r *Reporter, c synctest.Clock, _ *ReporterConfig) {
		held := func() bool { _, ok := r.Lease().Held(c.Boot()); return ok }
		time.Sleep(10 * time.Second)
		if !held() {
			t.Fatal("the lease is not held")
		}
		if ms, ok := r.ClusterClockMs(); !ok || ms < 777 || ms > 777+250 {
			t.Fatal("cluster clock", ms, ok)
		}
		for name, injectFault := range map[string]func(*fakeLeader){
			"leader down": func(f *fakeLeader) { f.down = true },
			"no quorum":   func(f *fakeLeader) { f.hasQuorum = false },
			"not granted": func(f *fakeLeader) { f.grants = false },
		} {
			synctest.Wait() // no report is under way
			last, _ := r.LastAcked()
			f.set(injectFault)
			time.Sleep(last + lease.Duration - c.Boot())
			synctest.Wait()
			if held() {
				t.Errorf("%s: lease still held %v after the last acknowledged report was sent", name, lease.Duration)
			}
			f.set(func(f *fakeLeader) { f.down, f.hasQuorum, f.grants = false, true, true })
			time.Sleep(2 * lease.ReportEvery)
			if !held() {
				t.Errorf("%s: lease not regained after the fault ended", name)
			}
		}
	})
}

func TestLateAnswersCountFromSending(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fakeLeader, r *Reporter, c synctest.Clock, _ *ReporterConfig) {
		f.set(func(f *fakeLeader) { f.responseDelay = time.Second })
		time.Sleep(10 * time.Second)
		last, _ := r.LastAcked()
		if age := c.Boot() - last; age < time.Second || age > time.Second+2*lease.ReportEvery {
			t.Fatalf("the lease counts from %v ago", age)
		}
	})
}

func TestNewLeaderGetsAReportImmediately(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fakeLeader, r *Reporter, c synctest.Clock, _ *ReporterConfig) {
		time.Sleep(time.Second + lease.ReportEvery/2)
		var before int
		f.set(func(f *fakeLeader) {
			before = len(f.received)
			close(f.changed)
			f.changed, f.leader = make(chan struct{}), "m"
		})
		synctest.Wait()
		f.set(func(f *fakeLeader) {
			if len(f.received) != before+1 {
				t.Error("no report at the change of leader")
			}
			if h := f.received[0]; h.Broker != 4 || h.Epoch != 9 || h.Applied != 55 {
				t.Errorf("%+v", h)
			}
		})
	})
}

func TestLeaveEndsTheLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fakeLeader, r *Reporter, c synctest.Clock, _ *ReporterConfig) {
		time.Sleep(time.Second)
		f.set(func(f *fakeLeader) { f.down = true })
		go func() {
			time.Sleep(3 * time.Second)
			f.set(func(f *fakeLeader) { f.down = false })
		}()
		if err := r.Leave(context.Background()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // reports continue, but no longer renew the lease
		if _, held := r.Lease().Held(c.Boot()); held || len(f.left) != 1 || f.left[0] != 4 {
			t.Fatal(held, f.left)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		f.set(func(f *fakeLeader) { f.down = true })
		if err := r.Leave(ctx); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, ErrUnreachable) {
			t.Fatal(err)
		}
	})
}

func TestSessionTouchesNeedConfirmedLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := synctest.NewClock()
		f := newFakeLeader(c)
		answered := 0
		r := NewReporter(ReporterConfig{Caller: f, Clock: c, Self: func() (id.BrokerID, id.BrokerEpoch) { return 4, 9 }, Leader: f.Leader,
			Applied: func() id.Index { return 1 },
			Sessions: func() ([]id.SessionID, map[id.SessionID]time.Duration, func()) {
				return []id.SessionID{7, 8}, map[id.SessionID]time.Duration{9: time.Second}, func() { answered++ }
			}})
		if err := r.report(t.Context(), "l", 4, 9); err != nil || answered != 1 || !reflect.DeepEqual(f.received[0].Sessions, []id.SessionID{7, 8}) ||
			f.received[0].Earlier[9] != time.Second {
			t.Fatal(err, answered, f.received)
		}
		f.hasQuorum = false
		if err := r.report(t.Context(), "l", 4, 9); CodeOf(err) != CodeNotLeader || answered != 1 {
			t.Fatal(err, answered)
		}
		f.hasQuorum = true
		if err := r.report(t.Context(), "l", 4, 8); CodeOf(err) != CodeRefusedReport || answered != 1 {
			t.Fatal(err, answered)
		}
		f.col.End(3)
		if err := r.report(t.Context(), "l", 4, 9); CodeOf(err) != CodeNotLeader {
			t.Fatal(err)
		}
	})
}

// These are the bytes that releases 0.9.0 and 0.10.0 send and expect.
func TestReportWireFormat(t *testing.T) {
	report := &Report{Broker: 1, Epoch: 2, Applied: 3, Voted: 4, Sessions: []id.SessionID{5},
		Earlier: map[id.SessionID]time.Duration{6: 7 * time.Millisecond}}
	const wantReport = "02" + "00000001" + "0000000000000002" + "0000000000000003" + "0000000000000004" +
		"00000001" + "0000000000000005" + "0000000000000000" + "00000000" + "00000000" +
		"00000001" + "0000000000000006" + "00000007"
	encoded := report.encode()
	if got := fmt.Sprintf("%x", encoded); got != wantReport {
		t.Errorf("the report is %s, want %s", got, wantReport)
	}
	if got, err := decodeReport(encoded); err != nil || !reflect.DeepEqual(got, report) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	const firstUnused = 41
	encoded[firstUnused] = 1
	if got, err := decodeReport(encoded); err == nil {
		t.Errorf("a report with data in an unused field was decoded as %+v", got)
	}

	reply := ReportReply{Term: 1, ClockMs: 2, Granted: true}
	const wantReply = "02" + "0000000000000001" + "0000000000000002" + "01" + "0000000000000000"
	if got := fmt.Sprintf("%x", reply.encode()); got != wantReply {
		t.Errorf("the reply is %s, want %s", got, wantReply)
	}
	if got, err := decodeReportReply(reply.encode()); err != nil || got != reply {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

func FuzzDecodeReport(f *testing.F) {
	f.Add((&Report{Broker: 1, Epoch: 2, Applied: 3, Voted: 7, Sessions: []id.SessionID{4}}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodeReport(b)
		if err != nil {
			return
		}
		again, err := decodeReport(r.encode())
		if err != nil || !reflect.DeepEqual(r, again) {
			t.Fatalf("%+v\n%+v\n%v", r, again, err)
		}
	})
}

// The leadership check receives a report's vote and its sender's directory ID.
func TestReportCarriesVote(t *testing.T) {
	var voter id.DirectoryID
	var voted id.Term
	col := NewCollector(CollectorConfig{Clock: synctest.NewClock(), ClockMs: func() int64 { return 1 },
		Prove: func(_ context.Context, v id.DirectoryID, t id.Term) (id.Term, error) {
			voter, voted = v, t
			return 9, nil
		}})
	col.Begin(9, grantAll{})
	raw, err := col.HandleReport(context.Background(), Peer{Directory: "d"}, (&Report{Broker: 1, Epoch: 2, Voted: 9}).encode())
	if err != nil || voter != "d" || voted != 9 {
		t.Fatalf("asked for the vote of %q in term %d: %v", voter, voted, err)
	}
	if r, err := decodeReportReply(raw); err != nil || !r.Granted {
		t.Fatalf("%+v %v", r, err)
	}
}

type grantAll struct{}

func (grantAll) Heard(*Report) bool                                         { return true }
func (grantAll) MayGrant(*Report) bool                                      { return true }
func (grantAll) Goodbye(context.Context, id.BrokerID, id.BrokerEpoch) error { return nil }

// runReporter runs a new reporter in a synctest bubble.
func runReporter(f *fakeLeader, cfg ReporterConfig, steps ...func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	r := NewReporter(cfg)
	go func() {
		defer close(done)
		_ = r.Run(ctx)
	}()
	for _, step := range steps {
		step()
	}
	cancel()
	<-done
}

// A voter stops confirming an unresponsive leader, because the next leader's lease wait starts at
// the last confirmation.
func TestVotesOnlyAfterAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := synctest.NewClock()
		f := newFakeLeader(c)
		var votes atomic.Int64
		cfg := ReporterConfig{Caller: f, Clock: c, Self: func() (id.BrokerID, id.BrokerEpoch) { return 4, 9 }, Leader: f.Leader,
			Applied: func() id.Index { return 55 }, Vote: func() id.Term {
				votes.Add(1)
				return 3
			}}
		runReporter(f, cfg, func() {
			time.Sleep(5*lease.ReportEvery + lease.ReportEvery/2)
			f.mu.Lock()
			defer f.mu.Unlock()
			if votes.Load() < 4 || f.received[0].Voted != 0 || f.received[len(f.received)-1].Voted != 3 {
				t.Errorf("%d votes in %d answered reports, first %d, last %d", votes.Load(), len(f.received), f.received[0].Voted, f.received[len(f.received)-1].Voted)
			}
		}, func() {
			f.set(func(f *fakeLeader) { f.responseDelay = time.Hour }) // frozen
			votes.Store(0)
			time.Sleep(20 * lease.ReportEvery)
			if votes.Load() > 1 {
				t.Errorf("%d votes for a leader that does not answer", votes.Load())
			}
		}, func() {
			f.set(func(f *fakeLeader) { f.responseDelay = 0 })
			votes.Store(0)
			time.Sleep(10 * lease.ReportEvery)
			if votes.Load() < 5 {
				t.Errorf("%d votes in ten reports after the leader is back", votes.Load())
			}
		})
	})
}

// The leader reports to itself less often, since each report costs a quorum round. After a failure
// it uses the normal interval.
func TestReportsToItselfAreRarer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := synctest.NewClock()
		f := newFakeLeader(c)
		cfg := ReporterConfig{Caller: f, Clock: c, Directory: "l", Self: func() (id.BrokerID, id.BrokerEpoch) { return 4, 9 }, Leader: f.Leader,
			Applied: func() id.Index { return 55 }}
		count := func(d time.Duration) int {
			f.set(func(f *fakeLeader) { f.received = nil })
			time.Sleep(d)
			f.mu.Lock()
			defer f.mu.Unlock()
			return len(f.received)
		}
		runReporter(f, cfg, func() {
			if n := count(30 * lease.ReportEvery); n < 9 || n > 12 {
				t.Errorf("%d reports to itself in 30 intervals, want about 10", n)
			}
		}, func() {
			f.set(func(f *fakeLeader) { f.hasQuorum = false })
			if n := count(30 * lease.ReportEvery); n < 25 {
				t.Errorf("%d reports to itself in 30 intervals without a quorum, want about 30", n)
			}
		})
	})
}
