package lease

// The lease model is a discrete-event simulation of five brokers, three to five of them voters,
// with independent clocks. They run this package's code on a minimal Raft, under pauses (SIGSTOP),
// crashes, one-way network partitions, delays and leadership transfers. After every event it checks
// that at most one leader may serve each partition. model_fence_test.go checks each fence for silence,
// and model_read_test.go the read lease.
//
// Everything random comes from one seed, and no two events share an instant, so a seed replays exactly.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// plants selects deliberate violations of the lease rules. The model must detect each.
type plants struct {
	leaseFromReceipt   bool // a broker counts its lease from the response's arrival
	grantWithoutProof  bool // the Raft leader grants leases without confirming its leadership
	termActsAtOnce     bool // a new Raft leader fences brokers before its predecessor's leases expire
	leaderServesAtOnce bool // a new partition leader does not wait for its predecessor's fetch lease
	clockStops         bool // the lease clock stops while the process is paused
	grantToUninformed  bool // a broker gets a lease before applying its loss of leadership
	fetchFromReceipt   bool // a leader counts a fetch from its arrival, not from the stamp that it acknowledges
	refusalRenews      bool // a refused connection to a follower counts as its fetch
	graceForgotten     bool // an election after a confirmed crash clears an earlier grace flag
	voteBeforeLease    bool // a heartbeat's vote is read before its send time
	voteOfAnotherTerm  bool // the Raft leader accepts a vote for any term
	voteReplayed       bool // a heartbeat is resent with its old vote
	voteForgotten      bool // neither side records a heartbeat's vote as a confirmation
	nonvoterVotes      bool // a non-voter's vote counts
	votersInARow       bool // voter changes follow each other without a wait
	acksOnFetches      bool // a leader acknowledges acks=1 alone because its followers have fetched recently
	hastyTerm          bool // a new Raft leader fences every silent broker as early as its predecessor
	readFromReceipt    bool // a read lease counts from the end of the leadership check
	termSendsAtOnce    bool // a new Raft leader does not wait for its predecessor's read lease

	// oldControllers is no violation. Controllers fence as hastily as those of 0.9.0, which a rolling
	// upgrade includes. That must be safe, and so is then any mistake about the predecessor.
	oldControllers bool
}

type event struct {
	at  time.Duration
	run func()
}

type world struct {
	rng            *rand.Rand
	elapsed        time.Duration
	events         []event // pending, latest first
	plant          plants
	nodes          []*node
	nparts         int
	cut            map[[2]int]bool
	slow           map[[2]int]time.Duration
	appendDelay    map[int]time.Duration // delay of Raft appends only, as on a slow disk
	heartbeatDelay map[int]time.Duration // pause between the statements that send a heartbeat

	lagging map[int]bool // nodes that append entries without applying them
	over    bool

	noElections bool

	failed   string
	maxEpoch []int // highest epoch that has served, by partition
	idle     []time.Duration
	lastSeen []time.Duration // when the partition was last served
	trace    []string
	serves   int

	committed     int                    // the highest index that any node has applied
	committedTerm int                    // of that entry
	ackedAlone    [brokers]time.Duration // when each broker last could acknowledge acks=1 alone; 0: never
}

const (
	voters   = 3 // at first
	brokers  = 5
	replicas = 3
)

func newWorld(seed uint64, p plants) *world {
	w := &world{rng: rand.New(rand.NewPCG(seed, 7)), plant: p, nparts: brokers, cut: map[[2]int]bool{},
		slow: map[[2]int]time.Duration{}, appendDelay: map[int]time.Duration{}, heartbeatDelay: map[int]time.Duration{}, lagging: map[int]bool{}}
	w.maxEpoch, w.idle, w.lastSeen = make([]int, w.nparts), make([]time.Duration, w.nparts), make([]time.Duration, w.nparts)
	for i := range brokers {
		n := &node{w: w, id: i, vote: -1,
			offset: time.Duration(w.rng.Int64N(int64(time.Hour))), rate: 1 + (w.rng.Float64()-0.5)/100}
		w.nodes = append(w.nodes, n)
	}
	for _, n := range w.nodes {
		n.boot()
	}
	return w
}

func (w *world) now() time.Duration { return w.elapsed }

func (w *world) logf(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%9.3f ", w.now().Seconds())+fmt.Sprintf(format, args...))
	if len(w.trace) > 400 {
		w.trace = slices.Delete(w.trace, 0, 200)
	}
}

// after schedules f at the first unused instant that is at least d from now.
func (w *world) after(d time.Duration, f func()) {
	at := w.elapsed + max(d, 1)
	i := sort.Search(len(w.events), func(i int) bool { return w.events[i].at < at })
	for ; i > 0 && w.events[i-1].at == at; i-- {
		at++
	}
	w.events = slices.Insert(w.events, i, event{at, f})
}

// runFor advances simulated time by d, or until a violation.
func (w *world) runFor(d time.Duration) {
	end := w.elapsed + d
	for !w.over && len(w.events) > 0 && w.events[len(w.events)-1].at <= end {
		e := w.events[len(w.events)-1]
		w.events, w.elapsed = w.events[:len(w.events)-1], e.at
		e.run()
		w.check()
	}
	w.elapsed = end
}

func (w *world) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(w.rng.Int64N(int64(hi-lo)+1))
}

// check verifies that each partition has at most one serving leader, whose epoch never decreases.
func (w *world) check() {
	now := w.now()
	for p := range w.nparts {
		var serving *node
		for _, n := range w.nodes {
			r := n.parts[p]
			if !n.up || n.paused || r == nil || r.leading == nil {
				continue
			}
			if n.acknowledgesAlone(p) {
				w.ackedAlone[n.id] = now
			}
			if !n.mayServe(p) {
				continue
			}
			if serving != nil && w.failed == "" {
				w.failed = fmt.Sprintf("partition %d is served by node %d at epoch %d and node %d at epoch %d", p, serving.id, serving.parts[p].epoch, n.id, r.epoch)
			}
			serving = n
			w.serves++
			if r.epoch < w.maxEpoch[p] && w.failed == "" {
				w.failed = fmt.Sprintf("partition %d: node %d serves at epoch %d after epoch %d has served", p, n.id, r.epoch, w.maxEpoch[p])
			}
			w.maxEpoch[p] = max(w.maxEpoch[p], r.epoch)
		}
		if serving != nil {
			w.lastSeen[p] = now
		} else {
			w.idle[p] = max(w.idle[p], now-w.lastSeen[p])
		}
	}
	w.checkReads()
	if w.failed != "" && !w.over {
		w.over = true
		w.logf("VIOLATION %s", w.failed)
	}
}

// send runs f on the target after a network delay, unless the message is lost or the target restarts.
func (w *world) send(from, to int, f func(*node)) {
	n := w.nodes[to]
	process := n.process
	if from == to {
		n.after(time.Microsecond, func() { f(n) })
		return
	}
	d := w.between(100*time.Microsecond, 3*time.Millisecond) + w.slow[[2]int{from, to}]
	w.after(d, func() { w.deliver(from, n, process, f) })
}

func (w *world) deliver(from int, n *node, process int, f func(*node)) {
	switch {
	case !n.up || n.process != process:
		return
	case w.cut[[2]int{from, n.id}]:
		if w.rng.IntN(2) == 0 {
			return
		}
		w.after(w.between(10*time.Millisecond, 200*time.Millisecond), func() { w.deliver(from, n, process, f) })
		return
	}
	n.run(func() { f(n) })
}

// node is one simulated broker.
type node struct {
	w      *world
	id     int
	offset time.Duration
	rate   float64

	// durable state
	term, vote int
	log        []logEntry

	// volatile state
	up, paused bool
	pausedAt   time.Duration
	stopped    time.Duration // total
	backlog    []func()
	process    int
	raftProcess
	brokerProcess
}

// clock is the reading of CLOCK_BOOTTIME, or of a clock that stops with the process.
func (n *node) clock() time.Duration {
	at := n.w.now()
	if n.w.plant.clockStops {
		at -= n.stopped
		if n.paused {
			at -= n.w.now() - n.pausedAt
		}
	}
	return n.offset + time.Duration(float64(at)*n.rate)
}

// run calls f now, or queues it while the process is paused.
func (n *node) run(f func()) {
	if n.paused {
		n.backlog = append(n.backlog, f)
		return
	}
	f()
}

// after schedules f, unless the process ends first.
func (n *node) after(d time.Duration, f func()) {
	process := n.process
	n.w.after(d, func() {
		if n.up && n.process == process {
			n.run(f)
		}
	})
}

func (n *node) boot() {
	n.up, n.paused, n.backlog = true, false, nil
	n.process++
	n.raftProcess, n.brokerProcess = newRaft(n), newBroker(n)
	n.w.logf("node %d starts process %d", n.id, n.process)
	n.startRaft()
	n.startBroker()
}

func (n *node) kill() {
	n.w.logf("node %d killed", n.id)
	if n.paused {
		n.stopped += n.w.now() - n.pausedAt
	}
	n.up, n.paused, n.backlog = false, false, nil
	for _, m := range n.w.nodes { // their connections break
		if m != n && m.up && !n.w.cut[[2]int{n.id, m.id}] {
			m.after(n.w.between(time.Millisecond, 5*time.Millisecond), func() { m.suspect(n.id) })
		}
	}
}

func (n *node) pause() {
	n.w.logf("node %d stopped", n.id)
	n.paused, n.pausedAt = true, n.w.now()
}

func (n *node) resume() {
	n.w.logf("node %d continues", n.id)
	n.stopped += n.w.now() - n.pausedAt
	n.paused = false
	backlog := n.backlog
	n.backlog = nil
	process := n.process
	n.w.rng.Shuffle(len(backlog), func(i, j int) { backlog[i], backlog[j] = backlog[j], backlog[i] })
	for _, f := range backlog {
		n.w.after(n.w.between(0, 2*time.Millisecond), func() {
			if n.up && n.process == process {
				n.run(f)
			}
		})
	}
}

// probe calls refused if the target is reachable and its process is dead.
func (n *node) probe(target int, refused func()) {
	w := n.w
	w.after(w.between(100*time.Microsecond, 2*time.Millisecond), func() {
		if w.nodes[target].up || w.cut[[2]int{n.id, target}] || w.cut[[2]int{target, n.id}] {
			return
		}
		n.after(w.between(100*time.Microsecond, 2*time.Millisecond), refused)
	})
}

func bid(i int) id.BrokerID { return id.BrokerID(i) }
