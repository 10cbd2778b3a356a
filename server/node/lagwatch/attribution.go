package stall

import (
	"strings"
	"unique"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A fetch names no group. Each one is therefore filed under at most three senders, and a group looks up the
// senders that can be its own. No group visits the fetches of a partition, which keeps the cost linear even
// if all groups use one client ID. In doubt, a fetch counts as the group's.

// sender is a set of connections. It is interned, because it is a map key for every fetch position.
type sender = unique.Handle[senderName]

type senderName struct {
	kind       senderKind
	name, host string
}

func newSender(kind senderKind, name, host string) sender {
	return unique.Make(senderName{kind, name, host})
}

type senderKind int

const (
	kafkaMember     senderKind = iota // has the client ID and address of a Kafka-protocol member
	memberOfGroup                     // the same, for any member of the named group and no other group
	memberOfSeveral                   // the same, for members of several groups
	namedAfterGroup                   // has a group's name as its client ID, the default of a JVM consumer
	unidentified                      // belongs to no group in those ways; only its address is known
	committer                         // has the client ID and address of a commit (state.Offset.By); only an Attribution uses it
)

// activity summarizes the fetches of one partition by some senders.
type activity struct {
	fetched bool      // at least once, on a connection that is still open
	moved   bool      // to an offset that the client did not have in the previous sample
	movedTo id.Offset // the highest such offset
	atEnd   bool      // nothing is left to fetch from this broker
}

func (a activity) or(b activity) activity {
	return activity{
		fetched: a.fetched || b.fetched,
		moved:   a.moved || b.moved,
		movedTo: max(a.movedTo, b.movedTo),
		atEnd:   a.atEnd || b.atEnd,
	}
}

// ledPartition is a partition that this broker leads, in one sample.
type ledPartition struct {
	log      Log
	bySender map[sender]activity // nil until it is needed
}

// activityOf sums up the senders' fetches of a partition that this broker leads.
func (x *fetchIndex) activityOf(tp id.TopicPartition, senders []sender) (sum activity) {
	p := x.partition(tp)
	if p.bySender == nil {
		p.bySender = x.summarize(tp, p.log)
	}
	for _, s := range senders {
		sum = sum.or(p.bySender[s])
	}
	return sum
}

// fetchIndex files the fetches of one sample by partition and sender, on first use.
type fetchIndex struct {
	sample     Sample
	previous   map[id.TopicPartition][]Fetch
	membership map[sender]sender                   // from kafkaMember to memberOfGroup or memberOfSeveral
	senders    map[senderName][]sender             // caches sendersOf
	partitions map[id.TopicPartition]*ledPartition // nil values: not led here
}

func newFetchIndex(s Sample, previous map[id.TopicPartition][]Fetch) *fetchIndex {
	x := &fetchIndex{sample: s, previous: previous, membership: map[sender]sender{}, senders: map[senderName][]sender{},
		partitions: map[id.TopicPartition]*ledPartition{}}
	for g := range s.View.Groups {
		for _, m := range g.Members {
			client := newSender(kafkaMember, m.Client, m.Host)
			membership := newSender(memberOfGroup, g.Name, "")
			if other, known := x.membership[client]; known && other != membership {
				membership = newSender(memberOfSeveral, "", "")
			}
			x.membership[client] = membership
		}
	}
	return x
}

// sendersOf returns the senders under which a fetch is filed.
func (x *fetchIndex) sendersOf(f Fetch) []sender {
	name := senderName{kafkaMember, f.ClientID, f.Host}
	senders, known := x.senders[name]
	if known {
		return senders
	}
	client := unique.Make(name)
	membership, isMember := x.membership[client]
	if isMember {
		senders = append(senders, client, membership)
	}
	// Before 0.8.2, the thread's name follows a JVM consumer's client ID.
	group, _, _ := strings.Cut(f.ClientID, "-ConsumerFetcherThread")
	if _, exists := x.sample.View.Group(group); exists {
		senders = append(senders, newSender(namedAfterGroup, group, ""))
	}
	if !isMember && !hasConsumers(x.sample.View, group) {
		senders = append(senders, newSender(unidentified, "", f.Host))
	}
	x.senders[name] = senders
	return senders
}

// partition returns nil for a partition that this broker does not lead.
func (x *fetchIndex) partition(tp id.TopicPartition) *ledPartition {
	p, known := x.partitions[tp]
	if known {
		return p
	}
	log, leads := x.sample.Log(tp)
	if leads {
		p = &ledPartition{log: log}
	}
	x.partitions[tp] = p
	return p
}

func (x *fetchIndex) summarize(tp id.TopicPartition, log Log) map[sender]activity {
	repeated := make(map[Fetch]bool, len(x.previous[tp]))
	for _, f := range x.previous[tp] {
		repeated[f] = true
	}
	bySender := make(map[sender]activity, 2*len(x.sample.Fetches[tp])) // a member's fetch has two senders
	for _, f := range x.sample.Fetches[tp] {
		a := activity{fetched: true, moved: !repeated[f], atEnd: log.needsNoFetch(f.Offset)}
		if a.moved {
			a.movedTo = f.Offset
		}
		for _, s := range x.sendersOf(f) {
			bySender[s] = bySender[s].or(a)
		}
	}
	return bySender
}

// needsNoFetch reports whether a client at an offset has read everything, or reads from another replica.
func (l Log) needsNoFetch(offset id.Offset) bool {
	return offset < 0 || l.LastStable <= offset && offset <= l.HighWatermark
}
