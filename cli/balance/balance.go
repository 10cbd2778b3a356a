// Package balance decides which replicas of partitions should lie on which brokers. It is pure: equal partitions and brokers give an equal plan.
package balance

import (
	"cmp"
	"iter"
	"math"
	"slices"
)

// Broker is one that has replicas, or may get some.
type Broker struct {
	ID    int32
	Rack  string
	Disk  int64 // how large its disks are together; 0 or less: not known
	Leave bool  // it is to keep none
}

// Partition is one as it is.
type Partition struct {
	Topic    string
	Number   int32
	Replicas []int32 // preferred leader first
	Bytes    int64   // of one replica
}

// Move is a partition that gets other replicas, or another order of them.
type Move struct {
	Partition
	To []int32
}

// Copied are the brokers that get a new copy.
func (m Move) Copied() (all []int32) {
	for _, b := range m.To {
		if !slices.Contains(m.Replicas, b) {
			all = append(all, b)
		}
	}
	return all
}

// Load is what a broker holds.
type Load struct {
	Broker            int32
	Replicas, Leaders int // as the preferred one
	Bytes             int64
}

// Loads are what all brokers hold when each partition has those replicas.
func Loads(parts []Partition, brokers []Broker) []Load {
	at, out := map[int32]int{}, make([]Load, len(brokers))
	for i, b := range brokers {
		at[b.ID], out[i].Broker = i, b.ID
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

// enough: the fullest and the emptiest broker may differ by a tenth of the mean. Less is not worth a move.
const toleranceDivisor = 10

// Plan empties the brokers that are to leave, and moves nothing else.
// If none is to leave, it brings each partition into as many racks as it can be in. Then it evens out how full the disks
// are and how many replicas the brokers hold, with few bytes moved. Then who leads.
// What lies on brokers that are not given, since they are away, stays there. short are partitions for which too few brokers are left.
func Plan(parts []Partition, brokers []Broker) (moves []Move, short []Partition) {
	p := planner{loads: map[int32]*Load{}, racks: map[int32]string{}, leaving: map[int32]bool{}, weights: weights(brokers)}
	for _, p := range parts {
		p.Replicas = slices.Clone(p.Replicas)
		moves = append(moves, Move{Partition: p, To: slices.Clone(p.Replicas)})
	}
	for i, l := range Loads(parts, brokers) {
		p.racks[l.Broker] = brokers[i].Rack
		if p.leaving[l.Broker] = brokers[i].Leave; !brokers[i].Leave {
			p.loads[l.Broker] = &l
			p.stay = append(p.stay, l.Broker)
		}
	}
	slices.Sort(p.stay)
	// The largest first: what comes later evens out what they did.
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
		for p.spreadLeaders(moves) {
		}
	}
	moves = slices.DeleteFunc(moves, func(m Move) bool { return slices.Equal(m.Replicas, m.To) })
	slices.SortFunc(moves, func(a, b Move) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number)) })
	return moves, short
}

type planner struct {
	stay  []int32
	loads map[int32]*Load // of those that stay
	racks map[int32]string

	leaving map[int32]bool
	weights map[int32]float64
	stuck   map[route]bool // nothing could go there at the last look
}

// way is from one broker to another, for the sake of bytes or of the number of replicas.
type route struct {
	from, to int32
	forBytes bool
}

// weights say how much a byte counts on each broker: more on smaller disks. All count alike unless all sizes are known.
func weights(brokers []Broker) map[int32]float64 {
	unknown, largest := false, int64(0)
	for _, b := range brokers {
		unknown, largest = unknown || b.Disk <= 0 && !b.Leave, max(largest, b.Disk)
	}
	all := map[int32]float64{}
	for _, b := range brokers {
		if all[b.ID] = 1; !unknown && !b.Leave {
			all[b.ID] = float64(largest) / float64(b.Disk)
		}
	}
	return all
}

// fill is how full a broker's disks are.
func (p *planner) fill(b int32) float64 { return float64(p.loads[b].Bytes) * p.weights[b] }

// spreadRacks moves the replicas that share a rack to racks that have none.
func (p *planner) spreadRacks(m *Move) {
	if slices.ContainsFunc(m.To, func(b int32) bool { return p.racks[b] == "" }) { // it is away, or was not told its rack yet
		return
	}
	for i, b := range slices.Backward(m.To) {
		if to, ok := p.best(m, i); ok && p.racks[to] != "" && p.racksWith(m, i, to) > p.racksWith(m, i, b) {
			p.put(m, i, to)
		}
	}
}

// leave moves a partition's replicas off the brokers that leave; false when there is nowhere to go.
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

// racksWith are how many racks a partition is in when one of its replicas lies on another broker.
func (p *planner) racksWith(m *Move, replica int, on int32) int {
	seen := map[string]bool{p.racks[on]: true}
	for i, b := range m.To {
		if i != replica {
			seen[p.racks[b]] = true
		}
	}
	return len(seen)
}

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

// evenOut moves replicas until no move helps. A search that finds no move reads all partitions, so it is repeated only in the next round.
func (p *planner) evenOut(moves []Move) {
	for n, before := 0, -1; n > before; {
		p.stuck, before = map[route]bool{}, n
		for n < 10*len(moves) && p.even(moves) { // far more than it takes
			n++
		}
	}
}

// even moves one replica from a fuller broker to an emptier one, if that makes them more alike; false: they are alike.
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
		gap, both := p.fill(full)-p.fill(empty), p.weights[full]+p.weights[empty]
		helps := func(m *Move) bool {
			return m.Bytes > 0 && float64(m.Bytes)*both < 2*gap && float64(m.Bytes)*p.weights[empty] < gap
		}
		if gap > slack && p.shift(moves, route{full, empty, true}, helps, int64(gap/both)) {
			return true
		}
	}
	for full, empty := range p.pairs(func(b int32) float64 { return float64(p.loads[b].Replicas) }) {
		keeps := func(m *Move) bool { return m.Bytes == 0 || p.spreadAfter(m.Bytes, full, empty) <= slack } // the bytes must stay even
		if p.loads[full].Replicas-p.loads[empty].Replicas >= 2 && p.shift(moves, route{full, empty, false}, keeps, 0) {
			return true
		}
	}
	return false
}

// pairs gives each broker with each one that has less. The fullest and the emptiest come first, but racks may forbid all moves between them.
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

// spreadAfter is by how much the fullest and the emptiest broker differ when so many bytes have moved.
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

// shift moves the replica whose size is nearest to the wish, of those that may go.
func (p *planner) shift(moves []Move, w route, may func(*Move) bool, wish int64) bool {
	if p.stuck[w] {
		return false
	}
	for m := range nearest(moves, wish) {
		at := slices.Index(m.To, w.from)
		if at >= 0 && !slices.Contains(m.To, w.to) && p.racksWith(m, at, w.to) >= p.racksWith(m, at, w.from) && may(m) {
			p.put(m, at, w.to)
			return true
		}
	}
	p.stuck[w] = true
	return false
}

// nearest gives moves, which are sorted with the largest first, by how near they are to a size.
func nearest(moves []Move, size int64) iter.Seq[*Move] {
	return func(yield func(*Move) bool) {
		smaller, _ := slices.BinarySearchFunc(moves, size, func(m Move, size int64) int { return cmp.Compare(size, m.Bytes) })
		for larger, more := smaller-1, true; more && (larger >= 0 || smaller < len(moves)); {
			if larger < 0 || smaller < len(moves) && size-moves[smaller].Bytes < moves[larger].Bytes-size {
				more = yield(&moves[smaller])
				smaller++
			} else {
				more = yield(&moves[larger])
				larger--
			}
		}
	}
}

// spreadLeaders gives one partition another preferred leader, without moving a byte; false: all lead as many.
func (p *planner) spreadLeaders(moves []Move) bool {
	for i := range moves {
		m := &moves[i]
		first := p.loads[m.To[0]]
		if first == nil {
			continue
		}
		for at, b := range m.To[1:] {
			if next := p.loads[b]; next != nil && first.Leaders-next.Leaders >= 2 {
				first.Leaders--
				next.Leaders++
				m.To[0], m.To[at+1] = b, m.To[0]
				return true
			}
		}
	}
	return false
}
