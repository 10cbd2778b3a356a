package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A broker with several log.dirs reports where its replicas are and which directories are offline
// (docs/dev/design/damaged-disks.md "Several directories"). The default is the first directory, so
// brokers with only one write nothing. Assignments are kept outside the Partition row, so that a
// move between disks does not bump the partition epoch and invalidate pending commands.

// LogDir is one of a broker's log.dirs.
type LogDir struct {
	Path string
	Lost bool // offline, with all its replicas
}

// dirAssignments holds the log directories of a broker's replicas for one chunk of partitions.
type dirAssignments struct {
	of []int32 // index into Broker.Dirs by partition, without trailing zeros
}

func dirAssignmentsKey(b id.BrokerID, t id.TopicID, p int32) string {
	return keyU32(uint32(b)) + string(t[:]) + keyU32(uint32(p/partitionChunk))
}

// assignReplicasToDirs replaces a broker's list of directories, and records those of the listed replicas.
// Assignments are indexes into that list, so all earlier ones are dropped if its paths have changed.
func (s *brokersOwner) assignReplicasToDirs(c *statepb.AssignReplicasToDirs) *statepb.Result {
	old, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok || uint64(old.Epoch) != c.BrokerEpoch || old.Liveness != Live {
		return s.refuse(statepb.Code_FENCED, "broker %d is not live at epoch %d", c.Broker, c.BrokerEpoch)
	}
	for _, r := range c.Replicas {
		if r.Dir < 0 || int(r.Dir) >= len(c.Dirs) {
			return s.refuse(statepb.Code_INVALID, "broker %d has no directory %d, but %d of them",
				c.Broker, r.Dir, len(c.Dirs))
		}
	}
	b := *old
	b.Dirs = nil
	for _, d := range c.Dirs {
		b.Dirs = append(b.Dirs, LogDir{string(d.Path), d.Lost})
	}
	if !slices.EqualFunc(old.Dirs, b.Dirs, func(x, y LogDir) bool { return x.Path == y.Path }) {
		s.forgetDirs(b.ID)
	}
	s.brokers.put(keyU32(uint32(b.ID)), &b)
	for _, r := range c.Replicas {
		for _, ps := range r.Partitions {
			for _, n := range ps.Partitions { // skip those deleted or reassigned meanwhile
				if _, p, r2 := s.topicsOwner.partitionByID(ps.TopicId, n); r2 == nil && slices.Contains(p.Replicas, b.ID) {
					s.assignDir(b.ID, id.TopicID(ps.TopicId), n, r.Dir)
				}
			}
		}
	}
	return &statepb.Result{}
}

// assignDir records a replica's log directory.
func (s *brokersOwner) assignDir(b id.BrokerID, t id.TopicID, p, dir int32) {
	key := dirAssignmentsKey(b, t, p)
	r := &dirAssignments{}
	if old, ok := s.dirs.get(key); ok {
		r.of = old.of
	}
	i := int(p % partitionChunk)
	// Nothing changes if the replica has that directory already. A slot beyond the end means directory 0.
	if i < len(r.of) && r.of[i] == dir || i >= len(r.of) && dir == 0 {
		return
	}
	r.of = append(slices.Clone(r.of), make([]int32, max(i+1-len(r.of), 0))...)
	r.of[i] = dir
	for len(r.of) > 0 && r.of[len(r.of)-1] == 0 {
		r.of = r.of[:len(r.of)-1]
	}
	if len(r.of) == 0 {
		s.dirs.del(key)
		return
	}
	s.dirs.put(key, r)
}

// forgetDirs drops a broker's assignments after its log.dirs changed.
func (s *brokersOwner) forgetDirs(b id.BrokerID) {
	keys, _ := s.dirs.collect(keyU32(uint32(b)))
	for _, k := range keys {
		s.dirs.del(k)
	}
}

// dropTopicDirs drops a deleted topic's assignments.
func (s *brokersOwner) dropTopicDirs(t id.TopicID) {
	if s.dirs.size() == 0 {
		return
	}
	_, brokers := s.brokers.collect("")
	for _, b := range brokers {
		keys, _ := s.dirs.collect(keyU32(uint32(b.ID)) + string(t[:]))
		for _, k := range keys {
			s.dirs.del(k)
		}
	}
}

// DirOf returns the index in Broker.Dirs of a replica's log directory.
func (v *View) DirOf(b id.BrokerID, t id.TopicID, p int32) int {
	if v.dirs.size() == 0 {
		return 0
	}
	if r, ok := v.dirs.get(dirAssignmentsKey(b, t, p)); ok && int(p%partitionChunk) < len(r.of) {
		return int(r.of[p%partitionChunk])
	}
	return 0
}

// InLostDir reports whether a replica's log directory is offline.
func (v *View) InLostDir(b *Broker, t id.TopicID, p int32) bool {
	return slices.ContainsFunc(b.Dirs, func(d LogDir) bool { return d.Lost }) && b.Dirs[v.DirOf(b.ID, t, p)].Lost
}
