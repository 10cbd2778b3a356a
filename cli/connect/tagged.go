package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// This file sends the group requests that need a private tag, which kadm cannot add.

// DeleteWholeGroups is kadm's DeleteGroups with kafkaext.WholeGroupTag. It finds the coordinators and retries by
// itself, within the client's limits, because kgo drops a request's tags when it splits it by coordinator.
// A group whose request has failed has no response, and the error is that failure.
func DeleteWholeGroups(ctx context.Context, cl *kgo.Client, groups []string) (kadm.DeleteGroupResponses, error) {
	retries := cl.OptValue(kgo.RequestRetries).(int64)
	backoff := cl.OptValue(kgo.RetryBackoffFn).(func(int) time.Duration)
	timeout := cl.OptValue(kgo.RetryTimeoutFn).(func(int16) time.Duration)(kmsg.DeleteGroups.Int16())
	begun := time.Now()
	results := kadm.DeleteGroupResponses{}
	var final error
	for tries := 1; ; tries++ {
		failures := deleteAtCoordinators(ctx, cl, groups, results)
		var again []string
		var transient error
		for _, group := range groups {
			switch err := failures[group]; {
			case kerr.IsRetriable(cmp.Or(err, results[group].Err)) || isConnectionFailure(err):
				again = append(again, group)
				transient = cmp.Or(transient, err)
			case err != nil:
				final = cmp.Or(final, err)
			}
		}
		pause := backoff(tries)
		exhausted := int64(tries) > retries || timeout > 0 && time.Since(begun)+pause > timeout
		if len(again) == 0 || exhausted || !clock.Sleep(ctx, pause) {
			return results, cmp.Or(final, transient)
		}
		groups = again
	}
}

// coordinatorError is the failure of a request to a coordinator that the cluster has named.
type coordinatorError struct{ error }

func (e coordinatorError) Unwrap() error { return e.error }

// isConnectionFailure reports whether kgo would retry after err. A coordinator that refuses a connection may just have
// died. If the search for it is refused, the address is probably wrong, and that is reported at once.
func isConnectionFailure(err error) bool {
	_, atCoordinator := errors.AsType[coordinatorError](err)
	_, isNetwork := errors.AsType[*net.OpError](err)
	if atCoordinator && isNetwork {
		return true
	}
	return kgo.IsRetryableBrokerErr(err)
}

// deleteAtCoordinators sends one request to each coordinator. It puts the groups' responses into results, and returns
// the errors of the groups that got none.
func deleteAtCoordinators(ctx context.Context, cl *kgo.Client, groups []string, results kadm.DeleteGroupResponses) map[string]error {
	failures := map[string]error{}
	byCoordinator := map[int32][]string{}
	for _, found := range kadm.NewClient(cl).FindGroupCoordinators(ctx, groups...).Sorted() {
		delete(results, found.Name)
		if found.Err != nil {
			failures[found.Name] = found.Err
			continue
		}
		byCoordinator[found.NodeID] = append(byCoordinator[found.NodeID], found.Name)
	}
	for coordinator, names := range byCoordinator {
		req := kmsg.NewPtrDeleteGroupsRequest()
		req.Groups = names
		req.UnknownTags.Set(kafkaext.WholeGroupTag, nil)
		resp, err := req.RequestWith(ctx, cl.Broker(int(coordinator)))
		if err != nil {
			for _, name := range names {
				failures[name] = coordinatorError{err}
			}
			continue
		}
		for _, g := range resp.Groups {
			results[g.Group] = kadm.DeleteGroupResponse{Group: g.Group, Err: kerr.ErrorForCode(g.ErrorCode)}
		}
	}
	return failures
}

// CommitReset is kadm's CommitAllOffsets with kafkaext.ResetTag. It commits the offsets of the topics that exist,
// and returns the first error of a topic or a partition.
func CommitReset(ctx context.Context, cl *kgo.Client, group string, offsets kadm.Offsets) error {
	if len(offsets) == 0 {
		return nil
	}
	names := offsets.TopicsSet().Topics()
	metadata, err := kadm.NewClient(cl).Metadata(ctx, names...) // from v10, a commit has topic IDs
	if err != nil {
		return err
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	req.UnknownTags.Set(kafkaext.ResetTag, nil)
	var first error
	unanswered := 0
	for _, name := range names {
		topic, listed := metadata.Topics[name]
		if !listed {
			topic.Err = kerr.UnknownTopicOrPartition
		}
		if topic.Err != nil {
			first = cmp.Or(first, topic.Err)
			continue
		}
		t := kmsg.OffsetCommitRequestTopic{Topic: name, TopicID: topic.ID}
		for partition, o := range offsets[name] {
			p := kmsg.NewOffsetCommitRequestTopicPartition()
			p.Partition, p.Offset, p.LeaderEpoch = partition, o.At, o.LeaderEpoch
			if o.Metadata != "" {
				p.Metadata = &o.Metadata
			}
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
		unanswered += len(t.Partitions)
	}
	if len(req.Topics) == 0 {
		return first
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			first = cmp.Or(first, kerr.ErrorForCode(p.ErrorCode))
			unanswered--
		}
	}
	if first == nil && unanswered > 0 {
		return fmt.Errorf("the coordinator's response lacks %d of the partitions", unanswered)
	}
	return first
}
