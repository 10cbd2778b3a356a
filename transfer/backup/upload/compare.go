package upload

import (
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// This file finds the ways in which a chain can hold other records than the log.

// compareWithLog examines the previous chain before the job continues it. It sets j.Renew if the chain
// predates a restore that skipped records, and j.logLostRecords if a new leader lacks records of the chain.
func (j *job) compareWithLog(v *state.View) error {
	t, ok := v.TopicByID(j.Topic)
	if !ok {
		return nil
	}
	row, _ := v.Partition(t.Name, j.Partition)
	c := &j.Previous
	if inherited := c.LeaderEpoch < row.WritableEpoch; inherited { // from a restore, or from mirroring
		// The chain still refers to the objects that the restore had to skip.
		j.Renew = j.Renew || len(v.RestoreGaps(j.Topic, j.Partition)) > 0
		return nil
	}
	hasRecords := c.End > max(c.Start, j.start)
	// A leader never truncates its own log, and a mirrored topic may be rewound on purpose.
	if !hasRecords || j.mirrored || c.LeaderEpoch == j.cut.LeaderEpoch {
		return nil
	}
	isPrefix, err := j.isPrefixOfLog(c)
	j.logLostRecords = !isPrefix
	return err
}

// revivesRecords reports whether tiering would adopt segment objects of c that may have records
// which compaction has removed from the log. Such a chain remains a valid backup, but must not
// become the tier row; a draft replaces it. Tiered topics are not compacted, so a chain that was
// sealed entirely under tiering is current.
func (j *job) revivesRecords(c *format.Chain) bool {
	if !j.cut.Tiered || j.hasRemote() || c.Manifest.Key == "" {
		return false
	}
	replacedBy, _ := j.cut.Log.Compaction()
	everCompacted := max(j.cut.Cleaned, replacedBy) > c.Start
	compactedSinceRead := j.cut.Cleaned > max(c.Cleaned, c.Start)
	return everCompacted && !c.Tiered || compactedSinceRead
}

// rowIsOutdated reports whether a metadata recovery has left evicted records outside the tier row.
func (j *job) rowIsOutdated() bool {
	return j.row != j.committed || j.hasRemote() && j.row.End < j.cut.Start
}
