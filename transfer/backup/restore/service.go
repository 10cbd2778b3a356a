// Package restore brings a cluster or a topic back from a recovery point.
//
// A Service, on the Raft leader, turns a point into one RestoreBackup command. All further state is
// in the metadata, so a restore survives the loss of any process. Each replica then fills its log
// through a Downloader.
//
// A recovery point holds a metadata snapshot and, for each partition, a chain: a manifest of segment objects
// and a tail of further blocks. A chain is partial if its upload did not reach the point's time, and a point
// is partial if any chain is. An object is lost if it is missing or corrupt. With --skip-corrupt, a download
// gives up the offsets in lost objects, and commits them to the metadata as a gap.
//
// A cluster restore is either a take-over, which claims the store and continues the backup, or a drill, which
// never writes to the store. A request that repeats an earlier restore attaches to it: it only reports the
// progress.
//
// A restore target is the metadata's record of a partition's pending download. A tier row is its record of the
// offsets that consumers read from the store. The head (format.Head) is an object that names the retained points.
package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// Service starts restores and reports their progress. Cluster and Topic must not run concurrently
// with a backup round or a garbage collection.
type Service struct {
	Store store.Store
	// Location identifies Store in the BackupState.
	Location string
	View     func() *state.View
	// Propose commits a command that may span several entries.
	Propose       func(context.Context, *statepb.Command) (*statepb.Result, error)
	PlaceReplicas func(topic string, partitions, replicationFactor int32) ([]*statepb.Assignment, error)
	MaxPartitions int32
	// TakeOver claims the next generation of the store. It is idempotent. Without force it fails if
	// the owner is running.
	TakeOver func(ctx context.Context, force bool) (generation int64, err error)
	// Downloads asks the live brokers for their progress, and omits those that do not respond.
	Downloads func(context.Context) map[id.BrokerID][]tier.RestoreProgress
}

// Cluster implements backupapi.RestoreCluster.
func (s *Service) Cluster(ctx context.Context, req backupapi.Request) (*backupapi.Response, error) {
	return s.withSkipping(ctx, req, "", s.restoreCluster)
}

func (s *Service) restoreCluster(ctx context.Context, req backupapi.Request) (*backupapi.Response, error) {
	v, mode := s.View(), statepb.BackupMode_BACKUP_DRILL
	if req.TakeOver {
		mode = statepb.BackupMode_BACKUP_ACTIVE
	}
	choose := func() (choice, error) { return s.chooseForCluster(ctx, req.Selector) }
	if topics := restoredTopics(v, ""); len(topics) > 0 && v.BackupMode() == mode {
		return s.attach(ctx, req, topics, choose)
	}
	if err := checkEmpty(v, req); err != nil {
		return nil, err
	}
	p, err := s.load(ctx, choose)
	if err != nil {
		return nil, err
	}
	if err := p.addCluster(req.Drill); err != nil {
		return nil, err
	}
	if req.DryRun {
		return p.response(true), nil
	}
	if p.restore.Backup, err = s.backupState(ctx, mode, p.point.PointInfo, req.Force); err != nil {
		return nil, err
	}
	return s.start(ctx, p)
}

func checkEmpty(v *state.View, req backupapi.Request) (err error) {
	switch mode := v.BackupMode(); {
	case req.Drill && mode == statepb.BackupMode_BACKUP_ACTIVE:
		return errors.New("this cluster owns the object store, and a drill would end its backup: run the drill on a new cluster, " +
			"whose object.storage.url names the backup of the original one")
	case req.TakeOver && mode == statepb.BackupMode_BACKUP_DRILL && len(restoredTopics(v, "")) > 0:
		return errors.New("this cluster was restored by a drill and cannot take the backup over: restore to a new cluster")
	}
	v.Topics(func(t *state.Topic) bool {
		if !state.InternalTopic(t.Name) {
			err = fmt.Errorf("this cluster already has topics, such as %s: restore to a new cluster, or use `barnabas topic restore`; "+
				"if clients created the topics automatically, stop the clients and delete the topics", t.Name)
		}
		return err == nil
	})
	return err
}

// backupState claims the store if mode requires it, and returns the state after the restore.
func (s *Service) backupState(ctx context.Context, mode statepb.BackupMode, from format.PointInfo, force bool) (*statepb.BackupState, error) {
	b := &statepb.BackupState{Store: s.Location, Mode: mode, SinceMs: s.View().WallMs()}
	if !from.Partial {
		b.CurrentMs = from.TimeMs
	}
	if mode == statepb.BackupMode_BACKUP_ACTIVE {
		generation, err := s.TakeOver(ctx, force)
		if err != nil {
			return nil, err
		}
		b.Generation, b.Owner = uint64(generation), s.View().Backup().Owner
	}
	return b, nil
}

// Topic implements backupapi.RestoreTopic.
func (s *Service) Topic(ctx context.Context, req backupapi.Request) (*backupapi.Response, error) {
	return s.withSkipping(ctx, req, cmp.Or(req.As, req.Topic), s.restoreTopic)
}

func (s *Service) restoreTopic(ctx context.Context, req backupapi.Request) (*backupapi.Response, error) {
	v, name := s.View(), cmp.Or(req.As, req.Topic)
	if why := state.ValidTopicName(name); why != "" {
		return nil, fmt.Errorf("cannot restore as %q: %s", name, why)
	}
	if state.InternalTopic(req.Topic) || state.InternalTopic(name) {
		return nil, fmt.Errorf("%s is generated from the metadata: restoring a topic also restores its group offsets", state.OffsetsTopic)
	}
	choose := func() (choice, error) { return s.chooseForTopic(ctx, req.Topic, req.Selector) }
	if topics := restoredTopics(v, name); len(topics) > 0 && !topics[0].origin.Cluster && topics[0].origin.SourceName == req.Topic {
		return s.attach(ctx, req, topics, choose)
	}
	if _, exists := v.Topic(name); exists {
		return nil, fmt.Errorf("topic %s already exists: choose another name with --as, or delete it first", name)
	}
	p, err := s.load(ctx, choose)
	if err != nil {
		return nil, err
	}
	if err := p.addSingleTopic(req, name); err != nil {
		return nil, err
	}
	if req.DryRun {
		return p.response(true), nil
	}
	return s.start(ctx, p)
}

// load reads a point's metadata, and returns a plan without topics.
func (s *Service) load(ctx context.Context, choose func() (choice, error)) (*plan, error) {
	c, err := choose()
	if format.IsLost(err) {
		return nil, fmt.Errorf("%w; to restore an earlier point instead, pass --at with a name from `barnabas backup list`", err)
	}
	if err == nil {
		err = s.warnIfPointsAreHidden(ctx, &c)
	}
	if err != nil {
		return nil, err
	}
	snapshot, err := format.ReadSnapshot(ctx, s.Store, c.point.Snapshot)
	if err != nil {
		return nil, err
	}
	saved, err := state.Restore(bytes.NewReader(snapshot), false)
	if err != nil {
		return nil, fmt.Errorf("read the metadata of recovery point %s: %w", c.point.Name(), err)
	}
	return &plan{choice: c, source: saved.View(), target: s.View(), place: s.PlaceReplicas,
		restore: &statepb.RestoreBackup{Point: c.point.Key(), Snapshot: snapshot, Most: s.MaxPartitions}}, nil
}

func (s *Service) start(ctx context.Context, p *plan) (*backupapi.Response, error) {
	res, err := s.Propose(ctx, p.command())
	if err != nil {
		return nil, err
	}
	if res.Code != statepb.Code_OK {
		return nil, errors.New(res.Text)
	}
	return p.response(false), nil
}

// attach reports an earlier restore of the topics, unless the request asks for another point.
func (s *Service) attach(ctx context.Context, req backupapi.Request, topics []restoredTopic, choose func() (choice, error)) (*backupapi.Response, error) {
	r, wanted := s.progress(ctx, topics), req.Point
	if !req.At.IsZero() {
		c, err := choose()
		if err != nil {
			return nil, err
		}
		wanted = c.point.Name()
	}
	remedy := "to restore again, use a new cluster"
	if req.Topic != "" {
		remedy = "to restore again, delete the topic or choose another name with --as"
	}
	if wanted != "" && wanted != r.Point.Name {
		return nil, fmt.Errorf("topic %s was already restored from recovery point %s: %s", topics[0].Name, r.Point.Name, remedy)
	}
	r.Attached, r.DryRun = true, req.DryRun
	resp := &backupapi.Response{Restore: r}
	if r.PendingPartitions == 0 {
		resp.Warnings = []string{"this restore has already finished, so nothing was changed: " + remedy}
	}
	return resp, nil
}
