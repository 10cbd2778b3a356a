package term

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// fakeLog passes each entry to the driver before publishing its view, as raftmeta does.
type fakeLog struct {
	t  *testing.T
	mu sync.Mutex // held while applying
	s  *state.State
	d  *Driver[*checkingService]

	read sync.Mutex
	view *state.View
	lose bool // report outcomes as unknown
}

func newFakeLog(t *testing.T) *fakeLog {
	l := &fakeLog{t: t, s: state.New()}
	l.view = l.s.View()
	l.d = New[*checkingService](Config{Clock: clock.System{}, Proposer: l, Views: l, Log: slog.New(slog.DiscardHandler)})
	l.apply(&pb.Command{Version: state.CommandVersion, Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: 1}}})
	return l
}

func (l *fakeLog) View() *state.View {
	l.read.Lock()
	defer l.read.Unlock()
	return l.view
}

func (l *fakeLog) apply(cs ...*pb.Command) []state.Settled {
	l.mu.Lock()
	defer l.mu.Unlock()
	data, err := proto.Marshal(&pb.Entry{Commands: cs})
	if err != nil {
		l.t.Error(err)
	}
	a := l.s.Apply(l.s.View().Index()+1, 1, data)
	l.d.Applied(a.View, a.Changes)
	l.read.Lock()
	l.view = a.View
	l.read.Unlock()
	return a.Settled
}

func (l *fakeLog) ProposeAllInTerm(term id.Term, cs []*pb.Command, done func(from, to int, rs []state.Settled, err error)) {
	for _, c := range cs {
		c.Term = uint64(term)
	}
	l.read.Lock()
	lose := l.lose
	l.read.Unlock()
	if lose {
		done(0, len(cs), nil, errors.New("the answer is lost"))
		return
	}
	go func() { done(0, len(cs), l.apply(cs...), nil) }()
}

func tick() *pb.Command {
	return &pb.Command{Version: state.CommandVersion, Body: &pb.Command_Tick{Tick: &pb.Tick{}}}
}

// checkingService verifies the guarantees that the driver gives a service.
type checkingService struct {
	t    *testing.T
	term *Term[*checkingService]
	busy sync.Mutex
	at   id.Index
	due  time.Duration // 0: never
	runs int           // deadlines that fired
}

// enter fails the test if calls overlap. The returned function ends the call.
func (w *checkingService) enter() func() {
	if !w.busy.TryLock() {
		w.t.Error("the service is called twice at once")
		return func() {}
	}
	return w.busy.Unlock
}

func (w *checkingService) Applied(v *state.View, _ []state.Change, _ time.Duration) {
	defer w.enter()()
	if v.Index() != w.at+1 {
		w.t.Errorf("entry %d comes after entry %d", v.Index(), w.at)
	}
	w.at = v.Index()
}

func (w *checkingService) Due(now time.Duration) time.Duration {
	defer w.enter()()
	if w.due == 0 {
		return Never
	}
	if now >= w.due {
		w.due = 0
		w.runs++
		return Never
	}
	return w.due
}

func (l *fakeLog) begin(n id.Term) (t *Term[*checkingService], end func()) {
	t = l.d.Begin(n, func(t *Term[*checkingService], v *state.View, _ time.Duration) *checkingService {
		return &checkingService{t: l.t, term: t, at: v.Index()}
	})
	ctx, cancel := context.WithCancel(context.Background())
	go l.d.Run(ctx, t)
	return t, func() { cancel(); <-t.Ended() }
}

// Terms begin and end while entries are applied: each service sees every entry after its first view, once and in order.
func TestNoEntryIsMissed(t *testing.T) {
	l := newFakeLog(t)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
				l.apply(tick())
			}
		}
	}()
	for n := range id.Term(200) {
		term, end := l.begin(n + 1)
		if l.d.Term() != term {
			t.Error("the driver does not know its term")
		}
		asked, done := make(chan struct{}), make(chan struct{})
		go func() { // continues after the term ends
			defer close(done)
			for first, open := true, true; open; first = false {
				published := l.View().Index()
				open = term.Do(func(w *checkingService, _ time.Duration) {
					defer w.enter()()
					if w.at < published {
						t.Errorf("entry %d is published, but the service has seen only %d", published, w.at)
					}
				})
				if first {
					close(asked)
				}
			}
		}()
		<-asked
		end()
		<-done
		if l.d.Term() != nil || term.Post(func(*checkingService, time.Duration) { t.Error("called after the end") }) {
			t.Error("the term is still active after its end")
		}
	}
	close(stop)
	<-stopped
}

// Results follow their entry, and commands proposed together share one. Lost and late commands also
// get a result.
func TestResults(t *testing.T) {
	l := newFakeLog(t)
	term, end := l.begin(1)
	defer end()
	type outcome struct {
		res *pb.Result
		at  id.Index
	}
	proposeTwo := func() (a, b outcome) {
		out := make(chan outcome, 2)
		term.Post(func(w *checkingService, _ time.Duration) {
			for range 2 {
				w.term.Propose(tick(), func(res *pb.Result, _ time.Duration) { out <- outcome{res, w.at} })
			}
		})
		return <-out, <-out
	}
	if a, b := proposeTwo(); a.res == nil || b.res == nil || a.res.Index != b.res.Index || a.at < id.Index(a.res.Index) {
		t.Fatalf("%+v, %+v", a, b)
	}
	l.read.Lock()
	l.lose = true
	l.read.Unlock()
	if a, b := proposeTwo(); a.res != nil || b.res != nil {
		t.Fatalf("results of lost commands: %+v, %+v", a, b)
	}
	l.read.Lock()
	l.lose = false
	l.read.Unlock()
	end()
	term, end = l.begin(2) // entries are still of term 1
	defer end()
	if a, b := proposeTwo(); a.res != nil || b.res != nil {
		t.Fatalf("results of another term's commands: %+v, %+v", a, b)
	}
}

// A deadline fires once and on time, even if set from another goroutine.
func TestDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLog(t)
		l.d = New[*checkingService](Config{Clock: synctest.NewClock(), Proposer: l, Views: l, Log: slog.New(slog.DiscardHandler)})
		term, end := l.begin(1)
		defer end()
		time.Sleep(time.Minute)
		term.Do(func(w *checkingService, now time.Duration) { w.due = now + time.Second })
		for _, want := range []int{0, 1, 1} {
			time.Sleep(600 * time.Millisecond)
			synctest.Wait()
			term.Do(func(w *checkingService, _ time.Duration) {
				if w.runs != want {
					t.Errorf("ran %d times, not %d", w.runs, want)
				}
			})
		}
	})
}
