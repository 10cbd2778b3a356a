// Package balance plans partition reassignments. Plan takes the current Partitions and Brokers, and
// returns Moves that preserve each replication factor. It is pure: equal inputs give equal plans,
// and there is no shared state.
package balance

import (
	"cmp"
	"iter"
	"math"
	"slices"
)

// Broker is a possible source or destination of replicas.
type Broker struct {
	ID    int32
	Rack  string
	Disk  int64 // total capacity in bytes; 0 or less if unknown
	Leave bool  // drain this broker
}

// Partition is a partition's current assignment and size.
type Partition struct {
	Topic    string
	Number   int32
	Replicas []int32 // preferred leader first
	Bytes    int64   // of one replica
}

// Move changes or reorders a partition's replicas.
type Move struct {
	Partition
	To []int32
}

// Copied returns the brokers that gain a replica.
func (m Move) Copied() (all []int32) {
	for _, b := range m.To {
		if !slices.Contains(m.Replicas, b) {
			all = append(all, b)
		}
	}
	return all
}

// Load sums up the replicas on one broker.
type Load struct {
	Broker            int32
	Replicas, Leaders int // Leaders counts preferred leaderships
	Bytes             int64
}

// Loads returns each broker's load under the given assignments.
func Loads(parts []Partition, brokers []Broker) []Load {
	at := map[int32]int{} // index into out, by broker
	out := make([]Load, len(brokers))
	for i, b := range brokers {
		at[b.ID] = i
		out[i].Broker = b.ID
	}
	for _, p := range parts {
		for i, b := range p.Replicas {
			if n, ok := at[b]; ok {
				out[n].Replicas++
				out[n].Bytes += p.Bytes
				if i == 0 {
					out[n].Leaders++
				}
			}
		}
	}
	return out
}

// toleranceDivisor lets disk usage differ by a tenth of the mean. Smaller gaps do not justify a
// move.
const toleranceDivisor = 10

// Plan drains the brokers marked Leave, and moves nothing else. If there are none, it spreads each
// partition over as many racks as possible, then balances disk usage and replica counts while
// moving few bytes, and finally balances the preferred leaders of each topic and in total.
//
// Replicas on unlisted (offline) brokers stay in place. short lists the partitions that cannot be
// drained because too few brokers remain.
func Plan(parts []Partition, brokers []Broker) (moves []Move, short []Partition) {
	p := planner{loads: map[int32]*Load{}, racks: map[int32]string{}, leaving: map[int32]bool{}, weights: weights(brokers)}
	for _, p := range parts {
		p.Replicas = slices.Clone(p.Replicas)
		moves = append(moves, Move{Partition: p, To: slices.Clone(p.Replicas)})
	}
	for i, l := range Loads(parts, brokers) {
		p.racks[l.Broker] = brokers[i].Rack
		p.leaving[l.Broker] = brokers[i].Leave
		if !brokers[i].Leave {
			p.loads[l.Broker] = &l
			p.stay = append(p.stay, l.Broker)
		}
	}
	slices.Sort(p.stay)
	// Place the largest partitions first, so that smaller ones can even out the result.
	slices.SortStableFunc(moves, func(a, b Move) int { return cmp.Compare(b.Bytes, a.Bytes) })
	for i := range moves {
		if !p.leave(&moves[i]) {
			short = append(short, moves[i].Partition)
		}
	}
	if len(p.stay) == len(brokers) {
		for i := range moves {
			p.spreadRacks(&moves[i])
		}
		p.evenOut(moves)
		p.spreadLeaders(moves)
	}
	moves = slices.DeleteFunc(moves, func(m Move) bool { return slices.Equal(m.Replicas, m.To) })
	slices.SortFunc(moves, func(a, b Move) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number)) })
	return moves, short
}

// planner holds the state of one Plan. It works on one Move for each partition, sorted by descending
// size, and put keeps loads equal to the sums over their To.
type planner struct {
	stay  []int32         // the listed brokers that are not draining, sorted by ID
	loads map[int32]*Load // excludes draining brokers
	racks map[int32]string

	leaving map[int32]bool
	weights map[int32]float64 // see the function weights
	unread  map[route]window  // the moves that searches of this round have not ruled out; all, if absent
	held    [][]int           // by move: the number of its topic's replicas on each broker of stay
}

// window is a half-open range of indexes into the moves.
type window struct{ start, end int }

// route is a source and destination for balancing either bytes or replica counts.
type route struct {
	from, to int32
	forBytes bool
	spreads  bool // only replicas of a topic of which from has at least two more than to
}

// weights returns each broker's cost per byte, inversely proportional to its capacity. All weights
// are 1 if a remaining broker's capacity is unknown.
func weights(brokers []Broker) map[int32]float64 {
	unknown := false
	largest := int64(0)
	for _, b := range brokers {
		if b.Disk <= 0 && !b.Leave {
			unknown = true
		}
		largest = max(largest, b.Disk)
	}
	all := map[int32]float64{}
	for _, b := range brokers {
		all[b.ID] = 1
		if !unknown && !b.Leave {
			all[b.ID] = float64(largest) / float64(b.Disk)
		}
	}
	return all
}

// fill returns a broker's weighted disk usage.
func (p *planner) fill(b int32) float64 { return float64(p.loads[b].Bytes) * p.weights[b] }

// spreadRacks moves the replicas that share a rack to racks that have none.
func (p *planner) spreadRacks(m *Move) {
	if slices.ContainsFunc(m.To, func(b int32) bool { return p.racks[b] == "" }) { // a broker is offline or has no rack
		return
	}
	for i, b := range slices.Backward(m.To) {
		if to, ok := p.best(m, i); ok && p.racks[to] != "" && p.racksWith(m, i, to) > p.racksWith(m, i, b) {
			p.put(m, i, to)
		}
	}
}

// leave moves a partition's replicas off draining brokers. It returns false if one has no
// destination.
func (p *planner) leave(m *Move) bool {
	whole := true
	for i, b := range m.To {
		if !p.leaving[b] {
			continue
		}
		to, ok := p.best(m, i)
		if !ok {
			whole = false
			continue
		}
		p.put(m, i, to)
	}
	return whole
}

// best is the emptiest broker that may take a partition's replica, if possible in a rack that has none.
func (p *planner) best(m *Move, replica int) (best int32, ok bool) {
	racks := 0
	for _, b := range p.stay {
		if slices.Contains(m.To, b) {
			continue
		}
		n := p.racksWith(m, replica, b)
		if !ok || n > racks || n == racks && p.less(b, best) {
			best, racks, ok = b, n, true
		}
	}
	return best, ok
}

func (p *planner) less(a, b int32) bool {
	return cmp.Or(cmp.Compare(p.fill(a), p.fill(b)), cmp.Compare(p.loads[a].Replicas, p.loads[b].Replicas)) < 0
}

// racksWith returns how many racks the partition would span with the given replica moved to broker
// on.
func (p *planner) racksWith(m *Move, replica int, on int32) int {
	seen := append(make([]string, 0, 8), p.racks[on]) // on the stack: searches call this for most partitions
	for i, b := range m.To {
		if i != replica && !slices.Contains(seen, p.racks[b]) {
			seen = append(seen, p.racks[b])
		}
	}
	return len(seen)
}

// put moves one replica of a partition to the broker on.
func (p *planner) put(m *Move, replica int, on int32) {
	change := func(b int32, by int) {
		if l := p.loads[b]; l != nil {
			l.Replicas += by
			l.Bytes += int64(by) * m.Bytes
			if replica == 0 {
				l.Leaders += by
			}
		}
	}
	change(m.To[replica], -1)
	m.To[replica] = on
	change(on, 1)
}

// evenOut moves replicas until no move helps. Partitions that a search has ruled out are read
// again only in the next round, which keeps the time nearly linear. The last round moves nothing.
func (p *planner) evenOut(moves []Move) {
	p.countReplicas(moves)
	// n counts the replicas moved so far, and each pass of this loop is one round.
	for n, before := 0, -1; n > before; {
		p.unread = map[route]window{}
		before = n
		for n < 10*len(moves) && p.even(moves) { // safety bound, far above what convergence needs
			n++
		}
	}
}

// countReplicas fills in held. The moves of one topic share their counts.
func (p *planner) countReplicas(moves []Move) {
	topics := map[string][]int{}
	for _, m := range moves {
		if topics[m.Topic] == nil {
			topics[m.Topic] = make([]int, len(p.stay))
		}
		for _, b := range m.To {
			if i, live := slices.BinarySearch(p.stay, b); live {
				topics[m.Topic][i]++
			}
		}
		p.held = append(p.held, topics[m.Topic])
	}
}

// smallestFirst is a wished size below that of any partition.
const smallestFirst = -1

// even moves one replica to reduce the imbalance in bytes or else in replica counts. It returns
// false if no move helps.
//
// slack is the tolerated difference in weighted disk usage. For bytes, the wished size is the one that would
// close the gap between the two brokers exactly. For counts, the smallest replica is the cheapest.
func (p *planner) even(moves []Move) bool {
	if len(p.stay) < 2 {
		return false
	}
	total := 0.0
	for _, b := range p.stay {
		total += p.fill(b)
	}
	slack := total / float64(len(p.stay)) / toleranceDivisor
	for full, empty := range p.pairs(p.fill) {
		gap := p.fill(full) - p.fill(empty)
		both := p.weights[full] + p.weights[empty] // how much each moved byte closes the gap
		helps := func(m *Move) bool {
			narrowsGap := float64(m.Bytes)*both < 2*gap
			staysBelowSource := float64(m.Bytes)*p.weights[empty] < gap
			return m.Bytes > 0 && narrowsGap && staysBelowSource
		}
		if gap > slack && p.shift(moves, route{from: full, to: empty, forBytes: true}, helps, int64(gap/both)) {
			return true
		}
	}
	for full, empty := range p.pairs(func(b int32) float64 { return float64(p.loads[b].Replicas) }) {
		keepsBytesEven := func(m *Move) bool { return m.Bytes == 0 || p.spreadAfter(m.Bytes, full, empty) <= slack }
		gap := p.loads[full].Replicas - p.loads[empty].Replicas
		if gap >= 2 && p.shift(moves, route{from: full, to: empty}, keepsBytesEven, smallestFirst) {
			return true
		}
	}
	return false
}

// pairs yields all (more loaded, less loaded) broker pairs, starting with the extremes. The others
// are needed because rack constraints may forbid moves between those.
func (p *planner) pairs(has func(broker int32) float64) iter.Seq2[int32, int32] {
	order := slices.SortedStableFunc(slices.Values(p.stay), func(a, b int32) int { return cmp.Compare(has(b), has(a)) })
	return func(yield func(more, less int32) bool) {
		for i, more := range order {
			for _, less := range slices.Backward(order[i+1:]) {
				if !yield(more, less) {
					return
				}
			}
		}
	}
}

// spreadAfter returns the gap between the fullest and emptiest broker after a hypothetical move.
func (p *planner) spreadAfter(bytes int64, from, to int32) float64 {
	least, most := math.Inf(1), 0.0
	for _, b := range p.stay {
		fill := p.fill(b)
		switch b {
		case from:
			fill -= float64(bytes) * p.weights[b]
		case to:
			fill += float64(bytes) * p.weights[b]
		}
		least, most = min(least, fill), max(most, fill)
	}
	return most - least
}

// shift moves one replica along w, and reports whether it found one. It prefers those that spread
// their topic, because a broker can lead its share of a topic only if it has replicas of it.
func (p *planner) shift(moves []Move, w route, may func(*Move) bool, wish int64) bool {
	spreading := w
	spreading.spreads = true
	return p.shiftNearest(moves, spreading, may, wish) || p.shiftNearest(moves, w, may, wish)
}

// shiftNearest moves the eligible replica whose size is closest to wish along w, without reducing rack
// diversity. It reports whether it found one. A search that begins at one end of the route's window in
// p.unread, or finds nothing, narrows it, so that later searches of this round skip what it has rejected.
func (p *planner) shiftNearest(moves []Move, w route, may func(*Move) bool, wish int64) bool {
	unread, searched := p.unread[w]
	if !searched {
		unread = window{0, len(moves)}
	}
	if unread.start == unread.end {
		return false
	}
	from, to := slices.Index(p.stay, w.from), slices.Index(p.stay, w.to)
	for offset := range nearest(moves[unread.start:unread.end], wish) {
		i := unread.start + offset
		m, held := &moves[i], p.held[i]
		if w.spreads && held[from]-held[to] < 2 {
			continue
		}
		at := slices.Index(m.To, w.from)
		if at >= 0 && !slices.Contains(m.To, w.to) && p.keepsRacks(m, at, w.to) && may(m) {
			p.put(m, at, w.to)
			held[from]--
			held[to]++
			if wish >= moves[unread.start].Bytes { // the search began with the largest
				unread.start = i
			} else if wish < moves[unread.end-1].Bytes { // or with the smallest
				unread.end = i
			}
			p.unread[w] = unread
			return true
		}
	}
	p.unread[w] = window{}
	return false
}

// keepsRacks reports whether the partition spans no fewer racks with the given replica on broker to.
func (p *planner) keepsRacks(m *Move, replica int, to int32) bool {
	from := m.To[replica]
	return p.racks[from] == p.racks[to] || p.racksWith(m, replica, to) >= p.racksWith(m, replica, from)
}

// nearest yields the indexes of moves by increasing distance from size. They must be sorted by descending size.
func nearest(moves []Move, size int64) iter.Seq[int] {
	return func(yield func(int) bool) {
		smaller, _ := slices.BinarySearchFunc(moves, size, func(m Move, size int64) int { return cmp.Compare(size, m.Bytes) })
		for larger, more := smaller-1, true; more && (larger >= 0 || smaller < len(moves)); {
			if larger < 0 || smaller < len(moves) && size-moves[smaller].Bytes < moves[larger].Bytes-size {
				more = yield(smaller)
				smaller++
			} else {
				more = yield(larger)
				larger--
			}
		}
	}
}
