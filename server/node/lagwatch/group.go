package lagwatch

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file supplies package lag, which explains why a group lags, with a group's sides and their fetches.
// The sides are its ZooKeeper-based and its Kafka-protocol members, and a sender is a class of clients whose fetches
// can be a member's. The detector of stalls follows only one side of each group (sides.go), so only that side
// has a history.

// Side is a group whose sides are shared, or one of its separate sides, as package lag measures it.
type Side struct {
	ZooKeeper bool // it is a separate ZooKeeper side
	Sample    lag.Sample

	group   string
	checked bool // by the detector
	readers readers
	owners  *attribution

	heldElsewhere map[sender]map[id.TopicPartition][]string // caches otherHolders
}

// sidesOf returns the sides of a group that are in use, without their logs. now is the date.
// A side's readers map each partition to its owner, and to the senders whose fetches can be that owner's.
func sidesOf(v *state.View, group string, now time.Time) (sides []Side) {
	g, exists := v.Group(group)
	if !exists || g.Share {
		return nil
	}
	owners := newAttribution(v)
	for _, measured := range groupcoord.MeasureLag(v, group, nil) {
		s := Side{ZooKeeper: measured.Kind == groupcoord.ZooKeeperSide, group: group, owners: owners}
		s.readers = owners.readersOfSide(groupSide{g, s.ZooKeeper})
		s.Sample.Hosts = map[string]string{}
		if s.ZooKeeper {
			v.SeparateMembers(group, s.addConsumer(v))
			s.checked = measured.Live && len(g.Members) == 0 && !hasLaterKafkaCommit(v, group, measured.Partitions)
		} else {
			for _, m := range g.Members {
				s.Sample.Hosts[state.Clip(m.ID)] = m.Host
			}
			v.Members(group, s.addConsumer(v))
			s.checked = !checksZooKeeperSide(v, group)
		}
		if s.ZooKeeper && s.checked {
			sides = nil // this side includes the offsets of the Kafka side, which has no members
		}
		s.addPartitions(measured.Partitions, now)
		sides = append(sides, s)
	}
	return sides
}

// hasLaterKafkaCommit reports whether the detector follows another offset than a ZooKeeper side's own in some partition.
func hasLaterKafkaCommit(v *state.View, group string, partitions []groupcoord.LagPartition) bool {
	return slices.ContainsFunc(partitions, func(p groupcoord.LagPartition) bool {
		later, exists := groupcoord.LaterCommit(v, group, p.Topic, p.Partition)
		return exists && later.Offset != p.Committed
	})
}

func (s *Side) addConsumer(v *state.View) func(string, *state.Znode) bool {
	return func(memberID string, z *state.Znode) bool {
		s.Sample.Hosts[state.Clip(memberID)] = hostOf(v, z)
		return true
	}
}

func (s *Side) addPartitions(partitions []groupcoord.LagPartition, now time.Time) {
	for _, measured := range partitions {
		p := lag.Partition{TopicPartition: measured.TopicPartition, Committed: measured.Committed, Optional: measured.Optional,
			Stopped: measured.Stopped}
		if measured.Commit != nil {
			p.CommitAge = max(now.Sub(time.UnixMilli(measured.Commit.Mtime)), 0)
		}
		switch {
		case measured.Gone:
		case measured.Unsubscribed:
			s.Sample.Unsubscribed = append(s.Sample.Unsubscribed, p)
		default:
			p.Owner = state.Clip(s.readers.of(p.TopicPartition).Member)
			s.Sample.Partitions = append(s.Sample.Partitions, p)
		}
	}
}

// addStalls gives the side's partitions their verdict. That can be one sample old, so the members may have left.
func (s *Side) addStalls(stalls []display.Stall) {
	byPartition := map[id.TopicPartition]*display.Stall{}
	for i, stall := range stalls {
		if stall.Group == s.group && len(s.Sample.Hosts) > 0 {
			byPartition[id.TopicPartition{Topic: stall.Topic, Partition: stall.Partition}] = &stalls[i]
		}
	}
	for i, p := range s.Sample.Partitions {
		s.Sample.Partitions[i].Stall = byPartition[p.TopicPartition]
	}
}

// ownFetches returns those fetches of a partition that can be the side's.
func (s *Side) ownFetches(tp id.TopicPartition, fetches []lag.Fetch) (own []lag.Fetch) {
	senders := s.readers.of(tp).senders
	isOwn := func(from sender) bool { return slices.Contains(senders, from) }
	for _, f := range fetches {
		isSelfAssigned := len(s.Sample.Hosts) == 0 && s.isCommitters(tp, f)
		if isSelfAssigned || slices.ContainsFunc(s.owners.sendersOf(client{f.ClientID, f.Host}), isOwn) {
			own = append(own, f)
		}
	}
	return s.withoutContested(tp, own)
}

// isCommitters reports whether a fetch has the client ID and address of a partition's last commit. That is all that
// links a consumer without membership to its group. A member of another group that owns the partition takes precedence.
func (s *Side) isCommitters(tp id.TopicPartition, f lag.Fetch) bool {
	v := s.owners.view
	o, committed := committedOffset(v, s.group, tp.Topic, tp.Partition)
	if !committed || o.By != state.ClientKey(f.ClientID)+"@"+f.Host {
		return false
	}
	return len(s.otherHolders(tp, f)) == 0
}

// otherHolders returns the other groups in which a member with a fetch's client ID and address holds a partition.
func (s *Side) otherHolders(tp id.TopicPartition, f lag.Fetch) []string {
	v, client := s.owners.view, newSender(kafkaMember, f.ClientID, f.Host)
	if s.heldElsewhere[client] == nil {
		held := map[id.TopicPartition][]string{}
		for g := range v.Groups {
			for _, m := range g.Members {
				isOwn := g.Name == s.group && !s.ZooKeeper
				if isOwn || m.Client != f.ClientID || m.Host != f.Host {
					continue
				}
				partitions, _ := heldBy(v, g, m)
				for _, tp := range partitions {
					held[tp] = append(held[tp], g.Name)
				}
			}
		}
		if s.heldElsewhere == nil {
			s.heldElsewhere = map[sender]map[id.TopicPartition][]string{}
		}
		s.heldElsewhere[client] = held
	}
	return s.heldElsewhere[client][tp]
}

// withoutContested removes the fetches of each client ID whose connections could all be those of other groups'
// members. One of the members is then dead or does not fetch, and nothing shows which.
func (s *Side) withoutContested(tp id.TopicPartition, fetches []lag.Fetch) []lag.Fetch {
	byClient := map[client][]lag.Fetch{}
	for _, f := range fetches {
		byClient[client{f.ClientID, f.Host}] = append(byClient[client{f.ClientID, f.Host}], f)
	}
	contested := map[client]bool{}
	for who, connections := range byClient {
		furthest := slices.MaxFunc(connections, func(a, b lag.Fetch) int { return cmp.Compare(a.Reached, b.Reached) })
		rivals := 0
		for _, group := range s.otherHolders(tp, furthest) {
			// A member does not fetch below its group's commit.
			if o, committed := committedOffset(s.owners.view, group, tp.Topic, tp.Partition); !committed || o.Offset <= furthest.Reached {
				rivals++
			}
		}
		contested[who] = rivals >= len(connections)
	}
	return slices.DeleteFunc(fetches, func(f lag.Fetch) bool { return contested[client{f.ClientID, f.Host}] })
}
