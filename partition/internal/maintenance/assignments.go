package maintenance

import (
	"cmp"
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The metadata records each replica's log directory, so that clients learn which replicas are
// offline with it (raftmeta/state/brokers_dirs.go). Every disk check compares the metadata with the actual
// placement, which also retries rejected updates.
//
// A broker's row lists its directories, and an assignment is an index into that list, like Dir.Number. A broker
// with a sole directory lists none, and a replica without an assignment counts as being in directory 0.

// DirReporter keeps the log directory assignments in the metadata up to date.
type DirReporter struct {
	env       *env.Env
	replicas  *replica.Set
	dirs      *logdir.Set
	proposing atomic.Bool // a report is being prepared or proposed

	// The inputs of the last comparison that found nothing to correct: the broker's row, and
	// replica.Set.Updates, which grows whenever a replica is opened or updated. Only the caller that has set
	// proposing may use them.
	checkedRow     *state.Broker
	checkedUpdates uint64
}

// NewDirReporter returns a reporter that acts when Report is called.
func NewDirReporter(e *env.Env, replicas *replica.Set, dirs *logdir.Set) *DirReporter {
	return &DirReporter{env: e, replicas: replicas, dirs: dirs}
}

// MaxAssignments bounds the replicas that one command names.
const MaxAssignments = 1000

// Report corrects what the metadata says of the directories here. It may be called concurrently.
func (p *DirReporter) Report() {
	if p.proposing.Swap(true) {
		return
	}
	cmds := p.Corrections()
	if len(cmds) == 0 {
		p.proposing.Store(false)
		return
	}
	p.env.Go(func(ctx context.Context) {
		defer p.proposing.Store(false)
		for _, c := range cmds {
			if !p.assign(ctx, c) {
				return
			}
		}
	})
}

func (p *DirReporter) assign(ctx context.Context, cmd *statepb.AssignReplicasToDirs) bool {
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := p.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion,
		Body:    &statepb.Command_AssignReplicasToDirs{AssignReplicasToDirs: cmd},
	})
	if err == nil && res.Code != statepb.Code_OK {
		p.env.Log.Info("log directory assignment rejected",
			slog.String("code", res.Code.String()), slog.String("reason", res.Text))
	}
	return err == nil && res.Code == statepb.Code_OK
}

// Corrections returns the commands that bring the metadata up to date, in order.
// It remembers a comparison that finds nothing, so it must not run concurrently with itself or with Report.
func (p *DirReporter) Corrections() (cmds []*statepb.AssignReplicasToDirs) {
	updates := p.replicas.Updates()
	self, epoch := p.env.Self()
	v := p.env.View()
	row, ok := v.Broker(self)
	isRegistered := ok && epoch != 0 && row.Epoch == epoch
	switch {
	case !isRegistered:
		return nil // the view does not describe this process yet
	case len(p.dirs.All) == 1 && row.Dirs == nil:
		return nil // a sole directory is reported as none, and no earlier list is left to clear
	}
	var dirs []state.LogDir
	var reported []*statepb.LogDir
	if len(p.dirs.All) > 1 {
		for _, d := range p.dirs.All {
			// d.Path is a subdirectory of an entry of log.dirs, and the metadata names that entry.
			dir := state.LogDir{Path: filepath.Dir(d.Path), Lost: d.Offline() != nil}
			dirs, reported = append(dirs, dir), append(reported, &statepb.LogDir{Path: []byte(dir.Path), Lost: dir.Lost})
		}
	}
	// If nothing has changed since the last comparison, the replicas need not be visited.
	if row == p.checkedRow && updates == p.checkedUpdates && slices.Equal(row.Dirs, dirs) {
		return nil
	}
	dirsChanged := !slices.EqualFunc(row.Dirs, dirs, func(x, y state.LogDir) bool { return x.Path == y.Path })
	wrong := slices.DeleteFunc(p.replicas.All(), func(r *replica.Replica) bool {
		if dirsChanged { // a changed log.dirs voids all assignments
			return r.Dir.Number == 0
		}
		return r.Dir.Number == v.DirOf(self, r.TopicID, r.ID.Partition)
	})
	if len(wrong) == 0 && slices.Equal(row.Dirs, dirs) {
		p.checkedRow, p.checkedUpdates = row, updates
		return nil
	}
	slices.SortFunc(wrong, func(a, b *replica.Replica) int {
		return cmp.Or(
			cmp.Compare(a.Dir.Number, b.Dir.Number),
			state.CompareTopicIDs(a.TopicID, b.TopicID),
			cmp.Compare(a.ID.Partition, b.ID.Partition),
		)
	})
	// Without a wrong assignment, one command still has to report the list of directories.
	for len(cmds) == 0 || len(wrong) > 0 {
		n := min(len(wrong), MaxAssignments)
		cmds = append(cmds, &statepb.AssignReplicasToDirs{
			Broker:      int32(self),
			BrokerEpoch: uint64(epoch),
			Dirs:        reported,
			Replicas:    inDirs(wrong[:n]),
		})
		wrong = wrong[n:]
	}
	return cmds
}

// inDirs groups sorted replicas by directory and topic.
func inDirs(of []*replica.Replica) (out []*statepb.ReplicasInDir) {
	for _, r := range of {
		if n := len(out); n == 0 || out[n-1].Dir != int32(r.Dir.Number) {
			out = append(out, &statepb.ReplicasInDir{Dir: int32(r.Dir.Number)})
		}
		dir := out[len(out)-1]
		if n := len(dir.Partitions); n == 0 || id.TopicID(dir.Partitions[n-1].TopicId) != r.TopicID {
			dir.Partitions = append(dir.Partitions, &statepb.TopicPartitions{TopicId: r.TopicID[:]})
		}
		topic := dir.Partitions[len(dir.Partitions)-1]
		topic.Partitions = append(topic.Partitions, r.ID.Partition)
	}
	return out
}
