package lease

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// chaos injects random faults, or repeats script, for length. It then heals the cluster and checks
// that every partition is served.
func chaos(seed uint64, plant plants, length time.Duration, script func(*world)) *world {
	w := newWorld(seed, plant)
	w.runFor(4 * time.Second)
	for w.now() < length && !w.over {
		pause := w.between(10*time.Millisecond, 1500*time.Millisecond)
		switch {
		case script != nil:
			script(w)
			pause = 12 * time.Second
		case w.rng.IntN(8) == 0:
			scripts[w.rng.IntN(len(scripts))].run(w)
		default:
			w.fault()
		}
		w.runFor(pause)
		if script != nil {
			w.heal()
			w.runFor(4 * time.Second)
		}
	}
	if w.over {
		return w
	}
	w.heal()
	w.runFor(20 * time.Second)
	for p := range w.nparts {
		if w.failed == "" && w.now()-w.lastSeen[p] > time.Second {
			w.failed = fmt.Sprintf("partition %d: not served 20 s after everything was healed", p)
		}
	}
	return w
}

func (w *world) heal() {
	w.logf("heal")
	w.cut, w.slow, w.appendDelay = map[[2]int]bool{}, map[[2]int]time.Duration{}, map[int]time.Duration{}
	w.heartbeatDelay, w.lagging = map[int]time.Duration{}, map[int]bool{}
	for _, n := range w.nodes {
		switch {
		case !n.up:
			n.boot()
		case n.paused:
			n.resume()
		}
	}
}

// fault injects one random, temporary fault.
func (w *world) fault() {
	n := w.nodes[w.rng.IntN(brokers)]
	if w.rng.IntN(3) == 0 { // favor the Raft leader
		for _, l := range w.nodes {
			if l.role == "leader" {
				n = l
			}
		}
	}
	other := w.rng.IntN(brokers)
	duration := w.between(200*time.Millisecond, 7*time.Second)
	switch w.rng.IntN(12) {
	case 0, 1:
		w.pauseFor(n, w.between(50*time.Millisecond, 5*time.Second))
	case 2:
		w.killFor(n, w.between(20*time.Millisecond, 4*time.Second))
	case 3, 4:
		w.cutFor(duration, [2]int{n.id, other})
	case 5:
		w.cutFor(duration, both(n.id, other)...)
	case 6:
		w.cutFor(duration, both(n.id, 0, 1, 2)...)
	case 9:
		w.delayAppendsFor(n, duration)
	case 10:
		w.delayHeartbeatsFor(n, duration)
	case 7:
		k := [2]int{n.id, other}
		w.slow[k] = w.between(0, 400*time.Millisecond)
		w.after(w.between(time.Second, 5*time.Second), func() { delete(w.slow, k) })
	case 11:
		if l := w.raftLeader(); l != nil {
			l.changeVoters(min(max(l.voters()+1-2*w.rng.IntN(2), voters), brokers))
		}
	case 8:
		for _, l := range w.nodes {
			if l.book != nil && l.up && !l.paused {
				l.move(w.rng.IntN(w.nparts))
			}
		}
	}
}

func (w *world) pauseFor(n *node, d time.Duration) {
	if !n.up || n.paused {
		return
	}
	n.pause()
	process := n.process
	w.after(d, func() {
		if n.up && n.paused && n.process == process {
			n.resume()
		}
	})
}

func (w *world) killFor(n *node, d time.Duration) {
	if !n.up {
		return
	}
	n.kill()
	w.after(d, func() {
		if !n.up {
			n.boot()
		}
	})
}

func (w *world) delayAppendsFor(n *node, d time.Duration) {
	w.logf("Raft appends to %d are delayed", n.id)
	w.appendDelay[n.id] = w.between(0, d)
	w.after(d, func() { delete(w.appendDelay, n.id) })
}

// delayHeartbeatsFor deschedules a node's heartbeat goroutine between statements, while the rest of
// the node runs.
func (w *world) delayHeartbeatsFor(n *node, d time.Duration) {
	w.logf("heartbeats of %d are delayed", n.id)
	w.heartbeatDelay[n.id] = w.between(0, d)
	w.after(d, func() { delete(w.heartbeatDelay, n.id) })
}

// both returns the links between n and others, in both directions.
func both(n int, others ...int) (links [][2]int) {
	for _, o := range others {
		links = append(links, [2]int{n, o}, [2]int{o, n})
	}
	return links
}

// raftLeader returns the node whose controller runs, nil if none.
func (w *world) raftLeader() *node {
	for _, n := range w.nodes {
		if n.up && !n.paused && n.book != nil {
			return n
		}
	}
	return nil
}

// scripts are fault sequences that random injection rarely produces.
var scripts = []struct {
	name string
	run  func(*world)
}{
	{"heartbeat responses are delayed, then heartbeats are lost", func(w *world) {
		l := w.raftLeader()
		if l == nil {
			return
		}
		n := w.nodes[w.rng.IntN(brokers)]
		w.slow[[2]int{l.id, n.id}] = w.between(time.Second, 4*time.Second)
		w.after(w.between(2*time.Second, 4*time.Second), func() {
			w.cutFor(6*time.Second, [2]int{n.id, l.id})
			for o := range brokers { // its followers are cut off too, so that only the lease is left
				w.cutFor(6*time.Second, both(n.id, o)...)
				delete(w.cut, [2]int{l.id, n.id})
			}
		})
	}},
	{"the Raft leader is paused and isolated", func(w *world) {
		if l := w.raftLeader(); l != nil {
			w.cutFor(8*time.Second, both(l.id, 0, 1, 2, 3, 4)...)
			w.pauseFor(l, w.between(2500*time.Millisecond, 5*time.Second))
		}
	}},
	{"the Raft leader dies while it is a broker's only reachable peer", func(w *world) {
		l := w.raftLeader()
		if l == nil {
			return
		}
		n := w.nodes[voters+w.rng.IntN(brokers-voters)]
		for o := range brokers {
			if o != l.id {
				w.cutFor(6*time.Second, both(n.id, o)...)
			}
		}
		w.after(w.between(0, 900*time.Millisecond), func() { w.killFor(l, 4*time.Second) })
	}},
	{"a partition is moved away from a broker whose log lags", func(w *world) {
		l := w.raftLeader()
		if l == nil {
			return
		}
		n := w.nodes[voters+w.rng.IntN(brokers-voters)]
		w.logf("Raft appends to %d are delayed", n.id)
		w.appendDelay[n.id] = w.between(2*time.Second, 5*time.Second)
		w.after(6*time.Second, func() { delete(w.appendDelay, n.id) })
		for p, r := range l.st.parts {
			if r.leader == n.id {
				l.move(p)
			}
		}
	}},
	{"a leader loses contact with the Raft leader, and its successor dies early", func(w *world) {
		if l, p := w.raftLeader(), w.rng.IntN(w.nparts); l != nil {
			w.orphan(l, p)
			w.killSuccessor(p, w.between(2*time.Second, 3700*time.Millisecond))
		}
	}},
	{"a leader loses contact with the Raft leader, and its only successor dies late", func(w *world) {
		l, p := w.raftLeader(), w.rng.IntN(w.nparts)
		if l == nil {
			return
		}
		r := l.st.parts[p]
		for _, x := range r.isr { // leave an ISR of two
			if x != r.leader && x != l.id {
				w.killFor(w.nodes[x], 9*time.Second)
				break
			}
		}
		w.after(2*time.Second, func() {
			w.orphan(l, p)
			w.killSuccessor(p, w.between(3700*time.Millisecond, 6*time.Second))
		})
	}},
	{"a heartbeat reaches the paused Raft leader after its successor moved the partition", func(w *world) {
		l := w.raftLeader()
		if l == nil {
			return
		}
		v := w.nodes[(l.id+1+w.rng.IntN(brokers-1))%brokers]
		if !l.leads(v.id) {
			return
		}
		v.timeout = 5 * time.Second // v must not campaign
		w.pauseFor(l, w.between(3200*time.Millisecond, 3800*time.Millisecond))
		for o := range brokers { // the paused leader must not learn of its successor
			if o != v.id {
				w.cutFor(8*time.Second, [2]int{o, l.id})
			}
		}
		w.after(300*time.Millisecond, func() { // while v still follows the paused leader
			w.heartbeatDelay[v.id] = w.between(2800*time.Millisecond, 3*time.Second)
			w.after(400*time.Millisecond, func() { delete(w.heartbeatDelay, v.id) })
		})
		w.after(500*time.Millisecond, func() {
			if v.votes() {
				w.lagging[v.id] = true
			} else {
				w.appendDelay[v.id] = 5 * time.Second
			}
		})
		w.after(7*time.Second, func() { delete(w.appendDelay, v.id); delete(w.lagging, v.id) })
		w.after(2600*time.Millisecond, func() {
			if next := w.raftLeader(); next != nil && next != v {
				for p, r := range next.st.parts {
					if r.leader == v.id {
						next.move(p)
					}
				}
			}
		})
	}},
	{"a leader that knows its followers to be dead is cut off, and they return", func(w *world) {
		l, p := w.raftLeader(), 2
		if l == nil {
			return
		}
		if l.id == 2 {
			p = 3 // has no replica on the Raft leader, and at most one on a voter
		}
		r := l.st.parts[p]
		for _, x := range r.replicas {
			if r.leader >= 0 && x != r.leader {
				w.killFor(w.nodes[x], w.between(300*time.Millisecond, 1500*time.Millisecond))
			}
		}
		w.after(50*time.Millisecond, func() {
			if r.leader >= 0 {
				w.cutFor(9*time.Second, both(r.leader, 0, 1, 2, 3, 4)...)
			}
		})
		w.killSuccessor(p, w.between(2500*time.Millisecond, 6*time.Second))
	}},
	{"a voter's lease rests on its own votes when the Raft leader dies", func(w *world) {
		l, v := w.raftLeader(), w.nodes[voters-1]
		switch {
		case l == nil || l.id >= voters || l != v && !l.leads(v.id): // the script needs one of the initial voters to lead
			return
		case l == v:
			w.killFor(l, 3*time.Second)
			return
		}
		other := w.nodes[voters-2-l.id]
		w.heartbeatDelay[l.id] = 4 * time.Second // the leader's own heartbeats would make all voters confirm the term
		w.after(time.Second, func() { delete(w.heartbeatDelay, l.id) })
		for o := voters; o < brokers; o++ { // disconnect the non-voters from l and v
			w.cutFor(2600*time.Millisecond, both(v.id, o)...)
			w.cutFor(2600*time.Millisecond, both(l.id, o)...)
		}
		w.after(time.Second, func() {
			w.cutFor(300*time.Millisecond, [2]int{l.id, v.id}) // v misses the crash, and so does not campaign
			w.killFor(l, 400*time.Millisecond)
			var silence func(left int)
			silence = func(left int) {
				switch {
				case other.book != nil:
					w.cutFor(3*time.Second, both(v.id, other.id, l.id)...)
				case left > 0:
					w.after(5*time.Millisecond, func() { silence(left - 1) })
				}
			}
			silence(100)
		})
	}},
	{"two new voters elect the next Raft leader", func(w *world) {
		l := w.raftLeader()
		if l == nil || l.id >= voters || l.voters() != voters {
			return
		}
		v := w.nodes[(l.id+1)%voters]
		if !l.leads(v.id) {
			return
		}
		other := w.nodes[voters-l.id-v.id]
		w.heartbeatDelay[l.id], w.heartbeatDelay[other.id] = 4*time.Second, 4*time.Second // so that the lease of v rests on v and l alone
		w.after(3*time.Second, func() { delete(w.heartbeatDelay, l.id); delete(w.heartbeatDelay, other.id) })
		w.after(200*time.Millisecond, func() { // later the leader would shrink the ISR, and nobody could take over
			w.cutFor(4*time.Second, both(v.id, other.id)...)
			for o := voters; o < brokers; o++ {
				w.cutFor(4*time.Second, both(v.id, o)...)
				w.cutFor(4*time.Second, both(l.id, o)...)
			}
		})
		w.after(1060*time.Millisecond, func() { l.changeVoters(voters + 1) }) // between two heartbeats
		w.after(1085*time.Millisecond, func() { l.changeVoters(voters + 2) })
		w.after(1110*time.Millisecond, func() { w.killFor(l, 3*time.Second) })
	}},
	{"a leader loses contact with the Raft leader, while its followers keep fetching", func(w *world) {
		if l := w.raftLeader(); l != nil {
			w.orphan(l, w.rng.IntN(w.nparts))
		}
	}},
	{"the Raft leader is paused while a broker is distant", func(w *world) {
		l := w.raftLeader()
		if l == nil {
			return
		}
		distant := voters + w.rng.IntN(brokers-voters)
		for _, link := range both(distant, 0, 1, 2) {
			w.slow[link] = 400 * time.Millisecond
			w.after(6*time.Second, func() { delete(w.slow, link) })
		}
		w.after(time.Second, func() { w.pauseFor(l, 5*time.Second) })
	}},
	{"the Raft leader is isolated while its own lease lasts", func(w *world) {
		if l := w.raftLeader(); l != nil {
			w.cutFor(8*time.Second, both(l.id, 0, 1, 2, 3, 4)...)
		}
	}},
	{"the Raft leader is replaced while it serves offset fetches", (*world).replaceDuringFetches},
}

// leads reports whether b leads a partition with a non-voter in its ISR. If not, it starts moving one to b.
func (n *node) leads(b int) bool {
	for p, r := range n.st.parts {
		if r.leader == b && slices.ContainsFunc(r.isr, func(x int) bool { return x >= voters && x != b }) {
			n.w.logf("node %d leads partition %d, isr %v", b, p, r.isr)
			return true
		}
	}
	for p, r := range n.st.parts {
		if slices.Contains(r.isr, b) && slices.Max(r.isr) >= voters && r.leader >= 0 && r.leader != b {
			n.moveTo(p, b)
			return false
		}
	}
	return false
}

// orphan disconnects a partition's leader from the Raft leader only.
func (w *world) orphan(l *node, p int) {
	if leader := l.st.parts[p].leader; leader >= 0 {
		w.cutFor(9*time.Second, both(leader, l.id)...)
	}
}

// killSuccessor waits, then kills and soon restarts the current leader of p.
func (w *world) killSuccessor(p int, after time.Duration) {
	w.after(after, func() {
		if l := w.raftLeader(); l != nil && l.st.parts[p].leader >= 0 {
			w.killFor(w.nodes[l.st.parts[p].leader], w.between(20*time.Millisecond, time.Second))
		}
	})
}

func (w *world) cutFor(d time.Duration, links ...[2]int) {
	for _, k := range links {
		if k[0] != k[1] {
			w.cut[k] = true
		}
	}
	w.logf("cut %v", links)
	w.after(d, func() {
		for _, k := range links {
			delete(w.cut, k)
		}
		w.logf("uncut %v", links)
	})
}

// underRace reduces the number of seeds: the race detector slows the single-threaded model tenfold.
var underRace bool

// seeds returns a range of n seeds. LEASE_SEED replays one, and LEASE_SEEDS overrides n.
func seeds(t *testing.T, n int) (first uint64, count int) {
	read := func(name string, otherwise uint64) uint64 {
		s := os.Getenv(name)
		if s == "" {
			return otherwise
		}
		v, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			t.Fatal(name, err)
		}
		return v
	}
	if os.Getenv("LEASE_SEED") != "" {
		return read("LEASE_SEED", 0), 1
	}
	if underRace {
		n = (n + 7) / 8
	}
	return testtool.Seed(t), int(read("LEASE_SEEDS", uint64(n)))
}

func (w *world) report(t *testing.T, seed uint64) {
	t.Fatalf("%s\nreplay with LEASE_SEED=%d\n%s", w.failed, seed, strings.Join(w.trace[max(0, len(w.trace)-60):], "\n"))
}

// unplanted returns the correct rules. Every other seed has the controllers of 0.9.0.
func unplanted(seed uint64) plants { return plants{oldControllers: seed%2 == 1} }

// At most one leader serves a partition at any time, under pauses, crashes and network partitions.
func TestModelOneLeaderServes(t *testing.T) {
	first, n := seeds(t, 16)
	var worst time.Duration
	serves := 0
	for i := range n {
		seed := first + uint64(i)
		w := chaos(seed, unplanted(seed), 40*time.Second, nil)
		if w.failed != "" {
			w.report(t, seed)
		}
		serves += w.serves
		for _, d := range w.idle {
			worst = max(worst, d)
		}
	}
	t.Logf("seeds %d to %d: served at %d moments by one leader each, longest pause %v", first, first+uint64(n)-1, serves, worst)
}

// TestModelScripts runs each compound fault alone.
func TestModelScripts(t *testing.T) {
	for _, sc := range scripts {
		t.Run(sc.name, func(t *testing.T) {
			first, n := seeds(t, 3)
			for i := range n {
				seed := first + uint64(i)
				if w := chaos(seed, unplanted(seed), 60*time.Second, sc.run); w.failed != "" {
					w.report(t, seed)
				}
			}
		})
	}
}

// Breaking any one lease rule must make the model fail.
func TestModelCatchesPlantedFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: skipped with -short")
	}
	for name, c := range map[string]struct {
		plant  plants
		script int // index in scripts, or -1 for random faults
	}{
		"lease counted from receipt":           {plants{leaseFromReceipt: true}, 0},
		"grant without a quorum check":         {plants{grantWithoutProof: true}, 1},
		"new Raft leader acts at once":         {plants{termActsAtOnce: true}, 12},
		"new partition leader serves at once":  {plants{leaderServesAtOnce: true}, -1},
		"a clock that stops with the process":  {plants{clockStops: true}, 1},
		"lease for a broker that lags behind":  {plants{grantToUninformed: true}, 3},
		"fetch counted from receipt":           {plants{fetchFromReceipt: true}, -1},
		"refused connection renews the lease":  {plants{refusalRenews: true}, 5},
		"grace forgotten by the next election": {plants{graceForgotten: true}, 4},
		"vote read before the send time":       {plants{voteBeforeLease: true}, 6},
		"vote of another term":                 {plants{voteOfAnotherTerm: true}, 6},
		"heartbeat resent with its old vote":   {plants{voteReplayed: true}, 6},
		"heartbeat's vote is not recorded":     {plants{voteForgotten: true, oldControllers: true}, 8},
		"vote of a non-voter":                  {plants{nonvoterVotes: true}, 6},
		"voters change twice at once":          {plants{votersInARow: true, oldControllers: true}, 9},
		"acks=1 on the followers' fetches":     {plants{acksOnFetches: true}, 10},
		"new Raft leader fences hastily":       {plants{hastyTerm: true}, 11},
		"read lease counted from receipt":      {plants{readFromReceipt: true}, 13},
		"new Raft leader sends at once":        {plants{termSendsAtOnce: true}, 13},
		"read lease on a clock that stops":     {plants{clockStops: true}, 13},
	} {
		t.Run(name, func(t *testing.T) {
			var script func(*world)
			if c.script >= 0 {
				script = scripts[c.script].run
			}
			first, _ := seeds(t, 0)
			const limit = 200
			for i := range limit {
				w := chaos(first+uint64(i), c.plant, 60*time.Second, script)
				if w.failed != "" {
					t.Logf("caught by run %d, seed %d: %s", i+1, first+uint64(i), w.failed)
					return
				}
			}
			t.Fatalf("not caught in %d runs from seed %d", limit, first)
		})
	}
}

// TestModelStall bounds how long each fault leaves a partition unavailable, in simulated time.
func TestModelStall(t *testing.T) {
	follower := func(w *world) *node { // a broker that leads a partition and is not the Raft leader
		for {
			if n := w.nodes[w.rng.IntN(brokers)]; n != w.raftLeader() {
				return n
			}
		}
	}
	for _, c := range []struct {
		name string
		goal time.Duration
		do   func(*world)
	}{
		{"SIGKILL of a broker", 500 * time.Millisecond, func(w *world) { w.killFor(follower(w), time.Minute) }},
		{"SIGSTOP of a broker", 3 * time.Second, func(w *world) { w.pauseFor(follower(w), time.Minute) }},
		{"SIGKILL of the Raft leader", 3 * time.Second, func(w *world) { w.killFor(w.raftLeader(), time.Minute) }},
		{"SIGSTOP of the Raft leader", 4 * time.Second, func(w *world) { w.pauseFor(w.raftLeader(), time.Minute) }},
		{"a broker cut off from the Raft leader", 4 * time.Second, func(w *world) {
			w.cutFor(time.Minute, both(follower(w).id, w.raftLeader().id)...)
		}},
		{"the Raft leader cannot send", 4 * time.Second, func(w *world) {
			l := w.raftLeader().id
			for i := range brokers {
				w.cutFor(time.Minute, [2]int{l, i})
			}
		}},
		{"no Raft leader for 5 s", time.Second, func(w *world) { // followers' fetches keep the partition leaders serving
			w.noElections = true
			l := w.raftLeader()
			l.follow(l.term+1, -1)
			l.heardAt = w.now()
		}},
	} {
		var worst time.Duration
		runs := 10
		if underRace {
			runs = 2
		}
		for i := range runs {
			w := newWorld(uint64(i), plants{})
			w.runFor(8 * time.Second)
			if w.raftLeader() == nil {
				t.Fatal("no Raft leader after 8 s without faults")
			}
			clear(w.idle)
			c.do(w)
			w.runFor(5 * time.Second)
			if w.failed != "" {
				t.Fatal(w.failed)
			}
			for _, d := range w.idle {
				worst = max(worst, d)
			}
		}
		t.Logf("%-40s worst stall %v (goal %v)", c.name, worst.Round(time.Millisecond), c.goal)
		if worst > c.goal {
			t.Errorf("%s: stall %v above %v", c.name, worst, c.goal)
		}
	}
}
