package restore

import (
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// plan builds the command that restores a point. It does no I/O. source is the metadata in the point's
// snapshot, and target is that of this cluster. The add methods fill in restore, and collect warnings.
type plan struct {
	choice
	source, target *state.View
	place          func(topic string, partitions, replicationFactor int32) ([]*statepb.Assignment, error)
	restore        *statepb.RestoreBackup

	groups                   int
	reduced, partial, tiered []string // topic names, for warnings
}

func (p *plan) addCluster(drill bool) error {
	p.restore.Cluster = true
	deleted := p.target.Deleted()
	var excluded []string
	for i := range p.point.Topics {
		t := &p.point.Topics[i]
		if t.Excluded {
			excluded = append(excluded, t.Name)
		}
		topicID := t.ID
		if deleted[t.ID] { // brokers may still have, or be deleting, logs with that ID
			topicID = newTopicID()
		}
		if err := p.addTopic(t, t.Name, topicID, true); err != nil {
			return err
		}
	}
	p.source.Groups(func(*state.Group) bool { p.groups++; return true })
	var brokers, mirrors []string
	p.source.Configs("brokers", func(c *state.Config) bool {
		if c.Name != state.AllBrokers && len(c.Entries) > 0 {
			brokers = append(brokers, c.Name)
		}
		return true
	})
	for _, m := range p.source.Mirrors() {
		if !m.Finished {
			mirrors = append(mirrors, m.Name)
		}
	}
	p.warnAbout(excluded, "topics with backup.enable=false are restored without records")
	p.warnAbout(brokers, "dynamic settings of individual brokers are not restored")
	p.warnAbout(mirrors, "mirrors are restored paused and without credentials, and their topics stay read-only")
	if drill {
		p.warnAbout(p.tiered, "a drill can read remote records only until the original cluster deletes them")
	}
	return p.finish()
}

func (p *plan) addSingleTopic(req backupapi.Request, name string) error {
	source := req.Topic
	t, ok := p.source.Topic(source)
	if !ok {
		return fmt.Errorf("recovery point %s lacks the metadata of topic %s: choose another with --at", p.point.Name(), source)
	}
	p.addGroupsOf(t, name == source || req.WithOffsets)
	p.warnLostRecords(source)
	// Only the store's owner can protect objects from deletion, so any other cluster copies them all.
	owner := p.target.BackupMode() == statepb.BackupMode_BACKUP_ACTIVE
	keepRemote := owner && !req.SkipCorrupt // only a download can skip blocks
	if err := p.addTopic(topicNamed(p.point, source), name, newTopicID(), keepRemote); err != nil {
		return err
	}
	settings := p.source.TopicSettings(source, id.NoBroker)
	if policy, _ := settings.Get(setting.CleanupPolicy.Name); policy != "compact" {
		p.warn("retention.ms and retention.bytes apply to the restored records after %.0f hours: raise them to keep older records", state.RetentionHold.Hours())
	}
	return p.finish()
}

// addGroupsOf limits the snapshot to one topic and its groups. Unless all is set, it omits the groups
// that this cluster has: they do not consume a renamed copy, and would show its records as lag.
func (p *plan) addGroupsOf(t *state.Topic, all bool) {
	include := func(group string) bool {
		_, exists := p.target.Group(group)
		return all || !exists
	}
	p.restore.Snapshot = p.source.TopicSnapshotFor(t, include)
	var omitted []string
	for g := range p.source.Groups {
		_, reads := p.source.ShareTopicHad(g.Name, t.ID)
		p.source.TopicOffsets(g.Name, t.Name, func(*state.Offset) bool { reads = true; return false })
		p.source.SeparateOffsets(g.Name, func(topic string, _ *state.Offset) { reads = reads || topic == t.Name })
		if reads && include(g.Name) {
			p.groups++
		} else if reads {
			omitted = append(omitted, g.Name)
		}
	}
	p.warnAbout(omitted, "without --with-offsets, existing groups get no offsets in the copy")
}

// warnLostRecords mentions earlier points with records that the topic had lost by the chosen one.
func (p *plan) warnLostRecords(topic string) {
	for _, lost := range p.target.Backup().LostRecords {
		if info, _ := format.ParsePointKey(lost.Point); lost.Topic == topic && info.Round.Compare(p.point.Round) < 0 {
			p.warn("partitions %v of topic %s lost records before this recovery point: to restore those, pass %s",
				lost.Partitions, topic, shell.Option("--at", info.Name()))
		}
	}
}

func newTopicID() (t id.TopicID) {
	rand.Read(t[:])
	return t
}

// addTopic assigns replicas. With keepRemote, tiered partitions download only their tails.
func (p *plan) addTopic(t *format.Topic, name string, topicID id.TopicID, keepRemote bool) error {
	factor := 1
	p.source.Partitions(t.Name, func(_ int32, row *state.Partition) bool {
		factor = max(factor, len(row.Target()))
		return true
	})
	if brokers := max(len(state.WithBrokerRole(p.target.RegisteredBrokers())), 1); factor > brokers {
		factor, p.reduced = brokers, append(p.reduced, name)
	}
	assignments, err := p.place(name, int32(len(t.Partitions)), int32(factor))
	if err != nil {
		return fmt.Errorf("assign the replicas of topic %s: %w", name, err)
	}
	if len(assignments) != len(t.Partitions) {
		return fmt.Errorf("topic %s was just created: stop clients that create it automatically, and delete it", name)
	}
	out, tiered := &statepb.RestoredTopic{Source: t.Name, Name: name, TopicId: topicID[:]}, false
	for n, a := range assignments {
		partition := restoredPartition(&t.Partitions[n], keepRemote)
		partition.Replicas, tiered = a.Replicas, tiered || partition.Tier != nil
		out.Partitions = append(out.Partitions, partition)
	}
	if tiered {
		p.tiered = append(p.tiered, name)
	}
	if isPartial(t) {
		p.partial = append(p.partial, name)
	}
	p.restore.Topics = append(p.restore.Topics, out)
	return nil
}

// restoredPartition describes what the replicas download: the offsets [LocalStart, End). If the segment
// objects stay remote, they become the partition's tier row, and only the tail is downloaded.
func restoredPartition(c *format.Chain, keepRemote bool) *statepb.RestoredPartition {
	p := &statepb.RestoredPartition{Start: int64(c.Start), LocalStart: int64(c.Start), End: int64(max(c.Start, c.End)),
		Bytes: c.Bytes(), LastEpoch: int32(c.LastEpoch), Partial: c.Partial}
	if m := c.Manifest; keepRemote && c.Tiered && m.Key != "" && m.End > c.Start {
		p.LocalStart, p.Bytes = int64(m.End), c.TailBytes()
		p.Tier = &statepb.Tier{Start: p.Start, End: int64(m.End), Bytes: m.Bytes, LastEpoch: int32(m.LastEpoch), Manifest: m.Key, MaxTimestamp: m.Newest()}
	}
	return p
}

// finish applies the command to a copy of the metadata, so that a refusal comes before a take-over.
func (p *plan) finish() error {
	p.warnAbout(p.reduced, "the replication factor is reduced to the number of brokers")
	p.warnAbout(p.partial, "some partitions end before the recovery point, so transactions may be incomplete")
	if res := p.target.Rehearse().Do(0, p.command()); res.Code != statepb.Code_OK {
		return errors.New(res.Text)
	}
	return nil
}

func (p *plan) warnAbout(names []string, text string) {
	if len(names) > 0 {
		p.warn("%s: %s", text, display.Abbreviate(names))
	}
}

func (p *plan) command() *statepb.Command {
	return &statepb.Command{Body: &statepb.Command_RestoreBackup{RestoreBackup: p.restore}}
}

func (p *plan) response(dryRun bool) *backupapi.Response {
	r := &backupapi.Restore{Point: p.point.API(), Groups: p.groups, DryRun: dryRun}
	for _, t := range p.restore.Topics {
		r.Topics = append(r.Topics, t.Name)
		for _, partition := range t.Partitions {
			r.Partitions++
			r.Bytes += partition.Bytes
		}
	}
	if !dryRun {
		r.PendingPartitions, r.PendingBytes = r.Partitions, r.Bytes
	}
	return &backupapi.Response{Restore: r, Warnings: p.warnings}
}
