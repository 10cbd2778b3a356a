package restore

import (
	"context"
	"errors"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// withSkipping runs a request that starts a restore or attaches to it, and then applies its
// SkipCorrupt. name is as for restoredTopics.
func (s *Service) withSkipping(
	ctx context.Context, req backupapi.Request, name string, restore func(context.Context, backupapi.Request) (*backupapi.Response, error),
) (*backupapi.Response, error) {
	resp, err := restore(ctx, req)
	if err != nil || !req.SkipCorrupt || req.DryRun {
		return resp, err
	}
	v, allow, tiered := s.View(), &statepb.AllowRestoreGaps{}, false
	for _, t := range restoredTopics(v, name) {
		allow.TopicIds, tiered = append(allow.TopicIds, t.ID[:]), tiered || v.HasTiers(t.ID)
	}
	res, err := s.Propose(ctx, &statepb.Command{Body: &statepb.Command_AllowRestoreGaps{AllowRestoreGaps: allow}})
	if err != nil {
		return nil, err
	}
	if res.Code != statepb.Code_OK {
		return nil, errors.New(res.Text)
	}
	if tiered {
		resp.Warnings = append(resp.Warnings, "tiered records stay in the store, so none of them are skipped: check them with `barnabas backup verify`")
	}
	resp.Restore.Errors = nil // of attempts that could not skip
	return resp, nil
}

// skippedOffsets lists the gaps of a restored topic.
func skippedOffsets(v *state.View, t restoredTopic) (all []backupapi.Skipped) {
	for n := int32(0); n < t.Partitions && t.origin.SkipCorrupt; n++ {
		for _, g := range v.RestoreGaps(t.ID, n) {
			all = append(all, backupapi.Skipped{Topic: t.Name, Partition: n, First: int64(g.From), Last: int64(g.To - 1), AbortedTransactions: int(g.Aborted)})
		}
	}
	return all
}
