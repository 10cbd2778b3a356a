package adminops

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file serves `barnabas cluster retention`. A metadata recovery pauses retention and compaction, because the
// recovered settings may be outdated. The operator previews what they would delete, and then resumes them.

const (
	// methodRetention is an inter-node RPC. The callee waits until it has applied the Raft index in
	// the 8-byte payload, and returns []partition.RetentionPreview.
	methodRetention = "partition.retention"
	previewTimeout  = 15 * time.Second
)

func (ap *API) handleRetention(ctx context.Context, from peer.Peer, index []byte) ([]byte, error) {
	if _, err := ap.Proposer.HandleApplied(ctx, from, index); err != nil {
		return nil, err
	}
	return json.Marshal(ap.Parts.PreviewRetention())
}

// previewRetention asks all leaders. The partitions of one that does not respond are missing.
func (ap *API) previewRetention(ctx context.Context, v *state.View) map[id.TopicPartition]partition.RetentionPreview {
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	all := map[id.TopicPartition]partition.RetentionPreview{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, b := range state.WithBrokerRole(v.LiveBrokers()) {
		wg.Go(func() {
			var led []partition.RetentionPreview
			reply, err := ap.Cluster.CallBulk(
				ctx,
				peer.ToBroker(b.ID),
				methodRetention,
				binary.BigEndian.AppendUint64(nil, uint64(v.Index())),
			)
			if err != nil || json.Unmarshal(reply, &led) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, p := range led {
				all[id.TopicPartition{Topic: p.Topic, Partition: p.Partition}] = p
			}
		})
	}
	wg.Wait()
	return all
}

// Retention implements adminapi.Recoverer.
func (ap *API) Retention(ctx context.Context) (adminapi.Retention, error) {
	v, err := ap.latestView(ctx)
	if err != nil {
		return adminapi.Retention{}, err
	}
	report := adminapi.Retention{Paused: v.RetentionPaused(), Topics: []adminapi.TopicRetention{}, Deleted: describeDeleted(v)}
	previews := ap.previewRetention(ctx, v)
	v.Topics(func(t *state.Topic) bool {
		var sum adminapi.TopicRetention
		for i := range t.Partitions {
			p, ok := previews[id.TopicPartition{Topic: t.Name, Partition: i}]
			if !ok {
				sum.Unavailable++
			}
			sum.Offsets += int64(p.To - p.From)
			sum.Bytes += p.Bytes
			sum.CompactableBytes += p.CompactableBytes
			sum.Reason = cmp.Or(sum.Reason, p.Reason)
		}
		if sum != (adminapi.TopicRetention{}) && !state.InternalTopic(t.Name) {
			sum.Name = t.Name
			report.Topics = append(report.Topics, sum)
		}
		return true
	})
	return report, nil
}

// ResumeRetention implements adminapi.Recoverer.
func (ap *API) ResumeRetention(ctx context.Context, force bool) (adminapi.Retention, error) {
	report, err := ap.Retention(ctx)
	if err != nil || !report.Paused {
		return report, err
	}
	for _, t := range report.Topics {
		if t.Unavailable > 0 && !force {
			return report, fmt.Errorf("topic %s has unavailable partitions, so it is unknown what retention would delete: "+
				"bring them online, or add --force", t.Name)
		}
	}
	resume := &statepb.SetConfig{
		Type:         "brokers",
		Name:         state.AllBrokers,
		ZnodeVersion: -1,
		Entries:      []*statepb.ConfigEntry{{Name: state.RetentionPaused, Remove: true}},
	}
	if _, err := ap.proposeForAdmin(ctx, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: resume}}); err != nil {
		return report, err
	}
	report.Paused = false
	return report, nil
}
