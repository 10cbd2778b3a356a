package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file implements the elections with which a reassignment command ends.

// preferredLeaderWait is how long a live preferred leader may take to get in sync.
const preferredLeaderWait = 2 * connect.ResponseTimeout

// electPreferredLeaders repeats the election of each partition until it has its preferred
// leader. A preferred leader that is offline or stays out of sync is reported, but is no error, because the
// replicas are in place.
func electPreferredLeaders(ctx context.Context, out *output.Printer, adm *kadm.Client, pending kadm.TopicsSet) error {
	deadline := time.Now().Add(preferredLeaderWait)
	elected := 0
	var failed []kadm.ElectLeadersResult
	for len(pending) > 0 {
		results, err := requestByTopic(pending, func(some kadm.TopicsSet) (kadm.ElectLeadersResults, error) {
			return adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, some)
		})
		if err != nil {
			return fmt.Errorf("elect preferred leaders: %w", err)
		}
		expired := time.Now().After(deadline)
		offline := offlinePreferredLeaders(ctx, adm, pending)
		asked := pending.Sorted()
		pending = nil
		for _, topic := range asked {
			for _, partition := range topic.Partitions {
				switch r := results[topic.Topic][partition]; {
				case errors.Is(r.Err, kerr.ElectionNotNeeded), errors.Is(r.Err, kerr.UnknownTopicOrPartition):
				case r.Err == nil:
					elected++
				case expired, offline.Lookup(r.Topic, r.Partition):
					failed = append(failed, r)
				default:
					pending.Add(r.Topic, r.Partition)
				}
			}
		}
		// The pause also lets the other brokers learn of the new leaders before the command ends.
		if elected+len(pending) > 0 && !clock.Sleep(ctx, reassignPollInterval) {
			return fmt.Errorf("elect preferred leaders: %w", ctx.Err())
		}
	}
	if elected > 0 {
		out.Progress("elected the preferred leader of %s\n", display.Count(elected, "partition"))
	}
	if len(failed) > 0 {
		first := failed[0]
		fmt.Fprintf(out.Stderr, "could not elect the preferred leader of %s, starting with %s-%d: %s\nonce the brokers are in sync, run %s\n",
			display.Count(len(failed), "partition"), first.Topic, first.Partition, output.ErrorText(first.Err, first.ErrMessage),
			shell.Barnabas("topic elect").Flag("--all").Code())
	}
	return nil
}

// offlinePreferredLeaders returns the partitions for which waiting is futile. After an error it returns none.
func offlinePreferredLeaders(ctx context.Context, adm *kadm.Client, partitions kadm.TopicsSet) (offline kadm.TopicsSet) {
	for some := range topicBatches(partitions) {
		m, err := adm.Metadata(ctx, some.Topics()...)
		if err != nil {
			return nil
		}
		live := m.Brokers.NodeIDs()
		m.Topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.Replicas) > 0 && !slices.Contains(live, p.Replicas[0]) {
				offline.Add(p.Topic, p.Partition)
			}
		})
	}
	return offline
}
