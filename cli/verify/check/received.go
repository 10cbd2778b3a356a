package check

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Received tracks what a consumer group has read from topics without deletion or compaction. It
// uses four bytes per record, so runs can last hours. It is safe for concurrent use.
type Received struct {
	Again int // redeliveries, which are allowed

	group string
	mu    sync.Mutex
	parts map[Place][]uint32 // checksums by partition (Offset 0) and offset; 0 if not received
	count int
	other map[Place]Record // records redelivered with different content
}

// NewReceived returns an empty Received for a group.
func NewReceived(group string) *Received {
	return &Received{group: group, parts: map[Place][]uint32{}, other: map[Place]Record{}}
}

// sum returns a checksum of a record's content. It is never 0, which marks an offset as not received.
func sum(r Record) uint32 {
	return max(1, crc32.ChecksumIEEE([]byte(r.Key))^r.CRC^uint32(r.Len))
}

// Add notes a record that a member received.
func (g *Received) Add(r Record) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := Place{Topic: r.Topic, Partition: r.Partition}
	got := g.parts[p]
	if more := r.Offset + 1 - int64(len(got)); more > 0 {
		got = append(got, make([]uint32, more)...)
		g.parts[p] = got
	}
	switch got[r.Offset] {
	case 0:
		g.count++
		got[r.Offset] = sum(r)
	case sum(r):
		g.Again++
	default:
		g.other[r.Place()] = r
	}
}

// Count is how many different records the group has received.
func (g *Received) Count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.count
}

// Missing (C1) checks that the group received exactly the records in final. It reports each kind of
// fault once per partition.
func (g *Received) Missing(final []Record) []Fault {
	g.mu.Lock()
	defer g.mu.Unlock()
	// The first three hold offsets by partition: those never received, those received with other content, and
	// those received but absent from final. there is the set of positions in final.
	missing, other, gone, there := map[Place][]int64{}, map[Place][]int64{}, map[Place][]int64{}, make(map[Place]bool, len(final))
	for p := range g.other {
		other[Place{Topic: p.Topic, Partition: p.Partition}] = append(other[Place{Topic: p.Topic, Partition: p.Partition}], p.Offset)
	}
	for _, r := range final {
		p := Place{Topic: r.Topic, Partition: r.Partition}
		there[r.Place()] = true
		switch got := g.parts[p]; {
		case r.Offset >= int64(len(got)) || got[r.Offset] == 0:
			missing[p] = append(missing[p], r.Offset)
		case got[r.Offset] != sum(r):
			other[p] = append(other[p], r.Offset)
		}
	}
	for p, got := range g.parts {
		for at := range int64(len(got)) {
			if got[at] != 0 && !there[Place{p.Topic, p.Partition, at}] {
				gone[p] = append(gone[p], at)
			}
		}
	}
	return slices.Concat(
		g.summarize("not received", "never received", missing),
		g.summarize("two values", "received with another content", other),
		g.summarize("gone", "received, and are gone", gone),
	)
}

func (g *Received) summarize(rule, how string, at map[Place][]int64) (faults []Fault) {
	for p, offsets := range at {
		slices.Sort(offsets)
		faults = append(faults, Fault{rule, fmt.Sprintf("group %s: %d records of %s-%d were %s, the first at offset %d, the last at %d",
			g.group, len(offsets), p.Topic, p.Partition, how, offsets[0], offsets[len(offsets)-1])})
	}
	slices.SortFunc(faults, func(a, b Fault) int { return cmp.Compare(a.What, b.What) })
	return faults
}

// ReadOrder (C4) checks that a consumer reads consecutive offsets while it owns a partition. The
// topics must have no offset gaps. It is not safe for concurrent use.
type ReadOrder struct {
	member string
	next   map[Place]int64 // by partition; the key's Offset is 0
}

// NewReadOrder returns an empty ReadOrder for a member.
func NewReadOrder(member string) *ReadOrder {
	return &ReadOrder{member: member, next: map[Place]int64{}}
}

// Forget resets revoked partitions, which may later resume at any offset.
func (o *ReadOrder) Forget(lost map[string][]int32) {
	for topic, partitions := range lost {
		for _, p := range partitions {
			delete(o.next, Place{Topic: topic, Partition: p})
		}
	}
}

// Read checks the next record. It returns a fault and false if the consumer rewound or skipped
// records.
func (o *ReadOrder) Read(r Record) (Fault, bool) {
	p := Place{Topic: r.Topic, Partition: r.Partition}
	want, known := o.next[p]
	o.next[p] = r.Offset + 1
	if !known || want == r.Offset {
		return Fault{}, true
	}
	return Fault{
		Rule: "order of reads",
		What: fmt.Sprintf("%s read %s-%d from offset %d on, and then continued at %d", o.member, p.Topic, p.Partition, want-1, r.Offset),
	}, false
}

// InOrder checks that each producer's records are stored in send order within a partition. Keys
// must be <producer>-<increasing number>. It reports each partition and producer once.
func InOrder(final []Record) []Fault {
	final = slices.Clone(final)
	slices.SortFunc(final, func(a, b Record) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	type source struct {
		topic     string
		partition int32
		producer  string
	}
	type sent struct {
		number int
		at     Place
	}
	last, reported := map[source]sent{}, map[source]bool{}
	var faults []Fault
	for _, r := range final {
		sender, number, _ := strings.CutLast(r.Key, "-")
		n, err := strconv.Atoi(number)
		if err != nil {
			faults = append(faults, Fault{"stranger", fmt.Sprintf("%s holds the key %q, which nobody sent", r.Place(), r.Key)})
			continue
		}
		from := source{r.Topic, r.Partition, sender}
		if was, ok := last[from]; ok && n < was.number && !reported[from] {
			reported[from] = true
			faults = append(faults, Fault{
				Rule: "order of writes",
				What: fmt.Sprintf("%s sent %d before %d, but they are at %s and %s", from.producer, n, was.number, r.Place(), was.at),
			})
		}
		last[from] = sent{n, r.Place()}
	}
	return faults
}
