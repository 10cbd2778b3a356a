package lagwatch

import (
	"iter"
	"strings"
	"unique"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A fetch names no group. Each one is therefore filed under at most four senders, and a group looks up the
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
	committer                         // has the client ID and address of a commit (state.Offset.By)
)

// client is the client ID and address of some connections.
type client struct{ id, host string }

// attribution decides which groups a fetch can belong to. It is not safe for concurrent use.
type attribution struct {
	view        *state.View
	memberships map[sender]sender   // from kafkaMember to memberOfGroup or memberOfSeveral; nil until it is needed
	senders     map[client][]sender // caches sendersOf

	// Callers visit one side after another, so only the last side's readers are kept.
	side    groupSide
	readers readers
}

type groupSide struct {
	group     *state.Group
	zooKeeper bool
}

func newAttribution(v *state.View) *attribution {
	return &attribution{view: v, senders: map[client][]sender{}}
}

// membershipOf returns the memberOfGroup or memberOfSeveral that includes a kafkaMember.
func (a *attribution) membershipOf(member sender) (membership sender, isMember bool) {
	if a.memberships == nil {
		a.memberships = membershipsIn(a.view)
	}
	membership, isMember = a.memberships[member]
	return membership, isMember
}

func membershipsIn(v *state.View) map[sender]sender {
	memberships := map[sender]sender{}
	for g := range v.Groups {
		for _, m := range g.Members {
			member := newSender(kafkaMember, m.Client, m.Host)
			membership := newSender(memberOfGroup, g.Name, "")
			if other, known := memberships[member]; known && other != membership {
				membership = newSender(memberOfSeveral, "", "")
			}
			memberships[member] = membership
		}
	}
	return memberships
}

// sendersOf returns the senders that include a client. The result is shared.
func (a *attribution) sendersOf(c client) []sender {
	senders, known := a.senders[c]
	if known {
		return senders
	}
	member := newSender(kafkaMember, c.id, c.host)
	membership, isMember := a.membershipOf(member)
	if isMember {
		senders = append(senders, member, membership)
	}
	// Before 0.8.2, the thread's name follows a JVM consumer's client ID.
	group, _, _ := strings.Cut(c.id, "-ConsumerFetcherThread")
	if _, exists := a.view.Group(group); exists {
		senders = append(senders, newSender(namedAfterGroup, group, ""))
	}
	if !isMember && !hasConsumers(a.view, group) {
		senders = append(senders, newSender(unidentified, "", c.host))
	}
	senders = append(senders, newSender(committer, state.ClientKey(c.id)+"@"+c.host, ""))
	a.senders[c] = senders
	return senders
}

// ownSenders yields the senders of a partition's reader for a side, and the client of its last commit.
func (a *attribution) ownSenders(s *groupcoord.LagSide, p *groupcoord.LagPartition) iter.Seq[sender] {
	return func(yield func(sender) bool) {
		side := groupSide{s.Group, s.Kind == groupcoord.ZooKeeperSide}
		if side != a.side {
			a.side, a.readers = side, a.readersOfSide(side)
		}
		for _, own := range a.readers.of(p.TopicPartition).senders {
			if !yield(own) {
				return
			}
		}
		if p.Commit != nil {
			yield(newSender(committer, p.Commit.By, ""))
		}
	}
}

// readersOfSide is readersOf for one side of a group.
func (a *attribution) readersOfSide(side groupSide) readers {
	if side.zooKeeper {
		return a.readersOf(&state.Group{Name: side.group.Name})
	}
	return a.readersOf(side.group)
}
