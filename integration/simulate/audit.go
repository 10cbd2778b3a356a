package main

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/id"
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

// checkLosses checks that the final read has each record that was imported for a probe or acknowledged to it.
// An unclean election may excuse any loss, and the exemptions of acksone.go only that of an acks=1 record.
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
			r.violate("acks=1 loss",
				"%v is lost, which node %d acknowledged at %.3f s, although it did not fail, and its followers could fetch",
				a.Place(), a.broker, a.at.Sub(r.began).Seconds())
		default:
			r.count(excuse)
		}
	}
}

type period struct{ from, to time.Time }

func (p period) contains(t time.Time) bool { return !t.Before(p.from) && !t.After(p.to) }

// mayLoseUncleanly reports whether a record of the given time was at risk, and an unclean election took place.
func (p *probe) mayLoseUncleanly(acked time.Time, elections []time.Time) bool {
	return slices.ContainsFunc(p.lossy, func(in period) bool { return in.contains(acked) && slices.ContainsFunc(elections, in.contains) })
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
			// The last argument marks the partition in which the fault "rot" has flipped a bit.
			if err := audit.SameBytes(replicas, id.Offset(end.Offset), filepath.Base(replicas[0].Dir) == r.rotten); err != nil {
				r.violate("replicas differ", "%v", err)
			}
		}
	}
}
