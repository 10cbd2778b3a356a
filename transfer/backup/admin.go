package backup

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/verify"
)

// Handle is a backupapi.Handler. It returns backupapi.ErrUnavailable unless Run is running.
func (a *Archive) Handle(ctx context.Context, action backupapi.Action, req backupapi.Request) (*backupapi.Response, error) {
	l := a.leader.Load()
	if l == nil {
		return nil, backupapi.ErrUnavailable
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(l.ctx, cancel)
	defer stop()
	resp, err := l.handle(ctx, action, req)
	if err != nil && l.ctx.Err() != nil || errors.Is(err, backupapi.ErrUnavailable) {
		return nil, backupapi.ErrUnavailable
	}
	return resp, err
}

func (l *leader) handle(ctx context.Context, action backupapi.Action, req backupapi.Request) (*backupapi.Response, error) {
	switch action {
	case backupapi.List:
		return l.list(ctx)
	case backupapi.Create:
		return l.rounds.Create(ctx)
	case backupapi.Flush:
		return &backupapi.Response{}, l.rounds.Flush(ctx)
	case backupapi.TakeOver:
		return &backupapi.Response{}, l.rounds.Reclaim(ctx, req.Force)
	case backupapi.Verify:
		return l.verify(ctx, req)
	case backupapi.RestoreCluster:
		return l.restore(ctx, req, l.restores.Cluster)
	case backupapi.RestoreTopic:
		return l.restore(ctx, req, l.restores.Topic)
	case backupapi.Release:
		return &backupapi.Response{}, l.rounds.Release(ctx, req.Point, req.DryRun)
	case backupapi.Progress:
		return l.restores.Progress(ctx, req)
	}
	return nil, fmt.Errorf("the controller does not support the action %q: upgrade all nodes", action)
}

func (l *leader) list(ctx context.Context) (*backupapi.Response, error) {
	points, err := format.ListPoints(ctx, l.store)
	if err != nil {
		return nil, err
	}
	resp := &backupapi.Response{}
	for _, p := range points {
		resp.Points = append(resp.Points, p.API())
	}
	return resp, nil
}

// restore runs start while no round runs and no point expires, so that the chosen point still exists when the
// restore is committed. A dry run commits nothing, and need not wait.
func (l *leader) restore(
	ctx context.Context, req backupapi.Request, start func(context.Context, backupapi.Request) (*backupapi.Response, error),
) (resp *backupapi.Response, err error) {
	if req.DryRun {
		return start(ctx, req)
	}
	err = l.rounds.Exclusive(ctx, func() error {
		resp, err = start(ctx, req)
		return err
	})
	if err == nil {
		l.rounds.Wake()
	}
	return resp, err
}

// verify runs one step of a verification. If this cluster owns the backup, it also reports the missing and
// corrupt objects to the rounds, even without req.Repair.
func (l *leader) verify(ctx context.Context, req backupapi.Request) (*backupapi.Response, error) {
	owner := l.views.View().BackupMode() == statepb.BackupMode_BACKUP_ACTIVE
	if req.Repair && !owner {
		return nil, errors.New("only the cluster that owns the backup can repair it: omit --repair")
	}
	resp, err := verify.Step(ctx, l.store, req)
	if err != nil || !owner || len(resp.Verification.Problems) == 0 {
		return resp, err
	}
	lost := verify.Keys{}
	for _, p := range resp.Verification.Problems {
		if p.Key != "" {
			lost[p.Key] = true
		}
	}
	remaining, err := l.rounds.ReportLost(ctx, lost, req.Repair)
	if err != nil || !req.Repair {
		return resp, err
	}
	v := l.views.View()
	var withGaps []state.TopicIDPartition
	for i := range resp.Verification.Problems {
		p := &resp.Verification.Problems[i]
		// Metadata can always be written again, and so can records that are still on disk. Those that a
		// tiered partition may have evicted count as repaired only if the round has replaced their object.
		p.Repairing = p.Topic == ""
		if t, ok := v.Topic(p.Topic); ok && p.Partition < t.Partitions {
			if p.Kind == backupapi.Gap {
				withGaps = append(withGaps, state.TopicIDPartition{Topic: t.ID, Partition: p.Partition})
			}
			row, tiered := v.Tier(t.ID, p.Partition)
			evictable := tiered && row.Start < row.End && path.Ext(p.Key) != "."+string(format.PackKind)
			replaced := p.Key != "" && !remaining[p.Key]
			p.Repairing = replaced || !evictable
		}
	}
	return resp, l.rounds.Repair(ctx, withGaps)
}
