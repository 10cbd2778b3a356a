package member

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// franz runs a franz-go consumer that commits after each poll of up to 100 ms.
func franz(ctx context.Context, o Options, out *lineWriter) error {
	opts := []kgo.Opt{
		kgo.SeedBrokers(o.Brokers...),
		kgo.ClientID(o.Name),
		kgo.ConsumerGroup(o.Group),
		kgo.ConsumeTopics(strings.Split(o.Topic, ",")...),
		kgo.DisableAutoCommit(),
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.SessionTimeout(o.Session),
		kgo.HeartbeatInterval(300 * time.Millisecond),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.Rack(o.Rack),
		kgo.Dialer(o.system.Dial),
	}
	switch o.Balancer {
	case "consumer":
		opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer()))
	case "sticky":
		opts = append(opts, kgo.Balancers(kgo.StickyBalancer()))
	case "cooperative":
		opts = append(opts, kgo.Balancers(kgo.CooperativeStickyBalancer()))
	default:
		opts = append(opts, kgo.Balancers(kgo.RangeBalancer()))
	}
	if o.Static {
		opts = append(opts, kgo.InstanceID(o.Name))
	}
	if o.Careful {
		opts = append(opts, kgo.BlockRebalanceOnPoll())
	}
	if o.Busy > 0 {
		opts = append(opts, kgo.RebalanceTimeout(5*time.Minute)) // the Java client's default
	}
	if o.Zombie { // zombie.commit uses topic names; later versions need IDs
		opts = append(opts, kgo.MaxVersions(kversion.V4_0_0()))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	z := zombie{client: client, o: o, out: out}
	for ctx.Err() == nil {
		z.checkResumed(ctx)
		polled, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		fetches := client.PollFetches(polled)
		cancel()
		fetches.EachRecord(func(r *kgo.Record) { out.record(r.Partition, r.Offset) })
		if !fetches.Empty() && o.Busy > 0 {
			out.event("busy", o.Busy)
			select {
			case <-ctx.Done():
			case <-time.After(o.Busy):
			}
			o.Busy = 0
		}
		z.checkResumed(ctx)
		parent := ctx
		if o.Careful {
			parent = context.WithoutCancel(ctx)
		}
		commit, cancel := context.WithTimeout(parent, 5*time.Second)
		err := client.CommitUncommittedOffsets(commit)
		cancel()
		if err != nil && ctx.Err() == nil {
			out.event("commit", err)
		}
		client.AllowRebalance()
	}
	return nil
}

// zombie imitates a worker that is unaware of having been suspended: after SIGCONT it commits with
// its stale member ID and generation. It commits offset 0, so a wrongly accepted commit is visible.
type zombie struct {
	client     *kgo.Client
	o          Options
	out        *lineWriter
	looked     time.Time
	member     string
	generation int32
	owned      []int32
}

func (z *zombie) checkResumed(ctx context.Context) {
	if !z.o.Zombie {
		return
	}
	z.o.system.AwaitRunning()
	suspended := time.Since(z.looked) > 2*time.Second // SIGCONT is pending, and the client may already have rejoined
	z.looked = time.Now()
	select {
	case <-z.o.system.Resumed:
		z.commit(ctx)
	default:
		if committed := z.client.CommittedOffsets()[z.o.Topic]; len(committed) > 0 && !suspended {
			z.member, z.generation = z.client.GroupMetadata()
			z.owned = slices.Collect(maps.Keys(committed))
		}
	}
}

func (z *zombie) commit(ctx context.Context) {
	if len(z.owned) == 0 {
		z.out.event("zombie", "owned nothing")
		return
	}
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group, request.MemberID, request.Generation = z.o.Group, z.member, z.generation
	topic := kmsg.NewOffsetCommitRequestTopic()
	topic.Topic = z.o.Topic
	for _, p := range z.owned {
		partition := kmsg.NewOffsetCommitRequestTopicPartition()
		partition.Partition, partition.Offset = p, 0
		topic.Partitions = append(topic.Partitions, partition)
	}
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, z.client)
	if err != nil {
		z.out.event("zombie", err)
		return
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			z.out.event("zombie", fmt.Sprintf("%d %v", p.ErrorCode, kerr.TypedErrorForCode(p.ErrorCode)))
		}
	}
}
