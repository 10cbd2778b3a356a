package predict

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// memberFrom interprets a registration as the other consumers do. Patterns are matched against
// topics, the children of /brokers/topics. It fails if the member makes the assignment
// unpredictable.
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

// maxStreams limits the work that one subscription can cause. No real consumer has that many
// threads.
const maxStreams = 10_000

// maxAllStreams limits a group's streams over all topics.
const maxAllStreams = 200_000

// idBytesPerStream charges each stream once more per this many bytes of member ID, which every
// thread ID repeats.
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

// TooCostly returns an error if a member's pattern exceeded the matching budget for some topic.
// MembersOf treats such a topic as not matched.
func TooCostly(members []Consumer) error {
	for _, m := range members {
		if reg := m.Registration; reg.Pattern != "static" && len(reg.Topics) == 1 {
			if err := topicfilter.Check(topicfilter.Old(reg.Topics[0].Topic), topicfilter.All); err != nil {
				return fmt.Errorf("the pattern of member %s: %q is not a supported regular expression: %w",
					state.Clip(m.ID), state.Clip(reg.Topics[0].Topic), err)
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
				return true // Go reads a literal ']', while Java is still inside the class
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

// MembersOf converts a group's consumers to Members. It fails if they mix client libraries, which
// count each other's threads differently.
func MembersOf(members []Consumer, topics []string) ([]Member, error) {
	var out []Member
	all := 0
	streams := 0 // of the previous member
	for i, r := range members {
		var m Member
		if i > 0 && sameRegistration(r.Registration, members[i-1].Registration) {
			m = Member{ID: r.ID, Streams: out[i-1].Streams, KafkaNode: out[i-1].KafkaNode}
		} else {
			var err error
			if m, err = memberFrom(r.ID, r.Registration, topics); err != nil {
				return nil, err
			}
			streams = 0
			for _, n := range m.Streams {
				streams += n
			}
		}
		all += streams * (1 + len(m.ID)/idBytesPerStream)
		if all > maxAllStreams {
			return nil, fmt.Errorf("the group's members request more than %d streams in total", maxAllStreams)
		}
		if len(out) > 0 && out[0].KafkaNode != m.KafkaNode {
			return nil, fmt.Errorf("members %s and %s use client libraries with incompatible assignment algorithms",
				state.Clip(out[0].ID), state.Clip(m.ID))
		}
		out = append(out, m)
	}
	return out, nil
}

func sameRegistration(a, b state.Registration) bool {
	return a.Dialect == b.Dialect && a.Pattern == b.Pattern && slices.Equal(a.Topics, b.Topics)
}

// MembersShown is MembersOf for a published member list, which includes placeholders.
func MembersShown(group string, all []Consumer, names []string) ([]Member, error) {
	real := slices.DeleteFunc(slices.Clone(all), func(r Consumer) bool { return IsPlaceholder(group, r.ID) })
	members, err := MembersOf(real, names)
	if err != nil {
		return nil, err
	}
	standing, err := MembersOf(slices.DeleteFunc(all, func(r Consumer) bool { return !IsPlaceholder(group, r.ID) }), names)
	return append(members, standing...), err
}

// Claim is an existing or requested owner znode.
type Claim struct {
	Topic     string
	Partition int32
	Thread    string
}

// Learn narrows p to the assignors consistent with claims, given the published members (including
// placeholders). If none is, it tries all assignors. fits is false if that fails too: the consumers
// disagree, or use an unknown assignor.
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
