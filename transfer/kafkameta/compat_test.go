//go:build compat

package kafkameta

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// After a rollback each release serves the offsets, accepts the group's member and commits the open
// transaction.
func TestKafkaLoadsRollback(t *testing.T) {
	for _, release := range releases {
		t.Run(string(release), func(t *testing.T) {
			c := reference.NewCluster(t, reference.Layout{Release: reference.Release(release), Brokers: 1, Chroot: "/kafka"})
			c.StartZooKeeper()
			z := zooKeeper{zkclient.NewEnsemble(zkclient.Servers{Addrs: c.ZooKeeperAddrs(), Dial: zkclient.Dial}, 0, nil), t}
			defer z.Close()
			rollBackInto(z, release, c.Brokers[0].LogDirs[0])
			c.StartKafka(c.Brokers...)

			versions := map[Release]*kversion.Versions{"0.8.2.2": kversion.V0_8_2(), "0.9.0.1": kversion.V0_9_0()}[release]
			if versions == nil {
				versions = kversion.V1_1_0()
			}
			client, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.MaxVersions(versions))
			check(t, err)
			defer client.Close()
			want := int64(17)
			offsetIsWanted := func() error { return checkOffset(t.Context(), client, want) }
			testtool.Eventually(t, time.Minute, offsetIsWanted)
			if !release.Before("0.9") {
				beat, err := (&kmsg.HeartbeatRequest{Group: "live", MemberID: "m", Generation: 7}).RequestWith(t.Context(), client)
				check(t, err)
				check(t, kerr.ErrorForCode(beat.ErrorCode))
			}
			if !release.Before("0.11") {
				end, err := (&kmsg.EndTxnRequest{TransactionalID: "tx", ProducerID: 2001, ProducerEpoch: 4, Commit: true}).RequestWith(t.Context(), client)
				check(t, err)
				check(t, kerr.ErrorForCode(end.ErrorCode))
				want = 31
				testtool.Eventually(t, time.Minute, offsetIsWanted)
			}

			after := sourceInput(t, z.tree()).Cluster
			c.StopKafka(syscall.SIGKILL, c.Brokers...)
			if release.Before(after.OldestRelease) || after.OldestRelease[:2] != release[:2] {
				t.Errorf("detected %s, because %s", after.OldestRelease, after.Evidence)
			}
			coordinator, err := ReadCoordinatorState(t.Context(), after, 0, c.Brokers[0].LogDirs)
			check(t, err)
			equal(t, "offset in Kafka's log", int64(offsetsOf(coordinator)["live"]), want)
		})
	}
}

// rollBackInto writes a cluster whose topics, including the internal ones, are all new to ZooKeeper.
func rollBackInto(z zooKeeper, release Release, logDir string) {
	t := z.t
	for _, at := range []string{"/kafka", "/kafka/brokers", "/kafka/brokers/topics"} {
		z.do(jute.OpCreate, &jute.CreateRequest{Path: at, ACL: jute.OpenACL})
	}
	source := sourceInput(t, z.tree()).Cluster
	in := sourceInput(t, sourceTree(znodes{eventsPath: `{"partitions":{"0":[0]}}`, eventsPath + "/partitions/0/state": leaderState(0, 3, "0")}))
	in.Cluster.ClusterID, in.Nodes = source.ID(), in.Nodes[:1]
	member := in.Coordinators[0].Groups[0].Members[0]
	member.SessionMs, member.Protocols[0].Metadata = 300_000, (&kmsg.ConsumerMemberMetadata{Topics: []string{"events"}}).AppendTo(nil)
	in.Coordinators[0].Transactions[0].TimeoutMs = 300_000
	s := adopt(t, in)
	s.apply(`create_znode{path:"/container" container:true}`)
	r, err := PlanRollback(s.View(), RollbackInput{Source: source, Release: release, Now: time.Now(),
		Properties: map[string]string{"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}})
	check(t, err)
	_, err = r.Write(t.Context(), z.Servers)
	check(t, err)
	_, err = kafkalog.Export(t.Context(), logDir, nil, r.Logs(0), kafkalog.ExportOptions{})
	check(t, err)
}

func checkOffset(ctx context.Context, client *kgo.Client, want int64) error {
	r, err := (&kmsg.OffsetFetchRequest{Group: "live", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "events", Partitions: []int32{0}}}}).RequestWith(ctx, client)
	if err == nil && (len(r.Topics) != 1 || r.Topics[0].Partitions[0].Offset != want) {
		return fmt.Errorf("got %+v, want offset %d", r, want)
	}
	return err
}
