package main

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/audit"
	"github.com/barnabas-mq/barnabas/integration/internal/plan"
	"github.com/barnabas-mq/barnabas/internal/id"
)

// audit runs the checks of safety after the last episode.
func (r *run) audit() {
	r.finishWorkloads()
	final := map[string][]check.Record{}
	for _, p := range r.probes {
		if final[p.topic] == nil {
			final[p.topic] = r.readAll(p.topic)
		}
		r.checkLosses(p, final[p.topic])
		if r.Config.isMigrated() {
			r.checkOldReads(p, final[p.topic])
		}
	}
	r.checkKafkaFiles()
	r.checkLockWasHeld()
	r.checkWideLosses()
	if r.saved != nil {
		for _, f := range check.NoLoss(r.saved, r.readAll(savedTopic)) {
			r.violate(f.Rule, "%s", f.What)
		}
	}
	if r.ctx.Err() == nil {
		r.compareReplicas()
	}
	if r.ctx.Err() == nil && !r.Config.OnlyProbes { // this needs real files, and the monitor has compared the states
		if err := audit.CompareMetadata(r.memberNodes()); err != nil {
			r.violate("metadata differs", "%v", err)
		}
	}
}

func (r *run) finishWorkloads() {
	if r.load == nil {
		r.sleep(probeInterval) // the last acks=1 records replicate
		return
	}
	verdict, err := r.load.Finish(r.ctx)
	if len(verdict.Faults) > 0 {
		r.violate(verdict.Faults[0].Rule, "%s", verdict.Faults[0].What)
	} else if err != nil {
		r.violate("final read", "%v", err)
	}
	if r.mixed != nil {
		r.finishMixedGroups(r.readAll(r.groupTopic))
	}
}

func (r *run) readAll(topic string) (all []check.Record) {
	records, err := verify.Read(r.ctx, topic, patience, harness.ClientOptions(r.brokers())...)
	if err != nil {
		r.violate("final read", "%v", err)
	}
	for _, rec := range records {
		all = append(all, check.NewRecord("final", rec.Topic, rec.Partition, rec.Offset, rec.Key, rec.Value))
	}
	return all
}

func (r *run) checkLosses(p *probe, final []check.Record) {
	stored := map[check.Place]uint32{}
	for _, rec := range final {
		stored[rec.Place()] = rec.CRC
	}
	elections := r.monitor.uncleanElections(p.partitionID)
	for _, f := range check.NoLoss(p.imported, final) {
		if !p.mayLoseUncleanly(r.began, elections) {
			r.violate(f.Rule, "%s", f.What)
		}
		r.count(uncleanElection)
	}
	for _, a := range p.acked {
		if crc, found := stored[a.Place()]; found && crc == a.CRC {
			continue
		}
		excuse := r.acksOneExemption(p, a)
		switch {
		case p.mayLoseUncleanly(a.at, elections):
			r.count(uncleanElection)
		case p.acks != 1:
			r.violate("lost", "%v, which node %d acknowledged at %.3f s", a.Place(), a.broker, a.at.Sub(r.began).Seconds())
		case excuse == none:
			r.violate("acks=1 loss", "%v is lost, which node %d acknowledged at %.3f s, although it did not fail around then", a.Place(), a.broker, a.at.Sub(r.began).Seconds())
		default:
			r.count(excuse)
		}
	}
}

// acksOneExemption returns why a record that was acknowledged with acks=1 may be lost, or none.
func (r *run) acksOneExemption(p *probe, a ack) exemption {
	excuse := mayLose(a, r.Config.slack(), r.past)
	switch {
	case excuse != none:
		return excuse
	case overlapsReassignments(a, r.moves, r.past):
		return overlappingMoves
	case wasFencedByMistake(a, r.monitor.committedMistakenFences(), r.past):
		return fencedByMistake
	case lostItsController(a, r.Config.slack(), r.monitor.wonElections(), r.past):
		return unreachableController
	case r.monitor.wasFencedLate(a):
		return fencedLate
	case passedToAFaultyBroker(a, r.monitor.successions(p.partitionID), r.past):
		return faultySuccessor
	}
	return none
}

type period struct{ from, to time.Time }

func (p period) contains(t time.Time) bool { return !t.Before(p.from) && !t.After(p.to) }

// mayLoseUncleanly reports whether a record of the given time was at risk, and an unclean election took place.
func (p *probe) mayLoseUncleanly(acked time.Time, elections []time.Time) bool {
	return slices.ContainsFunc(p.lossy, func(in period) bool { return in.contains(acked) && slices.ContainsFunc(elections, in.contains) })
}

// overlapsReassignments reports whether two reassignments began, and a node had a network delay, within
// lossBefore of an acknowledgement (docs/RELIABILITY.md).
func overlapsReassignments(a ack, moves []time.Time, faults []*fault) bool {
	around := period{a.at.Add(-lossBefore), a.at.Add(lossBefore)}
	nearby := slices.DeleteFunc(slices.Clone(moves), func(began time.Time) bool { return !around.contains(began) })
	isDelay := func(f *fault) bool { return f.kind.Effect == plan.Lag && f.overlaps(around.from, around.to) }
	return len(nearby) >= 2 && slices.ContainsFunc(faults, isDelay)
}

// lostItsController reports whether a node that a bridge separates from the acknowledging broker was elected
// controller up to lossAfter before the acknowledgement.
func lostItsController(a ack, slack time.Duration, elections []election, faults []*fault) bool {
	return slices.ContainsFunc(elections, func(e election) bool {
		separates := func(f *fault) bool {
			isBetweenBoth := f.affects(a.broker) && f.affects(e.winner) // only a bridge affects two nodes
			return isBetweenBoth && f.overlaps(e.at, a.at)
		}
		unnoticed := period{e.at, e.at.Add(lossAfter + slack)}
		return e.winner != a.broker && unnoticed.contains(a.at) && slices.ContainsFunc(faults, separates)
	})
}

// mayHaveLostLocked reports whether an unclean election was possible in this episode. The setup has no oracle.
func (r *run) mayHaveLostLocked(p *probe) bool {
	return r.oracle != nil && r.oracle.partitions[p.partitionID].mayHaveLost
}

// noteUncleanElectionsLocked records which partitions may have lost records in the episode that has
// ended. All replicas had the earlier ones, unless a disk was destroyed or a reassignment added
// the replica that was elected (takeovers.go).
func (r *run) noteUncleanElectionsLocked() {
	takeovers := r.monitor.drainTakeovers()
	for _, p := range r.probes {
		if !r.mayHaveLostLocked(p) {
			continue
		}
		atRisk := period{r.recoveredAt, time.Now()}
		takenOver := slices.ContainsFunc(takeovers[p.partitionID], r.oracle.excusesTakeover)
		if r.repairing != 0 || takenOver {
			atRisk.from = r.began
		}
		p.lossy = append(p.lossy, atRisk)
	}
}

// A record that was acknowledged with acks=1 may be lost only if its leader fails up to lossBefore
// later, or failed up to lossAfter earlier. The second covers the time to detect a hung disk or a
// bad link.
const (
	lossBefore = 5 * time.Second
	lossAfter  = 15 * time.Second
)

// isolatedLease is the manual's 1.5 s for which an isolated leader acknowledges records, with a margin.
const isolatedLease = 2 * time.Second

// aftermath is how long after its end a fault may still get a leader replaced.
const aftermath = 4 * time.Second

// fullDiskPause is how long a disk rejects records after space was freed (docs/design/replication.md).
const fullDiskPause = 10 * time.Second

// mayLose returns how the faults excuse the loss of a record that a leader acknowledged with
// acks=1. The time during which another node was impaired, or the leader's link dropped
// records, does not count towards lossBefore, because the followers may have been unable to copy the record.
func mayLose(a ack, slack time.Duration, faults []*fault) exemption {
	leader, acked := a.broker, a.at
	impaired := func(f *fault) bool { return f.node != leader && f.leaves != working || f.Kind == "mtu" }
	copiedBy := acked.Add(lossBefore)
	for _, f := range faults { // in the order of their beginning
		copyTime := lossBefore
		if f.Kind == "full" {
			copyTime += fullDiskPause
		}
		if impaired(f) && f.overlaps(acked, copiedBy) && f.ended.Add(copyTime).After(copiedBy) {
			copiedBy = f.ended.Add(copyTime)
		}
	}
	for _, f := range faults {
		isFailure := func(other *fault) bool {
			return !other.kind.orderly && other.overlaps(f.began.Add(-partialBound), f.ended)
		}
		switch {
		case !f.affects(leader) || f.began.After(copiedBy) || !f.mayBeUnnoticed(a, slack):
		case !f.kind.orderly && f.began.After(acked.Add(lossBefore)):
			return followersImpaired
		case !f.kind.orderly:
			return leaderFailed
		case f.Kind == "restart" && slices.ContainsFunc(faults, isFailure):
			return stopBesideFailure
		}
	}
	return none
}

// mayBeUnnoticed reports whether a leader can acknowledge a record although this fault gets it replaced.
func (f *fault) mayBeUnnoticed(a ack, slack time.Duration) bool {
	lingers := aftermath
	if f.Kind == "full" {
		lingers += fullDiskPause
	}
	hasEnded := !f.ended.IsZero() && !a.at.Before(f.ended)
	isolates := f.Kind == "cut"
	switch {
	case f.Kind == "freeze": // it delays the response, and a process that resumes checks its lease
		return !a.sent.After(f.began)
	case hasEnded && a.sent.Sub(f.ended) > lingers:
		return false
	case isolates && !hasEnded:
		return a.sent.Sub(f.began) <= isolatedLease
	}
	return a.at.Sub(f.began) <= lossAfter+slack
}

// compareReplicas checks that all replicas hold the same bytes.
func (r *run) compareReplicas() {
	for _, t := range r.topics {
		placed := harness.AwaitInSync(r.t, r.brokers(), t.name)[t.name]
		ends, err := r.admin.ListEndOffsets(r.ctx, t.name)
		r.must(err)
		r.must(ends.Error())
		for number, end := range ends[t.name] {
			var replicas []audit.Replica
			for _, node := range placed.Partitions[number].Replicas {
				_, dir := r.replicaDir(int(node), t.name, number)
				replicas = append(replicas, audit.Replica{FS: r.cluster.Node(int(node)).FS(), Dir: dir})
			}
			if err := audit.SameBytes(replicas, id.Offset(end.Offset), filepath.Base(replicas[0].Dir) == r.rotten); err != nil {
				r.violate("replicas differ", "%v", err)
			}
		}
	}
}
