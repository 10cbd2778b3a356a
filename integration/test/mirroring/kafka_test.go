//go:build release || compat

// CI leaves out tests that run external clients against broker processes in real time.

package mirroring

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

func TestFromKafka111(t *testing.T) {
	t.Parallel()
	fromKafkaWithZooKeeper(t, "1.1.1")
}

func fromKafkaWithZooKeeper(t *testing.T, release reference.Release, opts ...kgo.Opt) {
	acls := release.AtLeast("0.9.0.1")
	kafka := reference.NewCluster(t, reference.Layout{Release: release, Brokers: 1, Chroot: "/kafka", Properties: func(*reference.Host) []string {
		lines := []string{"auto.create.topics.enable=true", "offsets.topic.num.partitions=2", "super.users=User:ANONYMOUS",
			"message.max.bytes=3000000", "replica.fetch.max.bytes=3000000", "zookeeper.session.timeout.ms=40000"}
		if release.AtLeast("2.8.2") {
			return append(lines, "authorizer.class.name=kafka.security.authorizer.AclAuthorizer")
		}
		return append(lines, "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer")
	}})
	kafka.StartZooKeeper()
	for path, data := range map[string]string{
		"/config/topics/orders":               `{"version":1,"config":{"retention.ms":"987654321"}}`,
		"/consumers/legacy/offsets/orders/0":  "3",
		"/consumers/billing/offsets/orders/0": "1", // from before it moved to Kafka's storage
		"/consumers/members/ids":              "",
		"/consumers/legacy/ids":               "",
		"/consumers/job/offsets/orders/0":     "2", // its offsets in Kafka have expired
		"/kafka-acl/Topic/orders":             `{"version":1,"acls":[{"principal":"User:alice","permissionType":"Allow","operation":"Read","host":"*"}]}`,
		"/brokers/topics/orders":              fmt.Sprintf(`{"version":1,"partitions":{"0":[%d],"1":[%[1]d]}}`, kafka.Brokers[0].ID),
	} {
		createZnode(t, kafka.ZooKeeperAddrs()[0], "/kafka"+path, data)
	}
	_, err := fixture.DialZK(t, kafka.ZooKeeperAddrs()[0]).SetACL("/kafka/consumers/legacy/ids", zk.DigestACL(zk.PermAll, "app", "secret"), -1)
	must(t, err)
	kafka.StartKafka(kafka.Brokers...)
	from := connect(t, kafka.Bootstrap()[0], opts...)
	if release.AtLeast("1.1.1") {
		from.leaveGroups = joinBothSides(from, kafka.ZooKeeperAddrs()[0])
	}
	to := moveFrom(from, release, fmt.Sprintf("--acls=%t --from-zookeeper %s", acls, kafka.Connect()))
	if out, err := barnabas(t, "zk", "get", "/consumers/legacy/offsets/orders/0", "-z", to.ZooKeeper()); strings.TrimSpace(out) != "3" {
		t.Errorf("the offset znode: %s, %v", out, err)
	}
	to.awaitZnodeOffset("billing", 1)
	to.awaitZnodeOffset("job", 2)
	to.await("config get group job", `legacy.sides\W+separate`)
	if settings := to.run("config get group legacy"); strings.Contains(settings, "separate") {
		t.Errorf("a group of ZooKeeper-based consumers has separate sides: %s", settings)
	}
	if release.AtLeast("1.1.1") {
		to.await("config get group members", `legacy.sides\W+separate`)
		to.await("topic describe orders", `max.message.bytes=3000000`)
	}
	if acls {
		to.await("acl list", "User:alice")
	}
}

// joinBothSides gives the group "members" a consumer of each kind, neither of which commits.
func joinBothSides(from *site, zooKeeper string) (leave []func()) {
	registration := []byte(`{"version":1,"subscription":{"orders":1},"pattern":"static"}`)
	session := fixture.DialZK(from.t, zooKeeper)
	_, err := session.Create("/kafka/consumers/members/ids/members_a", registration, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	must(from.t, err)
	assigned := make(chan struct{}, 1)
	consumer := from.newClient(kgo.ConsumerGroup("members"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) {
			select {
			case assigned <- struct{}{}:
			default:
			}
		}))
	select {
	case <-assigned:
	case <-from.ctx().Done():
		from.t.Fatal("the consumer got no assignment")
	}
	return []func(){consumer.Close, session.Close}
}

// moveFrom mirrors the topic orders into a new cluster and promotes it. The source has at least the features of release.
func moveFrom(from *site, release reference.Release, flags string) *site {
	t := from.t
	to := start(t, harness.Options{Properties: map[string]string{"authorizer.class.name": "kafka.security.auth.SimpleAclAuthorizer", "super.users": "User:ANONYMOUS"}})
	testtool.Eventually(t, waitTimeout, func() error {
		ends, err := from.admin.ListEndOffsets(from.ctx(), "orders")
		if _, listed := ends.Lookup("orders", 0); err == nil && !listed {
			err = errors.New("orders-0 is not listed")
		}
		return errors.Join(err, ends.Error())
	})
	from.produce("orders", strings.Repeat("compressible", 5), 50)
	from.commit("billing", "orders", 20)
	from.commit("simple", "orders", 5)
	to.run("mirror create m --groups .*,simple --from " + from.addr + " " + flags)
	to.awaitOffset("billing", "orders", 20)
	to.awaitOffset("simple", "orders", 5)
	if release.AtLeast("1.1.1") {
		cl := from.newClient(kgo.TransactionalID("t"))
		must(t, cl.BeginTransaction())
		aborted := records("orders", "aborted", 2)
		must(t, cl.ProduceSync(from.ctx(), aborted...).FirstErr())
		must(t, cl.EndTransaction(from.ctx(), kgo.TryAbort))
		testtool.Eventually(t, waitTimeout, func() error { // Kafka writes the marker after it responds
			stable, err := from.admin.ListCommittedOffsets(from.ctx(), "orders")
			if got, _ := stable.Lookup("orders", 0); got.Offset <= aborted[1].Offset {
				return fmt.Errorf("the transaction is still open: %+v, %v", got, err)
			}
			return nil
		})
	}
	if release.AtLeast("2.8.2") {
		sameTopicID(from, to, "orders")
	}
	from.produce("orders", "b", 10)
	from.commit("billing", "orders", 55)
	to.run("mirror verify m")
	to.await("mirror describe m", `Checkpoint: .*at least once`)
	for _, leave := range from.leaveGroups {
		to.fails("mirror promote m --quiet-period 100ms --timeout 1ms", "group members: still has members")
		leave()
	}
	to.run("mirror promote m --quiet-period 100ms --timeout 1m")
	to.awaitOffset("billing", "orders", 55)
	sameRecords(from, to, "orders", 60)
	to.await("topic describe orders", `retention.ms\W+987654321`)
	to.produce("orders", "c", 1)
	if got := to.read("orders", 61)[60]; !strings.Contains(got, "=c0") {
		t.Errorf("the first local record is %s", got)
	}
	return to
}
