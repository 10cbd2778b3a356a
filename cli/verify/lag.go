package verify

import "sync"

// positions holds the highest offset seen plus one, for each partition of the records topic.
type positions struct {
	mu   sync.Mutex
	next map[int32]int64
}

func (p *positions) pass(partition int32, offset int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == nil {
		p.next = map[int32]int64{}
	}
	p.next[partition] = max(p.next[partition], offset+1)
}

func (p *positions) reached(partition int32) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.next[partition]
}

// Lag is the position of a group that has not yet received an acknowledged record of the first
// topic of Run.Whole.
type Lag struct {
	Group     string
	Partition int32
	Offset    int64
}

// Lags returns the positions of all groups that lag. It sends no requests.
func (r *Run) Lags() (lags []Lag) {
	for _, g := range r.groups.all {
		for p := range r.o.Partitions {
			if at := g.reached(p); at < r.records.ends.reached(p) {
				lags = append(lags, Lag{g.name, p, at})
			}
		}
	}
	return lags
}
