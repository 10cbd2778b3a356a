package partition

import (
	"cmp"
	"context"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The metadata knows which directory a replica lies in, so that clients hear which replicas are lost with one (raftmeta/state/dirs.go). Whenever this broker
// looks at its disks it compares what the metadata says with what is here. So it need not remember what it has told, and what was refused is told again.

// dirsAtOnce bounds the replicas that one command names.
const dirsAtOnce = 1000

// tellDirs corrects what the metadata says of the directories here.
func (m *Manager) tellDirs() {
	if m.telling.Load() {
		return
	}
	cmds := m.untold()
	if len(cmds) == 0 {
		return
	}
	m.telling.Store(true)
	m.spawn(func(ctx context.Context) {
		defer m.telling.Store(false)
		for _, c := range cmds {
			if !m.assign(ctx, c) {
				return
			}
		}
	})
}

func (m *Manager) assign(ctx context.Context, cmd *statepb.AssignReplicasToDirs) bool {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	res, err := m.deps.Proposer.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion, Level: state.DirsLevel, Body: &statepb.Command_AssignReplicasToDirs{AssignReplicasToDirs: cmd},
	})
	if err == nil && res.Code != statepb.Code_OK {
		m.log.Info("log directory assignment rejected", slog.String("code", res.Code.String()), slog.String("reason", res.Text))
	}
	return err == nil && res.Code == statepb.Code_OK
}

// untold is what the metadata has to be told, in the order of the commands.
func (m *Manager) untold() (cmds []*statepb.AssignReplicasToDirs) {
	self, epoch := m.deps.Self()
	v := m.view()
	row, ok := v.Broker(self)
	if !ok || epoch == 0 || row.Epoch != epoch || v.Level() < state.DirsLevel || len(m.disks) == 1 && row.Dirs == nil {
		return nil
	}
	var dirs []state.LogDir
	var told []*statepb.LogDir
	if len(m.disks) > 1 {
		for _, d := range m.disks {
			dir := state.LogDir{Path: filepath.Dir(d.path), Lost: d.lost.Load() != nil}
			dirs, told = append(dirs, dir), append(told, &statepb.LogDir{Path: []byte(dir.Path), Lost: dir.Lost})
		}
	}
	others := !slices.EqualFunc(row.Dirs, dirs, func(x, y state.LogDir) bool { return x.Path == y.Path }) // then nothing counts that was told before
	wrong := slices.DeleteFunc(m.all(), func(r *replica) bool {
		if others {
			return r.disk.number == 0
		}
		return r.disk.number == v.DirOf(self, r.topicID, r.tp.Partition)
	})
	if len(wrong) == 0 && slices.Equal(row.Dirs, dirs) {
		return nil
	}
	slices.SortFunc(wrong, func(a, b *replica) int {
		return cmp.Or(cmp.Compare(a.disk.number, b.disk.number), state.CompareTopicIDs(a.topicID, b.topicID), cmp.Compare(a.tp.Partition, b.tp.Partition))
	})
	for len(cmds) == 0 || len(wrong) > 0 {
		n := min(len(wrong), dirsAtOnce)
		cmds = append(cmds, &statepb.AssignReplicasToDirs{Broker: int32(self), BrokerEpoch: uint64(epoch), Dirs: told, Replicas: inDirs(wrong[:n])})
		wrong = wrong[n:]
	}
	return cmds
}

// inDirs says where sorted replicas lie.
func inDirs(of []*replica) (out []*statepb.ReplicasInDir) {
	for _, r := range of {
		if n := len(out); n == 0 || out[n-1].Dir != int32(r.disk.number) {
			out = append(out, &statepb.ReplicasInDir{Dir: int32(r.disk.number)})
		}
		dir := out[len(out)-1]
		if n := len(dir.Partitions); n == 0 || id.TopicID(dir.Partitions[n-1].TopicId) != r.topicID {
			dir.Partitions = append(dir.Partitions, &statepb.TopicPartitions{TopicId: r.topicID[:]})
		}
		topic := dir.Partitions[len(dir.Partitions)-1]
		topic.Partitions = append(topic.Partitions, r.tp.Partition)
	}
	return out
}

// toldDisk is the disk that a replica lies in by the metadata; nil: that does not say, or names none of these.
func (m *Manager) toldDisk(k partitionKey) *disk {
	self, _ := m.deps.Self()
	v := m.view()
	row, ok := v.Broker(self)
	if !ok || row.Dirs == nil {
		return nil
	}
	path := row.Dirs[v.DirOf(self, k.topic, k.partition)].Path
	if i := slices.IndexFunc(m.disks, func(d *disk) bool { return filepath.Dir(d.path) == path }); i >= 0 {
		return m.disks[i]
	}
	return nil
}
