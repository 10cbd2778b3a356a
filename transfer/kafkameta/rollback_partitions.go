package kafkameta

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file decides on which replicas each partition returns to Kafka, and which brokers can supply its records.
// Every present replica completes its log from one authoritative log during the export, and so returns in sync.
// That log may be on a broker that is no replica in Kafka, such as the leader of a move that is cancelled.

// Holders lists the brokers that may have a partition's authoritative log.
type Holders struct {
	// Leader has that log, unless it has lost it. It is NoBroker if only a comparison of the Candidates can tell.
	Leader id.BrokerID
	// Candidates take part in the rollback, and the newest of their logs has all committed records.
	// There are none if the metadata cannot show that for any set of participating brokers.
	Candidates []id.BrokerID
	// Replicas are those in barnabas, including the ones that a reassignment adds or removes.
	Replicas []id.BrokerID
}

// Placement describes a partition that returns on other replicas than it has in barnabas.
type Placement struct {
	Assignment
	Reason string `json:"reason"`
}

func (p Placement) String() string {
	noun := "brokers"
	if len(p.Replicas) == 1 {
		noun = "broker"
	}
	return fmt.Sprintf("%s returns on %s %s, because %s", partitionName(p.Topic, p.Partition), noun, brokerList(p.Replicas), p.Reason)
}

func brokerList(brokers []id.BrokerID) string {
	names := make([]string, len(brokers))
	for i, b := range brokers {
		names[i] = brokerName(b)
	}
	return strings.Join(names, ",")
}

// present returns those of the brokers that take part.
func (p *planner) present(brokers []id.BrokerID) []id.BrokerID {
	return slices.DeleteFunc(slices.Clone(brokers), p.absent)
}

func except(all, some []id.BrokerID) []id.BrokerID {
	return slices.DeleteFunc(slices.Clone(all), func(b id.BrokerID) bool { return slices.Contains(some, b) })
}

// planPartition chooses a partition's replicas, leader and ISR in Kafka, and reports if its records are at risk.
func (p *planner) planPartition(t *state.Topic, n int32, row *state.Partition) Partition {
	name := partitionName(t.Name, n)
	holders := p.findHolders(row)
	if _, restoring := p.view.RestoreTarget(t.ID, n); restoring { // requireLocalRecords reports it
		holders = Holders{Leader: id.NoBroker, Replicas: row.Replicas}
	} else if len(holders.Candidates) == 0 {
		p.unheld = append(p.unheld, id.TopicPartition{Topic: t.Name, Partition: n})
	}
	p.Holders[name] = holders

	replicas, reason := p.endMove(row, holders)
	if len(p.present(replicas)) == 0 && p.AcceptsLoss(t.Name) {
		replicas, reason = p.standIns(n, row, len(replicas)), "none of its replicas takes part"
	}
	if reason != "" {
		p.Placements = append(p.Placements, Placement{Assignment{t.Name, n, replicas}, reason})
	}
	out := Partition{Replicas: replicas, ISR: p.present(replicas), Leader: row.Leader, LeaderEpoch: row.LeaderEpoch + 1}
	if p.Present == nil { // no replica completes its log
		out.ISR = row.ISR
	}
	if holders.Leader != id.NoBroker {
		out.Leader = holders.Leader
	}
	if len(out.ISR) > 0 && !slices.Contains(out.ISR, out.Leader) {
		out.Leader = out.ISR[0]
	}
	// These cases protect the partition from an unclean election of a replica outside its ISR.
	switch {
	case !underReplicated(out), len(out.ISR) == 0:
	case p.Present == nil: // ZooKeeper is already written
		p.warn("Kafka may elect an out-of-sync replica of these partitions when it starts, and lose records",
			"start Kafka with unclean.leader.election.enable=false until the replicas have caught up", name)
	default: // whatever the default is here, Kafka's controller may run another release or have another file
		p.cleanOnly[t.Name] = true
		p.warn("topics get unclean.leader.election.enable=false, so that Kafka elects no replica that was not rolled back", cleanOnlyRemedy, t.Name)
	}
	return out
}

func (p *planner) findHolders(row *state.Partition) Holders {
	h := Holders{Leader: id.NoBroker, Replicas: row.Replicas}
	// Unsure means that the metadata cannot tell which replica has the longest log. The replicas in Eligible are
	// outside the ISR, but have every committed record.
	anyMayBeLongest := len(row.ISR) == 0 || row.Unsure
	switch {
	case anyMayBeLongest && slices.ContainsFunc(row.Replicas, p.absent):
	case anyMayBeLongest:
		h.Candidates = row.Replicas
	case row.Unclean: // the leader has yet to compare its log with those of the live replicas
		h.Candidates = p.present(row.Replicas)
	default:
		h.Candidates = p.present(slices.Concat(row.ISR, row.Eligible))
		if slices.Contains(h.Candidates, row.Leader) {
			h.Leader = row.Leader
		} else if len(h.Candidates) > 0 {
			h.Leader = h.Candidates[0]
		}
	}
	return h
}

// endMove returns a partition's replicas in Kafka, and the reason if a reassignment was in progress. That is
// completed if nothing remains to be copied, and otherwise cancelled, so that the pause need not wait for the copy.
func (p *planner) endMove(row *state.Partition, h Holders) (replicas []id.BrokerID, reason string) {
	if !row.Reassigned() {
		return row.Replicas, ""
	}
	var complete []id.BrokerID // known to have all committed records
	if h.Leader != id.NoBroker {
		complete = h.Candidates
	}
	target, origin := row.Target(), except(row.Replicas, row.Adding)
	if len(except(target, complete)) == 0 {
		return target, "its move has copied all records"
	}
	cancelled := "its move to " + brokerList(target) + " is cancelled"
	onlyAddedAreComplete := len(complete) > 0 && len(except(complete, row.Adding)) == 0
	if onlyAddedAreComplete {
		return slices.Concat(complete, origin), cancelled + ", and only added replicas are known to have all records"
	}
	return origin, cancelled
}

// standIns returns up to factor replicas for a partition whose own are all absent. Those that a move has added
// come first, because they may have a part of its log.
func (p *planner) standIns(n int32, row *state.Partition, factor int) []id.BrokerID {
	added := p.present(row.Replicas)
	first := int(n) % max(len(p.Present), 1)
	roundRobin := slices.Concat(p.Present[first:], p.Present[:first])
	all := slices.Concat(added, except(roundRobin, added))
	if len(all) == 0 { // no broker takes part, which the caller reports
		return row.Replicas
	}
	return all[:min(factor, len(all))]
}
