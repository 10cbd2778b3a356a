package predict

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// memberFrom counts a consumer as the others do. topics are the children of /brokers/topics that they see: a pattern is
// matched against them. An error says why nobody can compute what a group with it does.
func memberFrom(id string, reg state.Registration, topics []string) (Member, error) {
	m := Member{ID: id, Streams: map[string]int{}, KafkaNode: reg.Dialect == state.DialectKafkaNode}
	if reg.Dialect != state.DialectJVM && !m.KafkaNode {
		return m, fmt.Errorf("member %s uses %s, whose assignment depends on partition leadership", state.Clip(id), reg.Dialect)
	}
	pattern := reg.Pattern == "white_list" || reg.Pattern == "black_list"
	if pattern && len(reg.Topics) > 1 {
		return m, fmt.Errorf("member %s has %d patterns, and clients disagree on which one applies", state.Clip(id), len(reg.Topics))
	}
	for _, t := range reg.Topics {
		switch {
		case t.Threads < 1 || t.Threads > maxStreams:
			return m, fmt.Errorf("member %s asks for %d streams of %s", state.Clip(id), t.Threads, state.Clip(t.Topic))
		case m.KafkaNode:
			m.Streams[t.Topic] = 1
		case pattern:
			matches, err := javaPattern(t.Topic)
			if err != nil {
				return m, fmt.Errorf("the pattern of member %s: %w", state.Clip(id), err)
			}
			for _, name := range topics {
				if matches(name) == (reg.Pattern == "white_list") {
					m.Streams[name] = int(t.Threads)
				}
			}
		default:
			m.Streams[t.Topic] = int(t.Threads)
		}
	}
	return m, nil
}

// maxStreams bounds what one registration makes us compute; nobody has as many threads.
const maxStreams = 10_000

// maxAllStreams bounds it for a group, over all topics.
const maxAllStreams = 200_000

// usualID is for how many bytes of a member's id each of its streams counts once more: their names repeat it.
const idBytesPerStream = 256

// javaPattern is a topic filter as kafka.consumer.TopicFilter reads it: quotes and blanks are dropped, a comma is an alternative,
// and the whole name must match. What Java and Go read differently is refused.
func javaPattern(raw string) (func(topic string) bool, error) {
	p := topicfilter.Old(raw)
	if strings.Contains(p, "&&") || nestedClass(p) {
		return nil, fmt.Errorf("%q uses character class operations that only Java supports", state.Clip(raw))
	}
	re, err := topicfilter.Compile(p)
	if err != nil {
		return nil, fmt.Errorf("%q is not a supported regular expression: %w", state.Clip(raw), err)
	}
	return re.Match, nil
}

// TooCostly tells of a consumer whose pattern took too much for a topic: MembersOf has taken that topic as not matched.
func TooCostly(members []Consumer) error {
	for _, m := range members {
		if reg := m.Registration; reg.Pattern != "static" && len(reg.Topics) == 1 {
			if err := topicfilter.Check(topicfilter.Old(reg.Topics[0].Topic), topicfilter.All); err != nil {
				return fmt.Errorf("the pattern of member %s: %q is not a supported regular expression: %w", state.Clip(m.ID), state.Clip(reg.Topics[0].Topic), err)
			}
		}
	}
	return nil
}

// nestedClass reports a '[' inside a character class: a union in Java, a literal or a named class in Go.
func nestedClass(p string) bool {
	in := false
	for i := 0; i < len(p); i++ {
		switch p[i] {
		case '\\':
			i++
		case '[':
			if in {
				return true
			}
			in = true
			if rest := strings.TrimPrefix(p[i+1:], "^"); strings.HasPrefix(rest, "]") {
				return true // a literal ']' in Go, and for Java the class goes on
			}
		case ']':
			in = false
		}
	}
	return false
}

// Consumer is a child of /consumers/<group>/ids.
type Consumer struct {
	ID           string
	Registration state.Registration
}

// MembersOf counts all consumers of a group. With two dialects nobody can: each side counts the other otherwise.
func MembersOf(members []Consumer, topics []string) ([]Member, error) {
	var out []Member
	all := 0
	for _, r := range members {
		m, err := memberFrom(r.ID, r.Registration, topics)
		if err != nil {
			return nil, err
		}
		for _, n := range m.Streams {
			all += n * (1 + len(m.ID)/idBytesPerStream)
		}
		if all > maxAllStreams {
			return nil, fmt.Errorf("the group's members request more than %d streams in total", maxAllStreams)
		}
		if len(out) > 0 && out[0].KafkaNode != m.KafkaNode {
			return nil, fmt.Errorf("members %s and %s use client libraries with incompatible assignment algorithms", state.Clip(out[0].ID), state.Clip(m.ID))
		}
		out = append(out, m)
	}
	return out, nil
}

// MembersShown is MembersOf for a list of members as it is shown, with its placeholders.
func MembersShown(group string, all []Consumer, names []string) ([]Member, error) {
	real := slices.DeleteFunc(slices.Clone(all), func(r Consumer) bool { return IsPlaceholder(group, r.ID) })
	members, err := MembersOf(real, names)
	if err != nil {
		return nil, err
	}
	standing, err := MembersOf(slices.DeleteFunc(all, func(r Consumer) bool { return !IsPlaceholder(group, r.ID) }), names)
	return append(members, standing...), err
}

// Claim is an owner znode, or the wish for one.
type Claim struct {
	Topic     string
	Partition int32
	Thread    string
}

// Learn keeps the assignors that lead to what consumers claim who were shown these members (placeholders included). When none of the set does,
// all others are tried. fits is false when none does at all: then the consumers do not agree with each other, or use what nobody here knows.
func (p Assignors) Learn(members []Member, partitions map[string][]int32, claims []Claim) (left Assignors, fits bool) {
	all := AnyAssignor
	if slices.ContainsFunc(members, func(m Member) bool { return m.KafkaNode }) {
		p, all = Range.Only(), Range.Only()
	}
	if len(claims) == 0 {
		return p, true
	}
	for _, among := range []Assignors{p, all} {
		for _, s := range among.List() {
			shares, err := s.Share(members, partitions)
			if err == nil && !slices.ContainsFunc(claims, func(c Claim) bool { return shares[c.Topic][c.Partition] != c.Thread }) {
				left |= s.Only()
			}
		}
		if left != 0 {
			return left, true
		}
	}
	return p, false
}
