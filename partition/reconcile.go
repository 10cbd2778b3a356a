package partition

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// UnknownDirectory is something in the data directory that the metadata does not know. It is never deleted.
type UnknownDirectory struct {
	Path string
	Why  string
}

// Unknown lists what was found in the data directory and belongs to nothing.
func (m *Manager) Unknown() []UnknownDirectory {
	m.mu.RLock()
	found := slices.Clone(m.unknown)
	m.mu.RUnlock()
	return slices.DeleteFunc(found, func(u UnknownDirectory) bool { // an operator has removed it since, or its partition has come back
		_, err := m.deps.FS.Stat(u.Path)
		return errors.Is(err, vfs.ErrNotExist) || m.whyUnknown(m.view(), filepath.Base(u.Path)) == ""
	})
}

// reconcile is the goroutine that makes replicas what the metadata says.
func (m *Manager) reconcile(ctx context.Context) {
	first := true
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.work.kick:
		}
		b := m.work.take()
		v := m.view()
		if len(b.deleted) > 0 {
			m.deleteTopics(b.deleted)
		}
		affected := m.affected(v, &b)
		m.catchUpWithPredecessors(ctx, v, affected)
		given := make(chan struct{})
		m.given.Store(&given)
		InParallel(affected, m.cfg.Workers, func(tp id.TopicPartition) {
			if ctx.Err() == nil {
				m.reconcilePartition(v, tp)
			}
		})
		close(given)
		m.deleteLeft()
		if self, _ := m.deps.Self(); b.all && self != id.NoBroker && v.Index() > 0 && ctx.Err() == nil {
			m.reportUnknown(v)
			if first {
				for _, d := range m.disks {
					d.started()
				}
				if err := m.noteEnds(m.all()); err != nil { // which logs lost records must be known before anybody counts on them
					m.log.Warn("failed to checkpoint log end offsets at startup", slog.Any("error", err))
				}
				close(m.ready)
			}
			first = false
		}
		if len(b.brokers) > 0 || b.all {
			m.brokersChanged(v)
		}
	}
}

// awaitRoles returns when the reconciler has given out the roles that it is about to. Thousands may change at once, and whoever looked at all after each of them
// would keep a processor busy with that alone. A disk that hangs holds nobody up for long.
func (m *Manager) awaitRoles(ctx context.Context) {
	given := m.given.Load()
	if given == nil {
		return
	}
	limit := time.NewTimer(maxFetchPause)
	defer limit.Stop()
	select {
	case <-*given:
	case <-limit.C:
	case <-ctx.Done():
	}
}

// affected lists the partitions that a batch of work concerns.
func (m *Manager) affected(v *state.View, b *batch) []id.TopicPartition {
	set := b.partitions
	add := func(topic string) {
		v.Partitions(topic, func(p int32, _ *state.Partition) bool {
			set[id.TopicPartition{Topic: topic, Partition: p}] = struct{}{}
			return true
		})
	}
	for t := range b.topics {
		add(t)
	}
	for t := range b.configs {
		add(t)
	}
	if b.all {
		v.Topics(func(t *state.Topic) bool { add(t.Name); return true })
		for _, r := range m.all() {
			set[r.tp] = struct{}{}
		}
	}
	out := make([]id.TopicPartition, 0, len(set))
	for tp := range set {
		out = append(out, tp)
	}
	return out
}

// reconcilePartition makes one replica what a view says.
func (m *Manager) reconcilePartition(v *state.View, tp id.TopicPartition) {
	self, _ := m.deps.Self()
	topic, ok := v.Topic(tp.Topic)
	row, ok2 := v.Partition(tp.Topic, tp.Partition)
	wanted := ok && ok2 && slices.Contains(row.Replicas, self)
	r := m.find(tp)
	if r != nil && (!wanted || r.topicID != topic.ID) {
		r.mu.Lock()
		recovered := ok2 && state.Leapt(r.s.epoch, row.LeaderEpoch) // the metadata may have forgotten that the replica came here
		r.mu.Unlock()
		if ok && ok2 && r.topicID == topic.ID && !recovered {
			m.release(r, (*log.Log).Abandon)
			m.noteLeft(leftLog{tp, r.topicID, r.disk})
		} else {
			m.release(r, (*log.Log).Close)
		}
		r = nil
	}
	if !wanted {
		m.moves.drop(tp)
		return
	}
	var moved *replica
	if r != nil && (m.renew(r, row) || m.finishMove(r)) {
		r, moved = nil, r
	}
	conf := m.topicConfig(v, tp.Topic, topic.ID)
	if r == nil {
		r = m.openReplica(tp, topic.ID, row, conf)
		if moved != nil {
			r.goOnFrom(moved, row)
		}
	} else {
		r.fence(row) // ApplyChanges may not have come to it yet, and a leader does nothing while its row is of another epoch
		r.reopenIfDue(conf)
	}
	if r.s.log != nil {
		r.configure(conf)
	}
	r.setRole(v, row)
}

// openReplica opens or makes the log.
func (m *Manager) openReplica(tp id.TopicPartition, topic id.TopicID, row *state.Partition, conf *topicConfig) *replica {
	r := &replica{m: m, tp: tp, topicID: topic, disk: m.place(tp, topic, conf), traffic: m.counts.of(topic)}
	r.dir = filepath.Join(r.disk.path, dirName(tp))
	r.logger = m.log.With(slog.String("topic", tp.Topic), slog.Int("partition", int(tp.Partition)))
	r.row.Store(row)
	r.conf.Store(conf)
	r.s = replicaState{epoch: -1, rowEpoch: -1, leader: id.NoBroker, overEpoch: -1, damagedAt: -1, refused: -1, followed: lease.NewFollowing(m.began)}
	r.appendMu.Lock()
	r.open(conf)
	r.appendMu.Unlock()
	m.mu.Lock()
	m.replicas[tp] = r
	m.mu.Unlock()
	// A row applied before the replica could be found fences it too.
	m.fence(m.view(), tp, topic)
	return r
}

// open opens the log; appendMu is held. On an error the replica has failed and is tried again.
func (r *replica) open(conf *topicConfig) {
	var l *log.Log
	var found log.Recovery
	had := r.m.ends.of(r.key())
	c := conf.log
	c.EpochsBelow, c.StartsAt = r.row.Load().LeaderEpoch+1, had.start
	if !had.lost {
		c.DurableTo = had.end
	}
	unsure, missing, err := false, false, r.disk.usable()
	if err == nil {
		l = r.disk.closed.Open(r.m.deps.FS, r.dir, c, r.m.logNow())
	}
	if l != nil && l.SyncedEnd() < l.LogEnd() {
		if r.disk.keep() {
			l.SyncedTo(l.Mark())
		} else if _, err = l.Sync(); err != nil {
			_ = l.Close()
		}
	}
	if err == nil && l == nil {
		if unsure, err = r.claimDir(); err == nil {
			c.Synced, missing = r.disk.keep(), r.missing()
			l, found, err = log.Open(r.m.deps.FS, r.dir, c, r.m.logNow())
		}
	}
	var lost id.Offset
	if err == nil {
		lost = found.LostBelow
		if had.end > l.LogEnd() {
			lost = max(lost, had.end)
		}
		if unsure || missing || r.m.rolledBack() {
			lost = lostAll
		}
		if lost > 0 {
			if err = r.noteLoss(l.LogStart(), lost); err != nil {
				_ = l.Close()
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		if !errors.Is(err, errLost) && (r.s.role != failed || r.s.failure == nil || r.s.failure.Error() != err.Error()) {
			r.logger.Error("failed to open log", slog.Any("error", err), slog.Duration("retry", r.m.cfg.RetryFailed))
		}
		r.failLocked(err)
		return
	}
	r.s.log, r.s.role, r.s.failure, r.s.damagedAt, r.s.soundFrom = l, idle, nil, -1, 0
	r.s.hw = max(min(r.s.hw, l.LogEnd()), l.LogStart())
	for _, d := range found.Damaged {
		if r.s.damagedAt < 0 || d.Offset < r.s.damagedAt {
			r.s.damagedAt = d.Offset
		}
	}
	r.s.whole, r.s.lostBelow = false, lost
	if missing {
		r.logger.Warn("the log of an assigned replica is missing after metadata recovery; fetching it from the other replicas")
	} else if lost > 0 {
		r.logger.Error("acknowledged records are missing from this replica's disk; fetching them from the other replicas", slog.Int64("end", int64(l.LogEnd())),
			slog.String("below", lostText(r.s.lostBelow)))
	}
}

// missing: metadata was lost, and what is left of it has a replica here that the disk has not. The partition may have moved away since.
func (r *replica) missing() bool {
	if !r.row.Load().MetadataLost {
		return false
	}
	_, err := r.m.deps.FS.Stat(r.dir)
	return errors.Is(err, vfs.ErrNotExist)
}

// rolledBack: what is opened now was in a data directory that was put back from an older copy. What comes after the start is new.
func (m *Manager) rolledBack() bool {
	select {
	case <-m.ready:
		return false
	default:
		return m.deps.RolledBack()
	}
}

func (r *replica) key() partitionKey { return partitionKey{r.topicID, r.tp.Partition} }

// reopenIfDue opens a failed replica again.
func (r *replica) reopenIfDue(conf *topicConfig) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	due := r.s.role == failed && r.m.deps.Clock.Boot() >= r.s.retryAt
	l := r.s.log
	if due {
		r.s.log, r.s.epoch, r.s.rowEpoch = nil, -1, -1 // it begins as if it were new
	}
	r.mu.Unlock()
	if !due {
		return
	}
	r.disk.synced.Store(false)
	if l != nil {
		_ = l.Close() // it has failed, which was logged; what it holds is found again by Open
	}
	r.open(conf)
	if r.s.log != nil {
		r.logger.Info("log reopened after a disk error", slog.Int64("end", int64(r.s.log.LogEnd())))
	}
}

func (r *replica) configure(conf *topicConfig) {
	old := r.conf.Swap(conf)
	if old == conf || *old == *conf {
		return
	}
	if err := r.s.log.SetConfig(conf.log); err != nil {
		r.logger.Warn("failed to apply the new log configuration; keeping the previous one", slog.Any("error", err))
	}
	r.mu.Lock()
	r.advanceLocked() // min.insync.replicas may be lower now
	r.compareLocked() // and an unclean election allowed
	r.considerISRLocked(r.m.deps.Clock.Boot())
	r.mu.Unlock()
}

// release closes a replica that is not this broker's any more. Its directory stays.
func (m *Manager) release(r *replica, closing func(*log.Log) error) {
	m.mu.Lock()
	if m.replicas[r.tp] == r {
		delete(m.replicas, r.tp)
	}
	m.mu.Unlock()
	m.detach(r)
	r.disk.synced.Store(false)
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	r.leaveRoleLocked(fmt.Errorf("%w: %s", ErrUnknownTopicOrPartition, r))
	r.s.role = gone
	l := r.s.log
	r.mu.Unlock()
	if l != nil {
		if err := closing(l); err != nil && !errors.Is(err, log.ErrClosed) {
			r.logger.Error("log not closed cleanly", slog.Any("error", err))
		}
	}
}

// leftLog is the log of a replica that was reassigned to other brokers. It is not open.
type leftLog struct {
	tp      id.TopicPartition
	topicID id.TopicID
	disk    *disk
}

func (m *Manager) noteLeft(l leftLog) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.left = append(m.left, l)
}

// deleteLeft deletes the logs of replicas that were reassigned to other brokers. Views from before this broker registered may be of long ago, and the
// partition may have come back since: then the log stays.
func (m *Manager) deleteLeft() {
	m.mu.Lock()
	left := m.left
	m.left = nil
	m.mu.Unlock()
	self, epoch := m.deps.Self()
	v := m.view()
	if b, ok := v.Broker(self); !ok || epoch == 0 || b.Epoch < epoch {
		return
	}
	used := map[*disk]bool{}
	for _, r := range left {
		row, ok := v.Partition(r.tp.Topic, r.tp.Partition)
		if !ok || slices.Contains(row.Replicas, self) || r.disk.lost.Load() != nil {
			continue
		}
		dir := filepath.Join(r.disk.path, dirName(r.tp))
		err := m.ends.forget(func(k partitionKey) bool { return k == partitionKey{r.topicID, r.tp.Partition} })
		if err == nil {
			err = log.Discard(m.deps.FS, dir, encodeID(r.topicID))
		}
		if err != nil {
			m.log.Error("failed to delete the log of a reassigned replica", slog.String("directory", dir), slog.Any("error", err))
			continue
		}
		r.disk.replicas.Add(-1)
		used[r.disk] = true
	}
	for d := range used {
		m.spawn(func(context.Context) { d.finishDeletes("replica was reassigned to another broker") })
	}
}

// deleteTopics removes what committed deletes name: the directories of those topic ids. What cannot be removed is tried again.
func (m *Manager) deleteTopics(deleted []deletedTopic) {
	ids := make(map[id.TopicID]deletedTopic, len(deleted))
	names := make(map[string]bool, len(deleted))
	for _, d := range deleted {
		ids[d.id], names[d.name] = d, true
	}
	for _, r := range m.all() {
		if _, ok := ids[r.topicID]; ok {
			m.release(r, (*log.Log).Abandon)
		}
	}
	if err := m.ends.forget(func(k partitionKey) bool { _, gone := ids[k.topic]; return gone }); err != nil {
		m.log.Warn("failed to remove deleted topics from the log end checkpoint", slog.Any("error", err))
	}
	for _, d := range m.disks {
		if d.lost.Load() != nil {
			m.deleteLater(deleted...)
		} else if err := d.deleteTopics(ids, names); err != nil {
			m.log.Error("failed to remove the logs of deleted topics; will retry", slog.String("directory", d.path), slog.Any("error", err))
			m.deleteLater(deleted...)
		}
	}
}

func (d *disk) deleteTopics(ids map[id.TopicID]deletedTopic, names map[string]bool) error {
	dirs, err := d.m.deps.FS.ReadDir(d.path)
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range dirs {
		topic, _, ok := parseDir(name)
		if !(ok && names[topic]) && !log.IsSetAside(name) {
			continue
		}
		dir := filepath.Join(d.path, name)
		got, err := log.ReadMetadata(d.m.deps.FS, dir)
		if _, deleted := ids[got]; err != nil || !deleted {
			continue
		}
		if err := log.Discard(d.m.deps.FS, dir, encodeID(got)); err != nil {
			errs = append(errs, err)
		} else if ok {
			d.replicas.Add(-1)
		}
	}
	d.m.spawn(func(context.Context) { d.finishDeletes("topic was deleted") })
	return errors.Join(errs...)
}

// finishDeletes frees the disk of what was discarded, now or before a restart; what stays is tried again. The reconciler does not wait for it: large
// files, and many, take their time, and leaderships would wait too.
func (d *disk) finishDeletes(why string) {
	d.deleting.Lock()
	defer d.deleting.Unlock()
	removed, err := log.FinishDeletes(d.m.deps.FS, d.path)
	for _, r := range removed {
		d.m.log.Info("partition deleted", slog.String("directory", r.Name), slog.Int64("bytes", r.Bytes), slog.String("reason", why))
	}
	if err != nil {
		d.m.log.Error("failed to remove deleted partition directories; will retry", slog.String("directory", d.path), slog.Any("error", err))
		d.m.deleteLater(deletedTopic{}) // of no topic: what was discarded before is tried again with it
	}
}

// deleteLater keeps what could not be deleted for the housekeeper's next attempt.
func (m *Manager) deleteLater(deleted ...deletedTopic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.undeleted = append(m.undeleted, deleted...)
}

// claimDir sees to it that the directory of the replica's name is the replica's: that of an earlier topic of this name is renamed. If
// partition.metadata names no topic that was ever here, but this replica had records, the file is damaged and is written anew; so it is where
// nobody had any. unsure: the file cannot be read or is gone, and nothing tells whose the records are, so the directory is renamed too, though
// it may have been the replica's.
func (r *replica) claimDir() (unsure bool, err error) {
	m := r.m
	got, err := log.ReadMetadata(m.deps.FS, r.dir)
	if err == nil && got == r.topicID {
		return false, nil
	}
	if other, ok := m.view().TopicByID(got); err == nil && ok && other.Name != r.tp.Topic && strings.EqualFold(other.Name, r.tp.Topic) {
		return false, fmt.Errorf("%w: %s belongs to topic %s, because the file system is case-insensitive; use a case-sensitive file system or another topic name", ErrStorage, r.dir, other.Name)
	}
	gone := errors.Is(err, vfs.ErrNotExist)
	unsure = gone || errors.Is(err, log.ErrNoTopicID)
	if err != nil && !unsure {
		return false, err
	}
	unused := false
	if unsure {
		if unused, err = log.IsNew(m.deps.FS, r.dir); err != nil || unused && gone {
			return false, err
		}
	}
	if unused || m.ends.of(r.key()).end > 0 && (unsure || !m.ends.knows(got)) {
		r.logger.Warn("rewriting corrupt partition.metadata")
		return false, log.WriteMetadata(m.deps.FS, r.dir, r.topicID)
	}
	if unsure {
		got = r.topicID // only to tell the directory from others that are set aside
	}
	to, err := log.SetAside(m.deps.FS, r.dir, encodeID(got))
	if err != nil {
		return false, err
	}
	r.logger.Warn("renamed a partition directory whose topic ID does not match", slog.String("to", to), slog.Bool("topicIdUnreadable", unsure))
	m.mu.Lock()
	m.unknown = append(m.unknown, UnknownDirectory{to, whyAside})
	m.mu.Unlock()
	return unsure, nil
}

func encodeID(t id.TopicID) string { return base64.RawURLEncoding.EncodeToString(t[:]) }

func decodeID(text string) (t id.TopicID) {
	_, _ = base64.RawURLEncoding.Decode(t[:], []byte(text)[:min(len(text), 22)])
	return t
}

// parseDir takes a replica's directory name apart.
func parseDir(name string) (topic string, partition int32, ok bool) {
	i := strings.LastIndexByte(name, '-')
	if i < 1 {
		return "", 0, false
	}
	n, err := strconv.ParseInt(name[i+1:], 10, 32)
	if err != nil || n < 0 || state.ValidTopicName(name[:i]) != "" {
		return "", 0, false
	}
	return name[:i], int32(n), true
}

// reportUnknown names what is in the data directory and belongs to nothing. What was deleted or moved to others while this broker was away goes,
// and so does a directory with nothing in it.
func (m *Manager) reportUnknown(v *state.View) {
	var found []UnknownDirectory
	var missed []deletedTopic
	deleted := sync.OnceValue(v.Deleted)
	for _, d := range m.disks {
		if d.lost.Load() != nil {
			continue
		}
		names, err := m.deps.FS.ReadDir(d.path)
		if err != nil {
			m.log.Error("failed to list log directory", slog.Any("error", err))
			continue
		}
		for _, name := range names {
			u := UnknownDirectory{filepath.Join(d.path, name), m.whyUnknown(v, name)}
			if u.Why == "" {
				continue
			}
			t, err := log.ReadMetadata(m.deps.FS, u.Path)
			topic, partition, named := parseDir(name)
			if err == nil && deleted()[t] {
				missed = append(missed, deletedTopic{topic, t})
				continue
			}
			if named && log.IsBlank(m.deps.FS, u.Path) && vfs.RemoveAll(m.deps.FS, u.Path) == nil {
				d.replicas.Add(-1)
				continue
			}
			found = append(found, u)
			if tp := (id.TopicPartition{Topic: topic, Partition: partition}); err == nil && name == dirName(tp) && remembers(v, tp, t) {
				m.noteLeft(leftLog{tp, t, d})
			} else if !slices.Contains(m.unknown, u) { // only this goroutine writes it
				m.log.Warn("ignoring unknown partition directory", slog.String("directory", u.Path), slog.String("reason", u.Why))
			}
		}
	}
	m.mu.Lock()
	m.unknown = found
	m.mu.Unlock()
	if len(missed) > 0 {
		m.deleteTopics(missed)
	}
	m.deleteLeft()
}

// remembers says that the metadata knows a partition of that topic, and all its moves. After a recovery it may have forgotten that a replica came here.
func remembers(v *state.View, tp id.TopicPartition, topic id.TopicID) bool {
	t, ok := v.Topic(tp.Topic)
	row, ok2 := v.Partition(tp.Topic, tp.Partition)
	return ok && ok2 && t.ID == topic && !state.Leapt(0, row.LeaderEpoch)
}

const whyAside = "left by an earlier topic of the same name, or a shorter or divergent duplicate of a replica"

func (m *Manager) whyUnknown(v *state.View, name string) string {
	topic, partition, ok := parseDir(name)
	if !ok {
		if log.IsSetAside(name) {
			return whyAside
		}
		return "" // not a partition's: other rooms have files here
	}
	if m.find(id.TopicPartition{Topic: topic, Partition: partition}) != nil {
		return ""
	}
	if _, ok := v.Topic(topic); !ok {
		return "no such topic"
	}
	return "the partition is not assigned to this broker"
}

// brokersChanged takes proofs from the metadata: a broker that registered anew, or said goodbye, does not lead by an older row.
func (m *Manager) brokersChanged(v *state.View) {
	m.forgetReplicaSessions()
	now := m.deps.Clock.Boot()
	for _, r := range m.all() {
		r.mu.Lock()
		if r.s.role == leading {
			for _, b := range r.s.lead.right.Waits() {
				if row, ok := v.Broker(b); ok && (row.Liveness == state.Left || row.Epoch > r.s.lead.newest) {
					r.s.lead.right.Gone(b)
					r.s.hwWatch.wake()
				}
			}
			r.compareLocked()
			r.considerISRLocked(now)
			r.s.startWatch.wake() // DeleteRecords waits for no dead broker
		}
		r.mu.Unlock()
	}
}

// setRole makes the replica what a row says.
func (r *replica) setRole(v *state.View, row *state.Partition) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	self, selfEpoch := r.m.deps.Self()
	r.mu.Lock()
	role, epoch := r.s.role, r.s.epoch
	r.mu.Unlock()
	if role == gone || row.LeaderEpoch < epoch {
		return
	}
	mayLead := r.mayLead(v, row, self, selfEpoch)
	if role == failed {
		r.askOut()
		return
	}
	switch {
	case row.Leader == self && !mayLead:
		r.becomeIdle(row)
	case row.LeaderEpoch == epoch && (role == leading) == (row.Leader == self) && role != idle:
		r.mu.Lock()
		r.adoptLocked(row)
		r.mu.Unlock()
		r.beginRepair()
	case row.Leader == self:
		r.becomeLeader(v, row, self)
	case row.Leader == id.NoBroker:
		r.becomeIdle(row)
	default:
		r.becomeFollower(row)
	}
}

// mayLead: only an epoch that began under this incarnation may be led, and none that the log already has (or that this process
// has led before): an earlier leadership at it may have given out records that are not here.
func (r *replica) mayLead(v *state.View, row *state.Partition, self id.BrokerID, selfEpoch id.BrokerEpoch) bool {
	if row.Leader != self {
		return false
	}
	b, ok := v.Broker(self)
	if !ok || selfEpoch == 0 || b.Epoch != selfEpoch || b.Liveness != state.Live {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.role == leading && r.s.epoch == row.LeaderEpoch {
		return true
	}
	why := ""
	switch {
	case r.s.role == failed:
		why = "disk failure"
	case row.LeaderEpoch <= r.s.overEpoch:
		why = "this process was already leader in this epoch"
	case r.s.log.LatestEpoch() >= row.LeaderEpoch:
		why = fmt.Sprintf("the log already contains epoch %d", r.s.log.LatestEpoch())
	default:
		return true
	}
	if r.s.refused != row.LeaderEpoch {
		r.s.refused, r.s.overEpoch = row.LeaderEpoch, max(r.s.overEpoch, row.LeaderEpoch)
		r.logger.Error("cannot become leader", slog.Int("epoch", int(row.LeaderEpoch)), slog.String("reason", why))
		r.m.resign(r, row.LeaderEpoch, id.NoBroker)
	}
	return false
}

func (r *replica) becomeIdle(row *state.Partition) {
	r.m.detach(r)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leaveRoleLocked(fmt.Errorf("%w: %s has no leader", ErrNotLeader, r))
	r.s.role, r.s.epoch, r.s.rowEpoch = idle, row.LeaderEpoch, row.Epoch
	r.s.leader, r.s.isr, r.s.eligible, r.s.replicas = id.NoBroker, row.ISR, row.Eligible, row.Replicas
}

func (r *replica) becomeLeader(v *state.View, row *state.Partition, self id.BrokerID) {
	r.m.detach(r)
	unsure := r.unsure(v, row)
	if err := r.s.log.BeginEpoch(row.LeaderEpoch); err != nil {
		r.mu.Lock()
		r.leaveRoleLocked(fmt.Errorf("%w: %s", ErrNotLeader, r))
		r.s.role = idle
		r.mu.Unlock()
		_ = r.checkDisk("begin a leader epoch", r.s.log, err)
		return
	}
	now := r.m.deps.Clock.Boot()
	from, newest := lease.TakeoverFrom{Grace: row.GraceNeeded}, id.BrokerEpoch(0)
	for _, b := range row.Replicas {
		if b == self {
			continue
		}
		from.Others = append(from.Others, b)
		if other, ok := v.Broker(b); ok {
			newest = max(newest, other.Epoch)
			if other.Liveness == state.Live {
				from.Live = append(from.Live, b)
			}
		}
	}
	r.mu.Lock()
	r.leaveRoleLocked(fmt.Errorf("%w: %s is starting leader epoch %d", ErrNotLeader, r, row.LeaderEpoch))
	r.s.role, r.s.epoch, r.s.rowEpoch = leading, row.LeaderEpoch, row.Epoch
	r.m.counts.isrChanged(r.s.isr, row.ISR)
	r.s.leader, r.s.isr, r.s.eligible, r.s.replicas = self, row.ISR, row.Eligible, row.Replicas
	r.s.lead = leadState{epochStart: r.s.log.LogEnd(), tookStart: r.s.log.LogStart(), right: lease.NewLeading(&r.s.followed, from, now), newest: newest}
	r.s.lead.acked = r.s.lead.epochStart
	if r.s.startAgreed < r.s.lead.tookStart {
		r.s.lead.start = r.s.lead.tookStart // the last leader's deletion may not have reached all: this one ends it
	}
	r.trackLocked()
	switch {
	case row.LeaderEpoch == 0: // nothing was acknowledged before
		r.wholeLocked()
	case row.Unclean, unsure: // it was whole, and may have fallen behind since
		r.s.whole = false
	}
	if r.s.whole {
		r.m.hanging.add(r.tp)
	} else {
		r.s.lead.compare = &comparison{heard: map[id.BrokerID]reach{}, since: now, unclean: row.Unclean, unsure: unsure}
		r.compareLocked()
	}
	r.advanceLocked()
	r.considerISRLocked(now) // what it took over is shown only when no eligible replica may lack it
	dirty, damaged := r.syncedEnd(r.s.log) < r.s.log.LogEnd(), r.s.damagedAt >= 0
	r.mu.Unlock()
	r.m.oweMarkers(r) // those that came before this replica led are only in the metadata
	if damaged {
		r.m.resign(r, row.LeaderEpoch, id.NoBroker)
	}
	if dirty {
		r.m.syncs.mark(r)
	}
	r.logger.Debug("became leader", slog.Int("epoch", int(row.LeaderEpoch)), slog.Int64("end", int64(r.s.lead.epochStart)), slog.Any("isr", row.ISR))
}

func (r *replica) becomeFollower(row *state.Partition) {
	r.m.detach(r)
	r.mu.Lock()
	r.leaveRoleLocked(fmt.Errorf("%w: %s is led by broker %d", ErrNotLeader, r, row.Leader))
	r.s.role, r.s.epoch, r.s.rowEpoch, r.s.compared = following, row.LeaderEpoch, row.Epoch, false
	r.s.leader, r.s.isr, r.s.eligible, r.s.replicas = row.Leader, row.ISR, row.Eligible, row.Replicas
	r.mu.Unlock()
	r.beginRepair()
	//plant:cut-at-mark _, _ = r.s.log.TruncateTo(r.s.hw)
	r.m.attach(r, row.Leader)
	r.logger.Debug("became follower", slog.Int("epoch", int(row.LeaderEpoch)), slog.Int("leader", int(row.Leader)))
}
