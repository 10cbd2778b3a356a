package migrate

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file applies what the operator leaves out of the adoption: topics (--exclude-topic), the invalid batches of
// a segment (--exclude-corrupt), and lost brokers (--without).

// remembered returns the given list, or else the one from an earlier step of this migration.
func (s *Site) remembered(given, earlier []string) []string {
	if given == nil && s.record.Phase != rolledBack {
		return earlier
	}
	return slices.Compact(slices.Sorted(slices.Values(given)))
}

// excludeTopics validates --exclude-topic, which kafkameta.Parse has applied.
func (pl *planner) excludeTopics(in *inspection) {
	in.plan.ExcludedTopics = in.cluster.Excluded
	for _, name := range pl.ExcludedTopics {
		if kafkameta.Internal(name) {
			in.findings.block("if it is corrupt, use --exclude-corrupt", "the internal topic %s cannot be excluded", name)
		} else if !slices.Contains(in.cluster.Excluded, name) {
			in.findings.block("pass its exact name", "--exclude-topic %q names no topic", name)
		}
	}
	if _, taken := in.cluster.Topic(homeTopic); taken || slices.Contains(in.cluster.Excluded, homeTopic) {
		in.findings.block("move its records to another topic and remove it",
			"the topic %s has the name of the migration's own directories", homeTopic)
	}
}

// excludeCorrupt validates --exclude-corrupt. Records may be given up only if no other replica has them intact.
func (pl *planner) excludeCorrupt(in *inspection) {
	replicas := map[string]int{} // the number on brokers that are not lost, by partition name
	for tp, p := range in.assigned() {
		replicas[partitionName(tp)] = len(slices.DeleteFunc(slices.Clone(p.Replicas), pl.isLost))
	}
	for _, given := range pl.remembered(pl.CorruptSegments, pl.record.CorruptSegments) {
		key := kafkalog.SegmentKey(given)
		partition, file, _ := strings.Cut(key, "/")
		namesAssignedSegment := isSegment(file) && replicas[partition] > 0
		onDisk := slices.IndexFunc(pl.disks, func(d disk) bool { return exists(filepath.Join(d.source, key)) })
		found := namesAssignedSegment && onDisk >= 0
		var mayBeIntactElsewhere bool
		var err error
		if found && replicas[partition] > 1 {
			mayBeIntactElsewhere, err = pl.replicationMayRepair(pl.disks[onDisk], key)
		}
		switch {
		case !found && pl.CorruptSegments == nil: // Kafka has deleted it since
		case !found:
			in.findings.block("pass TOPIC-PARTITION/FILE.log, and only on the host that has it",
				"--exclude-corrupt %q names no segment of this broker", given)
		case err != nil:
			in.findings.block("repeat the command", "cannot read the segment of --exclude-corrupt %q: %v", given, err)
		case mayBeIntactElsewhere:
			in.findings.block("stop this broker, move the directory out of log.dirs and let Kafka replicate it again",
				"--exclude-corrupt does not apply to %s, which has other replicas", partition)
		default:
			in.plan.CorruptSegments = append(in.plan.CorruptSegments, key)
			in.findings.warn("the file stays where it is",
				"the invalid batches of %s are left out, with any transaction markers among them", key)
		}
	}
}

// replicationMayRepair reports whether another replica may have the records of a segment's invalid entries.
// It does not read a segment that an earlier step has accepted, because that would add to the downtime.
func (pl *planner) replicationMayRepair(d disk, key string) (bool, error) {
	if slices.Contains(pl.remembered(nil, pl.record.CorruptSegments), key) {
		return false, nil
	}
	asWritten, err := kafkalog.DamagedAsWritten(d.source, key)
	return !asWritten, err
}

func (o Options) isLost(b id.BrokerID) bool { return slices.Contains(o.Without, b) }

// retiredBrokers returns the brokers of --without that cannot have been a last leader: now or at an
// earlier step, they were down while other brokers led all their partitions.
func (pl *planner) retiredBrokers(c *kafkameta.Cluster) []id.BrokerID {
	// The function returns true for the brokers that may have been a last leader.
	return slices.DeleteFunc(slices.Clone(pl.Without), func(b id.BrokerID) bool {
		isRegistered := slices.ContainsFunc(c.Brokers, func(r kafkameta.Broker) bool { return r.ID == b })
		if isRegistered {
			return true
		}
		mayHaveLed := func(p kafkameta.Partition) bool {
			noSurvivingLeader := p.Leader == id.NoBroker || pl.isLost(p.Leader)
			return slices.Contains(p.Replicas, b) && noSurvivingLeader
		}
		mayHaveLedAny := func(t kafkameta.Topic) bool { return slices.ContainsFunc(t.Partitions, mayHaveLed) }
		retiredEarlier := pl.record.Phase != rolledBack && slices.Contains(pl.record.Retired, b)
		return !retiredEarlier && slices.ContainsFunc(c.Topics, mayHaveLedAny)
	})
}

// excludeLost moves leadership away from the brokers of --without. Where no remaining replica is in
// the ISR it names no leader, so that the first start compares their logs.
func (pl *planner) excludeLost(in *inspection) {
	in.plan.Retired = pl.retiredBrokers(in.cluster)
	in.plan.Without = pl.Without
	in.cluster.Lost = pl.Without
	mayHaveLed := func(b id.BrokerID) bool { return pl.isLost(b) && !slices.Contains(in.plan.Retired, b) }
	var unclean, gone []string
	for _, t := range in.cluster.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			name := partitionName(id.TopicPartition{Topic: t.Name, Partition: int32(i)})
			inSync := slices.DeleteFunc(slices.Clone(p.ISR), pl.isLost)
			alive := slices.DeleteFunc(slices.Clone(p.Replicas), pl.isLost)
			switch {
			case len(alive) == len(p.Replicas): // no replica is lost
			case slices.Contains(alive, p.LastLeader()): // only followers are lost
				p.Leader = p.LastLeader()
				p.ISR = inSync
			case len(inSync) > 0: // every member of the ISR has the committed records
				p.Leader = inSync[0]
				p.ISR = inSync
			case len(alive) == 0:
				gone = append(gone, name)
			default: // no surviving replica is known to be in sync
				lostMayBeAhead := p.LastLeader() != id.NoBroker || slices.ContainsFunc(p.Replicas, mayHaveLed)
				if lostMayBeAhead {
					unclean = append(unclean, name)
				}
				p.Leader = id.NoBroker
				p.ISR = nil
				if len(alive) == 1 { // there is nothing to compare it with
					p.Leader = alive[0]
					p.ISR = alive
				}
			}
		}
	}
	const outOfSync = "no remaining replica of %s is known to be in sync, so the newest records may be lost"
	if len(unclean) > 0 && pl.AcceptDataLoss {
		in.findings.warn("", outOfSync, display.Abbreviate(unclean))
	} else if len(unclean) > 0 {
		in.findings.block("restore the broker, or add --accept-data-loss on every host", outOfSync, display.Abbreviate(unclean))
	}
	if len(gone) > 0 {
		in.findings.block("leave the topic out with --exclude-topic, "+
			"or start a new Kafka broker with the lost ID and migrate it with the others",
			"all replicas of %s are on the brokers of --without", display.Abbreviate(gone))
	}
}
