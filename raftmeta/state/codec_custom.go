package state

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file has the methods that rows.layout names with "custom" and "then". An encode method writes all
// occurrences of field f, and a decode method reads one.

func (l *sequence) encodeResults(e *enc, f protowire.Number) {
	for _, r := range l.results {
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(r)
		if err != nil {
			panic(fmt.Sprintf("state: a result does not encode: %v", err))
		}
		e.put(f, b)
	}
}

func (l *sequence) decodeResults(d *dec) {
	r := new(statepb.Result)
	decMessage(d, r)
	l.results = append(l.results, r)
}

// checkResults requires one result for each command that the broker has not seen.
func (l *sequence) checkResults(d *dec) {
	if d.err == nil && uint64(len(l.results)) != l.last-l.seen {
		d.err = errRow
	}
}

func (m *Member) deriveSize(*dec)           { m.bytes = m.size() }
func (g *deletedPositions) deriveSize(*dec) { g.bytes = g.size() }

// MemberView, deletionMark and ZooKeeperGroup store their partition sets as a ConsumerMember that has
// nothing else.

func (m *MemberView) encodeSets(e *enc, f protowire.Number) {
	e.sub(f, (&ConsumerMember{Assigned: m.Assigned, Revoking: m.Revoking, Target: m.Target}).encode)
}

func (m *MemberView) decodeSets(d *dec) {
	var sets ConsumerMember
	d.sub(sets.decode)
	m.Assigned, m.Revoking, m.Target = sets.Assigned, sets.Revoking, sets.Target
}

func (m *deletionMark) encodeUnclaimed(e *enc, f protowire.Number) {
	e.sub(f, (&ConsumerMember{Assigned: PartitionSet{{TopicID: m.id, Partitions: m.unclaimed}}}).encode)
}

func (m *deletionMark) decodeUnclaimed(d *dec) {
	var sets ConsumerMember
	d.sub(sets.decode)
	for _, t := range sets.Assigned {
		m.id, m.unclaimed = t.TopicID, t.Partitions
	}
}

func (g *ZooKeeperGroup) encodeOmitted(e *enc, f protowire.Number) {
	if len(g.Omitted) > 0 {
		e.sub(f, (&ConsumerMember{Assigned: g.Omitted}).encode)
	}
}

func (g *ZooKeeperGroup) decodeOmitted(d *dec) {
	var sets ConsumerMember
	d.sub(sets.decode)
	g.Omitted = sets.Assigned
}

func (s *Subtopology) encodeCopartitioned(e *enc, f protowire.Number) {
	for _, topics := range s.Copartitioned {
		e.sub(f, (&copartitionGroup{topics}).encode)
	}
}

func (s *Subtopology) decodeCopartitioned(d *dec) {
	var g copartitionGroup
	d.sub(g.decode)
	s.Copartitioned = append(s.Copartitioned, g.topics)
}

// copartitionGroup is the stored form of an element of Subtopology.Copartitioned.
type copartitionGroup struct{ topics []string }

func (p *Partition) encodeGrowth(e *enc, f protowire.Number) {
	for i := range p.Growth {
		e.sub(f, (*growthStep)(&p.Growth[i]).encode)
	}
}

func (p *Partition) decodeGrowth(d *dec) { d.sub((*growthStep)(appendZero(&p.Growth)).decode) }

// growthStep gives conversion.Step the generated methods.
type growthStep conversion.Step

func (z *Znode) encodeDialect(e *enc, f protowire.Number) { e.u64(f, uint64(z.Dialect)) }

// decodeDialect rejects a dialect that only a newer build knows.
func (z *Znode) decodeDialect(d *dec) {
	setUint(&z.Dialect, d.u64())
	if z.Dialect > DialectWvanbergen {
		d.unknown()
	}
}
