package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A broker with several log.dirs tells which of them its replicas lie in, and which are lost (docs/design/damaged-disks.md "Several directories"). What
// is not told lies in the first, so brokers with one directory write nothing. It is not in the partition's row: what is decided on the epoch
// of that one must not be refused because a log has moved from disk to disk.

// LogDir is one of a broker's log.dirs.
type LogDir struct {
	Path string
	Lost bool // and the replicas in it, until it works again
}

func (l *LogDir) encode(e *enc) {
	e.str(1, l.Path)
	e.flag(2, l.Lost)
}

func (l *LogDir) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			l.Path = d.str()
		case 2:
			l.Lost = d.flag()
		default:
			d.unknown()
		}
	}
}

// inDirs are the directories of a broker's replicas, for a chunk of a topic's partitions.
type dirAssignments struct {
	of []int32 // by partition: the number in Broker.Dirs; the last is not 0
}

func (r *dirAssignments) encode(e *enc) { ints(e, 1, r.of) }

func (r *dirAssignments) decode(d *dec) {
	for d.next() {
		if d.num != 1 {
			d.unknown()
			continue
		}
		r.of = decInts[int32](d)
	}
}

func dirAssignmentsKey(b id.BrokerID, t id.TopicID, p int32) string {
	return keyU32(uint32(b)) + string(t[:]) + keyU32(uint32(p/partitionChunk))
}

func (s *State) assignReplicasToDirs(c *statepb.AssignReplicasToDirs) *statepb.Result {
	old, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok || uint64(old.Epoch) != c.BrokerEpoch || old.Liveness != Live {
		return s.refuse(statepb.Code_FENCED, "broker %d is not live at epoch %d", c.Broker, c.BrokerEpoch)
	}
	for _, r := range c.Replicas {
		if r.Dir < 0 || int(r.Dir) >= len(c.Dirs) {
			return s.refuse(statepb.Code_INVALID, "broker %d has no directory %d, but %d of them", c.Broker, r.Dir, len(c.Dirs))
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
			for _, n := range ps.Partitions { // one that was deleted, or reassigned, since it was told is left out
				if _, p, r2 := s.partitionByID(ps.TopicId, n); r2 == nil && slices.Contains(p.Replicas, b.ID) {
					s.assignDir(b.ID, id.TopicID(ps.TopicId), n, r.Dir)
				}
			}
		}
	}
	return &statepb.Result{}
}

// putInDir notes where a replica lies.
func (s *State) assignDir(b id.BrokerID, t id.TopicID, p, dir int32) {
	key := dirAssignmentsKey(b, t, p)
	r := &dirAssignments{}
	if old, ok := s.dirs.get(key); ok {
		r.of = old.of
	}
	i := int(p % partitionChunk)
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

// forgetDirs is for a broker whose directories are others than before.
func (s *State) forgetDirs(b id.BrokerID) {
	keys, _ := s.dirs.collect(keyU32(uint32(b)))
	for _, k := range keys {
		s.dirs.del(k)
	}
}

// dropInDirs is for a topic that is deleted.
func (s *State) dropTopicDirs(t id.TopicID) {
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

// DirOf is the directory that a broker's replica lies in, as its number in Broker.Dirs.
func (v *View) DirOf(b id.BrokerID, t id.TopicID, p int32) int {
	if v.dirs.size() == 0 {
		return 0
	}
	if r, ok := v.dirs.get(dirAssignmentsKey(b, t, p)); ok && int(p%partitionChunk) < len(r.of) {
		return int(r.of[p%partitionChunk])
	}
	return 0
}

// InLostDir says whether a broker's replica lies in a directory that is lost.
func (v *View) InLostDir(b *Broker, t id.TopicID, p int32) bool {
	return slices.ContainsFunc(b.Dirs, func(d LogDir) bool { return d.Lost }) && b.Dirs[v.DirOf(b.ID, t, p)].Lost
}
