package main

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/controller"
)

// world is the state of a running simulation. Events run in time order on one goroutine, now is the
// only time source, and random makes all choices, so a seed is reproducible.
type world struct {
	now    time.Duration
	queue  queue
	events uint64 // number scheduled so far
	random *rand.Rand

	actors       []actor // all nodes and clients, by machine number
	cluster      []*node
	clients      []*client
	members      []*member
	writers      []*writer
	oldConsumers []*oldConsumer
	links        [][]quality                        // from, to
	spread       controller.Spread                  // enables preferred leader election for odd seeds
	armed        map[trigger][]func(one, other int) // faults waiting for their triggers
	wiped        *node                              // node that lost its disk and is not yet back in sync

	memberViews bool // the coordinator assigns the old consumers, in half of the histories
	fixedIDs    bool // in half of those, every other session has a fixed consumer.id and forces the shared view

	rules     rules
	produced  uint64 // last identifier given to a record or transaction
	violation string // first violated invariant; ends the history
	lines     []string
}

// newWorld creates and boots a cluster and its clients.
func newWorld(seed uint64, nodes int) *world {
	w := &world{random: rand.New(rand.NewPCG(seed, 2)), armed: map[trigger][]func(int, int){}}
	w.memberViews, w.fixedIDs = seed&2 != 0, seed&4 != 0
	if seed%2 == 1 {
		w.spread.Every = 2 * time.Second
	}
	for range nodes {
		n := &node{machine: w.machine("node")}
		n.disk.voted = nobody
		n.newDisk()
		w.cluster, w.actors = append(w.cluster, n), append(w.actors, n)
	}
	for range clients {
		c := &client{zkClient: zkClient{machine: w.machine("client"), timeout: w.between(4*time.Second, 12*time.Second)}}
		w.clients, w.actors = append(w.clients, c), append(w.actors, c)
	}
	for i := range members {
		m := &member{machine: w.machine("member"), classic: i%2 == 1}
		w.members, w.actors = append(w.members, m), append(w.actors, m)
	}
	for i := range writers {
		t := &writer{machine: w.machine("writer"), transactional: fmt.Sprintf("w%d", i/2), bumpsEpoch: i < writers/2}
		w.writers, w.actors = append(w.writers, t), append(w.actors, t)
	}
	for range oldConsumers {
		o := &oldConsumer{zkClient: zkClient{machine: w.machine("old consumer"), timeout: 6 * time.Second}}
		w.oldConsumers, w.actors = append(w.oldConsumers, o), append(w.actors, o)
	}
	w.links = make([][]quality, len(w.actors))
	for i := range w.links {
		w.links[i] = make([]quality, len(w.actors))
	}
	w.rules = rules{promised: make([][]uint64, partitions), highWatermarks: make([]id.Offset, partitions), transactions: map[uint64]*transaction{}, offsets: map[string]decided{},
		terms: map[int]*node{}, epochs: map[id.BrokerEpoch]string{}}
	for _, a := range w.actors {
		a.boot()
	}
	w.makeTopic()
	w.installListeners(listenerKind(seed / 3 % uint64(listenerKinds)))
	return w
}

const clients, members, writers, oldConsumers = 4, 4, 4, 2

func (w *world) machine(what string) machine {
	number := len(w.actors)
	return machine{w: w, name: fmt.Sprintf("%s %d", what, number), number: number, ahead: w.between(time.Minute, time.Hour), rate: 1 + (w.random.Float64()-0.5)/100}
}

// event is a callback scheduled at a simulated time.
type event struct {
	at     time.Duration
	number uint64 // breaks ties in scheduling order
	do     func()
}

// queue is a heap.
type queue []event

func (q queue) Len() int { return len(q) }
func (q queue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].number < q[j].number
}
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(e any)   { *q = append(*q, e.(event)) }
func (q *queue) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last] = event{}
	*q = (*q)[:last]
	return e
}

// after schedules do to run after d.
func (w *world) after(d time.Duration, do func()) {
	w.events++
	heap.Push(&w.queue, event{w.now + max(d, 0), w.events, do})
}

// run processes events up to until, checking the invariants after each.
func (w *world) run(until time.Duration) {
	defer func() {
		if p := recover(); p != nil { // a panic in the code under test is a violation
			w.failf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	for w.violation == "" && len(w.queue) > 0 && w.queue[0].at <= until {
		e := heap.Pop(&w.queue).(event)
		w.now = e.at
		e.do()
		w.rules.check(w)
	}
	if w.violation == "" {
		w.now = until
	}
}

// between draws a duration.
func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.random.Int64N(int64(most-least)+1))
}

// failf records an invariant violation, which ends the history.
func (w *world) failf(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
		w.logf("BROKEN: %s", w.violation)
	}
}

// logf writes a line of the history. Only the last ones are kept.
func (w *world) logf(format string, args ...any) {
	if len(w.lines) >= 2*keptLogLines {
		w.lines = append(w.lines[:0], w.lines[keptLogLines:]...)
	}
	w.lines = append(w.lines, fmt.Sprintf("%9.3f  ", w.now.Seconds())+fmt.Sprintf(format, args...))
}

const keptLogLines = 500
