package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

type restoredTopic struct {
	*state.Topic
	origin *state.TopicRestore
}

// restoredTopics returns the named topic if it was restored or, for "", those of a cluster restore.
func restoredTopics(v *state.View, name string) (topics []restoredTopic) {
	v.Topics(func(t *state.Topic) bool {
		if origin, ok := v.TopicRestore(t.ID); ok && (t.Name == name || name == "" && origin.Cluster) {
			topics = append(topics, restoredTopic{t, origin})
		}
		return true
	})
	return topics
}

// Progress implements backupapi.Progress. It makes no request to the store.
func (s *Service) Progress(ctx context.Context, req backupapi.Request) (*backupapi.Response, error) {
	topics := restoredTopics(s.View(), req.Topic)
	if len(topics) == 0 && req.Topic != "" {
		return nil, fmt.Errorf("topic %s was deleted, or was never restored: run `barnabas topic restore`", req.Topic)
	}
	return &backupapi.Response{Restore: s.progress(ctx, topics)}, nil
}

type replicaID struct {
	broker    id.BrokerID
	topic     id.TopicID
	partition int32
}

func (s *Service) progress(ctx context.Context, topics []restoredTopic) *backupapi.Restore {
	downloads := map[replicaID]tier.RestoreProgress{}
	if slices.ContainsFunc(topics, func(t restoredTopic) bool { return t.origin.Pending > 0 }) {
		for broker, list := range s.Downloads(ctx) {
			for _, d := range list {
				downloads[replicaID{broker, d.Topic, d.Partition}] = d
			}
		}
	}
	v, r := s.View(), &backupapi.Restore{}
	for _, t := range topics {
		point, _ := format.ParsePointKey(t.origin.Point)
		r.Point, r.Topics = point.API(), append(r.Topics, t.Name)
		r.Partitions += int(t.Partitions)
		r.Bytes += t.origin.Bytes
		r.Skipped = append(r.Skipped, skippedOffsets(v, t)...)
		addPending(r, v, t, downloads)
	}
	r.Errors = display.Shorten(r.Errors, 5)
	return r
}

// addPending counts each pending partition by its most advanced replica.
func addPending(r *backupapi.Restore, v *state.View, t restoredTopic, downloads map[replicaID]tier.RestoreProgress) {
	v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
		target, pending := v.RestoreTarget(t.ID, n)
		if !pending {
			return true
		}
		done, live := int64(0), false
		for _, b := range p.Replicas {
			row, ok := v.Broker(b)
			d := downloads[replicaID{b, t.ID, n}]
			done, live = max(done, d.Bytes), live || ok && row.Liveness == state.Live
			// An error that asks for --skip-corrupt is outdated once the restore allows skipping.
			if remedied := t.origin.SkipCorrupt && strings.HasSuffix(d.Error, skipRemedy); d.Error != "" && !remedied {
				r.Errors = append(r.Errors, fmt.Sprintf("%s-%d on broker %d: %s", t.Name, n, b, d.Error))
			}
		}
		if !live {
			r.Errors = append(r.Errors, fmt.Sprintf("%s-%d has no live replica: start one of the brokers %v", t.Name, n, p.Replicas))
		}
		r.PendingPartitions++
		r.PendingBytes += max(target.Bytes-done, 0)
		return true
	})
}
