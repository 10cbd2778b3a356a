package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// fixture runs a Controller on in-memory metadata, with brokers that send heartbeats while up.
type fixture struct {
	t  *testing.T
	mu sync.Mutex
	st *state.State
	v  *state.View
	n  uint64

	term           id.Term // of the Raft leader
	c              *Controller
	deaths         *Deaths
	col            *peer.Collector
	up             map[id.DirectoryID]bool
	failProposals  bool // proposals fail with an unknown outcome
	voters         []id.DirectoryID
	inboundBlocked bool // only broker 1's heartbeats arrive, although probes reach all brokers
	deafCalls      int  // times that the controller found itself unreachable
	cancel         context.CancelFunc
	wg             sync.WaitGroup
}

func newFixture(t *testing.T, brokers int) *fixture {
	clk := synctest.NewClock()
	r := &fixture{t: t, st: state.New(), term: 1, up: map[id.DirectoryID]bool{}, voters: []id.DirectoryID{"d1"}}
	prove := func(context.Context) (id.Term, time.Duration, error) { return r.term, time.Hour, nil }
	r.col = peer.NewCollector(peer.CollectorConfig{Clock: clk, ClockMs: func() int64 { return 0 }, Prove: func(ctx context.Context, _ id.DirectoryID, _ id.Term) (id.Term, error) {
		term, _, err := prove(ctx)
		return term, err
	}})
	r.c = NewController(ControllerConfig{Clock: clk, Proposer: r, Views: r, Prove: prove, Collector: r.col,
		Voters: func() []id.DirectoryID { r.mu.Lock(); defer r.mu.Unlock(); return r.voters },
		Deaf:   func() { r.mu.Lock(); defer r.mu.Unlock(); r.deafCalls++ }, Suspect: func(b id.BrokerID) { r.deaths.Suspect(b) }})
	r.deaths = NewDeaths(DeathsConfig{Views: r, Clock: clk, Dead: func(b id.BrokerID, epoch id.BrokerEpoch, _ time.Duration) { r.c.Dead(b, epoch) }, Probe: func(_ context.Context, d id.DirectoryID) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.up[d] {
			return nil
		}
		return fmt.Errorf("dial: %w", peer.ErrRefused)
	}})
	r.apply(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	for b := 1; b <= brokers; b++ {
		r.register(id.BrokerID(b))
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	r.wg.Go(func() { r.deaths.Run(ctx) })
	r.wg.Go(func() { r.c.Run(ctx, 1) })
	r.wg.Go(func() { r.report(ctx) })
	return r
}

func (r *fixture) stop() {
	r.cancel()
	r.wg.Wait()
}

func (r *fixture) View() *state.View {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.v
}

func (r *fixture) apply(c *statepb.Command) *statepb.Result {
	c.Version, c.Level = state.CommandVersion, 1
	data, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{c}})
	if err != nil {
		r.t.Error(err)
	}
	r.mu.Lock()
	r.n++
	a := r.st.Apply(id.Index(r.n), r.term, data)
	r.mu.Unlock()
	r.c.Applied(a.View, a.Changes) // subscribers first, as raftmeta does
	r.mu.Lock()
	r.v = a.View
	r.mu.Unlock()
	return a.Settled[0].Result
}

func (r *fixture) register(b id.BrokerID) {
	d := fmt.Sprint("d", b)
	r.mu.Lock()
	r.up[id.DirectoryID(d)] = true
	r.mu.Unlock()
	res := r.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: d, Nonce: fmt.Sprint(time.Now()), WantedId: int32(b), MinLevel: 1, MaxLevel: state.MinServedLevel}}})
	if res.Code != statepb.Code_OK {
		r.t.Error(res)
	}
}

func (r *fixture) ProposeAllInTerm(_ id.Term, cs []*statepb.Command, done func(from, to int, rs []state.Settled, err error)) {
	r.mu.Lock()
	refused := r.failProposals
	r.mu.Unlock()
	if refused {
		done(0, len(cs), nil, errors.New("unknown"))
		return
	}
	for i, c := range cs {
		done(i, i+1, []state.Settled{{Result: r.apply(c)}}, nil)
	}
}

// report sends the heartbeats of all brokers that are up.
func (r *fixture) report(ctx context.Context) {
	tick := time.NewTicker(lease.ReportEvery)
	defer tick.Stop()
	for {
		r.View().Brokers(func(b *state.Broker) bool {
			r.mu.Lock()
			up := r.up[b.Directory] && (b.ID == 1 || !r.inboundBlocked)
			r.mu.Unlock()
			if t := r.c.terms.Term(); up && t != nil {
				reportReceiver{t}.Heard(&peer.Report{Broker: b.ID, Epoch: b.Epoch, Applied: r.View().Index()})
			}
			return true
		})
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (r *fixture) liveness(b id.BrokerID) state.Liveness {
	row, ok := r.View().Broker(b)
	if !ok {
		r.t.Fatal("no broker", b)
	}
	return row.Liveness
}

func (r *fixture) set(d id.DirectoryID, up bool) {
	r.mu.Lock()
	r.up[d] = up
	r.mu.Unlock()
}

func TestDeadBrokerIsFencedByProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, 3)
		defer r.stop()
		time.Sleep(5 * time.Second)
		for b := range id.BrokerID(3) {
			if r.liveness(b+1) != state.Live {
				t.Fatal("a healthy broker was fenced", b+1)
			}
		}
		r.set("d2", false)
		r.deaths.PeerLost(peer.Peer{Member: true, Broker: 2})
		synctest.Wait()
		if r.liveness(2) != state.Fenced {
			t.Fatal("not fenced at once on a lost connection")
		}
		r.set("d3", false) // no connection closes, so missed heartbeats must trigger the probe
		time.Sleep(time.Second)
		if r.liveness(3) != state.Fenced || r.liveness(1) != state.Live {
			t.Fatal("not fenced by a probe")
		}
		r.register(2)
		time.Sleep(5 * time.Second)
		if r.liveness(2) != state.Live {
			t.Fatal("the restarted broker was fenced")
		}
	})
}

// The refused connection that triggered an election also fences that broker in the new term, unless
// it is older than deathProofTTL.
func TestDeathDetectedBeforeTheTerm(t *testing.T) {
	for age, want := range map[time.Duration]state.Liveness{deathProofTTL / 10: state.Fenced, 2 * deathProofTTL: state.Live} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(t, 3)
			r.stop()
			row, _ := r.View().Broker(2)
			r.c.Dead(row.ID, row.Epoch)
			time.Sleep(age)
			go r.c.Run(t.Context(), 1)
			synctest.Wait()
			if got := r.liveness(2); got != want {
				t.Errorf("after %v: %v, want %v", age, got, want)
			}
		})
	}
}

// A leader with only outbound connectivity must not fence the other brokers: it would become the
// only member of every ISR, and all partitions would be unavailable.
func TestLeaderNoticesThatNobodyReachesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, 3)
		defer r.stop()
		set := func(blockInbound bool) (deaf int) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.voters, r.inboundBlocked = []id.DirectoryID{"d1", "d2", "d3"}, blockInbound
			deaf, r.deafCalls = r.deafCalls, 0
			return deaf
		}
		time.Sleep(time.Second) // until all have reported
		set(false)
		time.Sleep(5 * time.Second)
		if n := set(true); n != 0 {
			t.Errorf("the leader reported itself unreachable %d times on a healthy network", n)
		}
		time.Sleep(10 * time.Second)
		if set(false) == 0 || r.liveness(2) != state.Live || r.liveness(3) != state.Live {
			t.Errorf("the leader did not report itself unreachable, or fenced brokers: %v, %v", r.liveness(2), r.liveness(3))
		}
	})
}

func TestUnknownOutcomesAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, 2)
		defer r.stop()
		time.Sleep(time.Second)
		r.mu.Lock()
		r.failProposals = true
		r.mu.Unlock()
		r.set("d2", false)
		time.Sleep(5 * time.Second)
		if r.liveness(2) != state.Live {
			t.Fatal("fenced although all proposals failed")
		}
		r.mu.Lock()
		r.failProposals = false
		r.mu.Unlock()
		time.Sleep(time.Second)
		if r.liveness(2) != state.Fenced {
			t.Fatal("the fencing was not retried")
		}
	})
}

func TestGoodbyeReturnsWhenCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, 2)
		time.Sleep(time.Second)
		row, _ := r.View().Broker(2)
		payload := func(epoch id.BrokerEpoch) []byte {
			return []byte{0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, byte(epoch)}
		}
		_, err := r.col.HandleGoodbye(t.Context(), peer.Peer{}, payload(row.Epoch))
		synctest.Wait() // it returns from within the subscriber; the view is readable after that
		if err != nil || r.liveness(2) != state.Left {
			t.Fatal(err, r.liveness(2))
		}
		if _, err := r.col.HandleGoodbye(t.Context(), peer.Peer{}, payload(row.Epoch)); err != nil {
			t.Fatal("a repeated goodbye:", err)
		}
		r.mu.Lock()
		r.failProposals = true
		r.mu.Unlock()
		row, _ = r.View().Broker(1)
		result := make(chan error, 1)
		go func() {
			_, err := r.col.HandleGoodbye(context.Background(), peer.Peer{}, []byte{0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, byte(row.Epoch)})
			result <- err
		}()
		time.Sleep(time.Second)
		r.stop()
		if err := <-result; peer.CodeOf(err) != peer.CodeNotLeader {
			t.Fatal("goodbye at the end of a term:", err)
		}
		if err := r.c.Move(id.TopicPartition{}, 1); !errors.Is(err, ErrNotLeader) {
			t.Fatal(err)
		}
	})
}

// A late heartbeat from a broker that registered with the next leader must not force it to register
// again.
func TestEndedTermAcceptsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, 1)
		time.Sleep(time.Second)
		l, report := reportReceiver{r.c.terms.Term()}, &peer.Report{Broker: 2, Epoch: 1000}
		if l.Heard(report) {
			t.Error("an unregistered broker counts as live")
		}
		r.stop()
		if !l.Heard(report) || l.MayGrant(report) {
			t.Error("an ended term rejected a heartbeat or granted a lease")
		}
	})
}

// An entry that was given to Applied before the term began, but is not yet in View, is not missed.
func TestNoEntryFallsBetweenViewAndTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, 1)
		r.stop()
		before := r.View()
		r.register(2)
		r.mu.Lock()
		r.v = before // the new view is not published yet
		r.mu.Unlock()
		ctx, cancel := context.WithCancel(context.Background())
		r.wg.Go(func() { r.c.Run(ctx, 1) })
		synctest.Wait()
		var quiet []id.BrokerID
		r.c.terms.Term().Do(func(s *service, now time.Duration) { quiet = s.controller.Quiet(now + time.Hour) })
		if !slices.Contains(quiet, 2) {
			t.Error("the controller does not track the heartbeats of broker 2")
		}
		cancel()
		r.wg.Wait()
	})
}

func TestProbingStopsAtFirstResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, 1)
		defer r.stop()
		probes, dead := 0, 0
		d := NewDeaths(DeathsConfig{Views: r, Clock: synctest.NewClock(), Dead: func(id.BrokerID, id.BrokerEpoch, time.Duration) { dead++ }, Probe: func(context.Context, id.DirectoryID) error {
			if probes++; probes == 3 {
				return nil
			}
			return peer.ErrUnreachable
		}, Waits: func() []id.BrokerID { return []id.BrokerID{1, 77} }})
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() {
			defer close(done)
			d.Run(ctx)
		}()
		time.Sleep(waitsEvery + 150*time.Millisecond)
		cancel()
		<-done
		if probes != 3 || dead != 0 {
			t.Fatal(probes, dead)
		}
	})
}

type fixedClock time.Duration

func (fixedClock) Now() time.Time        { return time.Time{} }
func (c fixedClock) Boot() time.Duration { return time.Duration(c) }

// The controller wakes at the next heartbeat tick, or earlier for a deadline. A timer that fires just
// before a tick does not cause a second wakeup.
func TestWakeupsAlignWithHeartbeats(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ boot, next, want time.Duration }{
		{1000 * ms, 200 * ms, 200 * ms},
		{1086 * ms, 200 * ms, 114 * ms},
		{1086 * ms, 30 * ms, 30 * ms},
		{1199 * ms, 200 * ms, 200 * ms},
		{1000 * ms, 0, ms},
	} {
		tm := &service{cfg: &ControllerConfig{Clock: fixedClock(c.boot)}}
		if got := tm.pause(c.next); got != c.want {
			t.Errorf("at %v, due within %v: %v, want %v", c.boot, c.next, got, c.want)
		}
	}
}
