package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/records"
)

// fetchWait is Kafka's default fetch.max.wait.ms. franz-go's default of 5 s would delay newly
// assigned partitions, which wait for the fetch in flight.
const fetchWait = 500 * time.Millisecond

// consumeInGroup consumes as a member of a classic consumer group. An offset is committed only after
// its record has been printed.
func consumeInGroup(ctx context.Context, stderr io.Writer, o consumeOptions, print *records.Printer) error {
	watch, err := o.watchTopics(ctx)
	if err != nil {
		return err
	}
	defer watch.client.Close()
	for {
		err := watch.run(ctx, func(ctx context.Context) error { return runMember(ctx, stderr, o, print, watch) })
		if !errors.Is(err, ErrRecreated) {
			return err
		}
		fmt.Fprintf(stderr, "warning: %v; rejoining the group to read it from the beginning\n", err)
	}
}

// runMember joins the group with a new client, consumes, and leaves the group.
func runMember(ctx context.Context, stderr io.Writer, o consumeOptions, print *records.Printer, watch *topicWatch) (err error) {
	unread := kgo.NewOffset().AtEnd()
	if o.fromBeginning {
		unread = kgo.NewOffset().AtStart()
	}
	opts := []kgo.Opt{
		kgo.ConsumerGroup(o.group),
		kgo.ConsumeTopics(o.topics...),
		o.isolationLevel(),
		kgo.ConsumeResetOffset(unread),
		kgo.FetchMaxPartitionBytes(o.fetchMax),
		kgo.FetchMaxWait(fetchWait),
		kgo.BlockRebalanceOnPoll(),
		kgo.Balancers(o.balancers(ctx)...),
		kgo.SessionTimeout(cmp.Or(o.sessionTimeout, 45*time.Second)),
		kgo.AdjustFetchOffsetsFn(watch.rewind),
	}
	if o.noCommit {
		opts = append(opts, kgo.DisableAutoCommit())
	} else {
		opts = append(opts, kgo.AutoCommitMarks(), kgo.AutoCommitInterval(cmp.Or(o.commitEvery, 5*time.Second)))
	}
	cl, err := o.Client(ctx, opts...)
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	if !o.noCommit {
		defer func() {
			ctx, cancel := context.WithTimeout(context.Background(), connect.ResponseTimeout) // Ctrl-C may have cancelled the outer context
			defer cancel()
			if late := cl.CommitMarkedOffsets(ctx); late != nil && (err == nil || errors.Is(err, errConsumeDone)) {
				err = fmt.Errorf("group %s: the final offset commit failed, so the last records will be redelivered: %w", o.group, late)
			}
		}()
	}
	return poll(ctx, stderr, cl, o.topics, func(fetches kgo.Fetches) error {
		defer cl.AllowRebalance()
		var printed []*kgo.Record
		for it := fetches.RecordIter(); !it.Done() && !print.LimitReached(); {
			r := it.Next()
			if err := print.Record(r); err != nil {
				return err
			}
			printed = append(printed, r)
		}
		if err := print.Flush(); err != nil {
			return err
		}
		if !o.noCommit {
			cl.MarkCommitRecords(printed...)
		}
		if print.LimitReached() {
			return errConsumeDone
		}
		return nil
	})
}

// balancers returns assignors compatible with the group's current members. Cooperative and eager
// assignors are never offered together: while a group switches between them, two members may read
// the same partition.
func (o *consumeOptions) balancers(ctx context.Context) []kgo.GroupBalancer {
	if adm, err := o.KafkaAdmin(ctx); err == nil {
		defer adm.Close()
		if g, err := adm.DescribeGroups(ctx, o.group); err == nil && g[o.group].Protocol == kgo.CooperativeStickyBalancer().ProtocolName() {
			return []kgo.GroupBalancer{kgo.CooperativeStickyBalancer()}
		}
	}
	return []kgo.GroupBalancer{kgo.RangeBalancer(), kgo.RoundRobinBalancer()}
}

// isRetriableGroupError reports whether the client can recover from err by rejoining the group.
func isRetriableGroupError(err error) bool {
	for _, lasting := range []error{
		kerr.GroupAuthorizationFailed,
		kerr.TopicAuthorizationFailed,
		kerr.SaslAuthenticationFailed,
		kerr.InvalidGroupID,
		kerr.InconsistentGroupProtocol,
		kerr.InvalidSessionTimeout,
		kerr.UnsupportedVersion,
	} {
		if errors.Is(err, lasting) {
			return false
		}
	}
	return true
}
