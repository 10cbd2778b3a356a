package groups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

const offsetsTopic = "__consumer_offsets"

func admin(t testing.TB, brokers []string) *kadm.Client {
	t.Helper()
	return kadm.NewClient(harness.Client(t, brokers))
}

func commitAt(t testing.TB, adm *kadm.Client, group, topic string, offsets map[int32]int64, metadata string) {
	t.Helper()
	var os kadm.Offsets
	for p, at := range offsets {
		os.Add(kadm.Offset{Topic: topic, Partition: p, At: at, LeaderEpoch: 0, Metadata: metadata})
	}
	fixture.Retry(t, func(ctx context.Context) error {
		got, err := adm.CommitOffsets(ctx, group, os)
		if err == nil {
			err = got.Error()
		}
		return err
	})
}

// offsetsReader reads __consumer_offsets from its beginning, as lag monitors do, and keeps the
// newest value of each key.
type offsetsReader struct {
	offsets map[string]int64 // by group/topic/partition
	groups  map[string]kmsg.GroupMetadataValue
}

func (b *offsetsReader) take(r *kgo.Record) error {
	if len(r.Key) < 2 {
		return fmt.Errorf("a key of %d bytes", len(r.Key))
	}
	switch version := int(r.Key[0])<<8 | int(r.Key[1]); version {
	case 0, 1:
		var k kmsg.OffsetCommitKey
		if err := k.ReadFrom(r.Key); err != nil {
			return err
		}
		name := fmt.Sprintf("%s/%s/%d", k.Group, k.Topic, k.Partition)
		if r.Value == nil {
			delete(b.offsets, name)
			return nil
		}
		var v kmsg.OffsetCommitValue
		if err := v.ReadFrom(r.Value); err != nil {
			return err
		}
		b.offsets[name] = v.Offset
	case 2:
		var k kmsg.GroupMetadataKey
		if err := k.ReadFrom(r.Key); err != nil {
			return err
		}
		if r.Value == nil {
			delete(b.groups, k.Group)
			return nil
		}
		var v kmsg.GroupMetadataValue
		if err := v.ReadFrom(r.Value); err != nil {
			return err
		}
		b.groups[k.Group] = v
	}
	return nil
}

// watch reads until the offsets are those wanted.
func (b *offsetsReader) watch(t *testing.T, c *kgo.Client, want func() (map[string]int64, error)) {
	t.Helper()
	fixture.Retry(t, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if err := b.take(r); err != nil {
				t.Fatal(err)
			}
		})
		wanted, err := want()
		if err == nil && !maps.Equal(b.offsets, wanted) {
			err = fmt.Errorf("the topic says %v, the coordinator %v", b.offsets, wanted)
		}
		return err
	})
}

// fetched returns the committed offsets of all groups, using ListGroups and OffsetFetch like
// kafka_exporter.
func fetched(ctx context.Context, adm *kadm.Client) (map[string]int64, error) {
	out := map[string]int64{}
	groups, err := adm.ListGroups(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range groups.Groups() {
		got, err := adm.FetchOffsets(ctx, g)
		if err != nil {
			return nil, err
		}
		got.Each(func(o kadm.OffsetResponse) { out[fmt.Sprintf("%s/%s/%d", g, o.Topic, o.Partition)] = o.At })
	}
	return out, nil
}

// fillOffsetsTopic commits offsets through both protocols, and keeps a member in the group "classic".
func fillOffsetsTopic(t *testing.T, cluster *harness.Cluster) (*kadm.Client, *zk.Conn) {
	harness.CreateTopic(t, cluster.Brokers(), "orders", 4, 3, nil)
	adm := admin(t, cluster.Brokers())

	commitAt(t, adm, "simple", "orders", map[int32]int64{0: 10, 1: 11}, "from the ledger")
	conn := fixture.DialZK(t, fixture.ZKAddrs(cluster)...)
	for _, path := range []string{"/consumers/old", "/consumers/old/offsets", "/consumers/old/offsets/orders"} {
		if _, err := conn.Create(path, nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
			t.Fatal(path, err)
		}
	}
	if _, err := conn.Create("/consumers/old/offsets/orders/3", []byte("33"), 0, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	member := harness.Client(t, cluster.Brokers(), kgo.ConsumerGroup("classic"), kgo.ConsumeTopics("orders"), kgo.ClientID("app"),
		kgo.SessionTimeout(20*time.Second))
	go func() { // until the client is closed
		for !member.PollFetches(context.Background()).IsClientClosed() {
		}
	}()
	fixture.Retry(t, func(ctx context.Context) error {
		got, err := adm.DescribeGroups(ctx, "classic")
		if err == nil && got["classic"].State != "Stable" {
			err = fmt.Errorf("the group is %s", got["classic"].State)
		}
		return err
	})
	return adm, conn
}

// __consumer_offsets matches the coordinator's state across a failover, and a Burrow-like reader can
// decode it. It appears under /brokers/topics and rejects writes.
func TestOffsetsTopic(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		cluster := harness.Start(t, harness.Options{Nodes: 3})
		adm, conn := fillOffsetsTopic(t, cluster)
		reader := harness.Client(t, cluster.Brokers(), kgo.ConsumeTopics(offsetsTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		seen := &offsetsReader{offsets: map[string]int64{}, groups: map[string]kmsg.GroupMetadataValue{}}
		coordinator := func() (map[string]int64, error) {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			defer cancel()
			return fetched(ctx, adm)
		}
		seen.watch(t, reader, func() (map[string]int64, error) {
			if g := seen.groups["classic"]; len(g.Members) != 1 || g.Members[0].ClientID != "app" || g.Protocol == nil || g.Generation < 1 {
				return nil, fmt.Errorf("the classic group shows as %+v", g)
			}
			return coordinator()
		})
		if at := seen.offsets["old/orders/3"]; at != 33 {
			t.Fatalf("the znode's offset shows as %d", at)
		}

		if _, err := conn.Sync("/"); err != nil { // its node may lag behind the one that created the topic
			t.Fatal(err)
		}
		topics, _, err := conn.Children("/brokers/topics")
		if err != nil || !slices.Contains(topics, offsetsTopic) {
			t.Errorf("/brokers/topics has %v, %v", topics, err)
		}
		if ok, _, err := conn.Exists("/brokers/topics/" + offsetsTopic); !ok || err != nil {
			t.Errorf("its znode: %v, %v", ok, err)
		}
		forged := &kgo.Record{Topic: offsetsTopic, Partition: 0, Key: []byte{0, 1}, Value: []byte("x")}
		producer := harness.Client(t, cluster.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordRetries(1))
		if err := producer.ProduceSync(t.Context(), forged).FirstErr(); err == nil {
			t.Error("a client could write it")
		}

		sameLag(t, cluster, adm, "simple")

		victim := cluster.Node(harness.Controller(t, cluster.Brokers()))
		victim.Kill()
		commitAt(t, adm, "simple", "orders", map[int32]int64{0: 20, 2: 22}, "")
		seen.watch(t, reader, coordinator)
		fixture.Retry(t, func(ctx context.Context) error {
			_, err := adm.DeleteGroup(ctx, "simple")
			if errors.Is(err, kerr.GroupIDNotFound) { // an earlier attempt succeeded
				return nil
			}
			return err
		})
		seen.watch(t, reader, coordinator)
		if _, ok := seen.offsets["simple/orders/0"]; ok {
			t.Error("the deleted group is still there")
		}
	})
}

// sameLag compares lag computed from ListOffsets and OffsetFetch with the metrics. Only one node
// may export each partition.
func sameLag(t *testing.T, cluster *harness.Cluster, adm *kadm.Client, group string) {
	t.Helper()
	fixture.Retry(t, func(ctx context.Context) error {
		lags, err := adm.Lag(ctx, group)
		if err != nil {
			return err
		}
		want := map[string]string{}
		for _, l := range lags[group].Lag.Sorted() {
			if l.Commit.At >= 0 {
				want[fmt.Sprint(l.Partition)] = fmt.Sprint(l.Lag)
			}
		}
		got := map[string]string{}
		for _, n := range cluster.Nodes {
			for _, line := range fixture.Scrape(t, n.Admin, "kafka_consumergroup_lag") {
				m := regexp.MustCompile(`consumergroup="([^"]*)",partition="([^"]*)",topic="orders"} (.*)`).FindStringSubmatch(line)
				if m == nil || m[1] != group {
					continue
				}
				if _, twice := got[m[2]]; twice {
					return fmt.Errorf("partition %s is shown twice", m[2])
				}
				got[m[2]] = m[3]
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("metrics say %v, a tool %v", got, want)
		}
		return nil
	})
}

// offsetByBothAPIs reads a committed offset through OffsetFetch and from its znode. A missing
// offset is -1.
func offsetByBothAPIs(t *testing.T, adm *kadm.Client, conn *zk.Conn, group, topic string, p int32) (kafka, znode int64) {
	t.Helper()
	kafka, znode = -1, -1
	fixture.Retry(t, func(ctx context.Context) error {
		got, err := adm.FetchOffsets(ctx, group)
		if err != nil {
			return err
		}
		if o, ok := got.Lookup(topic, p); ok {
			kafka = o.At
		}
		return nil
	})
	data, _, err := conn.Get(fmt.Sprintf("/consumers/%s/offsets/%s/%d", group, topic, p))
	if err == nil {
		if znode, err = strconv.ParseInt(string(data), 10, 64); err != nil {
			t.Fatal(err)
		}
	} else if err != zk.ErrNoNode {
		t.Fatal(err)
	}
	return kafka, znode
}

// Deleting a group's znodes removes its offsets from ZooKeeper only, and fires watches once.
func TestDeletedOffsetZnodeLeavesKafkasCommit(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const znode = "/consumers/g/offsets/orders/0"
		c := harness.Start(t, harness.Options{})
		harness.CreateTopic(t, c.Brokers(), "orders", 1, 1, nil)
		adm, conn := admin(t, c.Brokers()), fixture.DialZK(t, c.ZooKeeper())
		commitAt(t, adm, "g", "orders", map[int32]int64{0: 7}, "")
		if _, err := conn.Set(znode, []byte("100"), -1); err != nil {
			t.Fatal(err)
		}
		watch := func() <-chan zk.Event {
			_, _, events, err := conn.ExistsW(znode)
			if err != nil {
				t.Fatal(err)
			}
			return events
		}
		deleted := watch()
		for dir := znode; dir != "/consumers"; dir = path.Dir(dir) {
			if err := conn.Delete(dir, -1); err != nil {
				t.Fatalf("deleting %s: %v", dir, err)
			}
		}
		if kafka, stored := offsetByBothAPIs(t, adm, conn, "g", "orders", 0); kafka != 7 || stored != -1 || (<-deleted).Type != zk.EventNodeDeleted {
			t.Fatalf("the Kafka API returns %d and the znode %d, want 7 and no znode", kafka, stored)
		}
		next := watch()
		if _, err := adm.DeleteGroup(t.Context(), "g"); err != nil {
			t.Fatal(err)
		}
		if kafka, _ := offsetByBothAPIs(t, adm, conn, "g", "orders", 0); kafka != -1 {
			t.Fatalf("the deleted group has offset %d", kafka)
		}
		commitAt(t, adm, "g", "orders", map[int32]int64{0: 8}, "")
		if event := <-next; event.Type != zk.EventNodeCreated {
			t.Errorf("the first event for the missing znode is %v", event.Type)
		}
	})
}

// OffsetCommit responses are dropped and the coordinator is killed repeatedly. A fetched offset
// always lies between the last acknowledged and the last sent commit, and znodes finally agree with
// OffsetFetch.
func TestCommitsOverLostReplies(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		cluster := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
		harness.CreateTopic(t, cluster.Brokers(), "orders", 1, 3, nil)
		commitAt(t, admin(t, cluster.Brokers()), "g", "orders", map[int32]int64{0: 0}, "")

		var sent, acked atomic.Int64
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() {
			adm := admin(t, cluster.Brokers())
			for n := int64(1); ctx.Err() == nil; {
				var os kadm.Offsets
				os.AddOffset("orders", 0, n, -1)
				sent.Store(n)
				try, done := context.WithTimeout(ctx, 2*time.Second)
				got, err := adm.CommitOffsets(try, "g", os)
				done()
				if err == nil && got.Error() == nil {
					acked.Store(n)
				} else { // a new client rediscovers the coordinator; the old connection stays open
					adm = admin(t, cluster.Brokers())
				}
				n++ // like a consumer, commit a later offset instead of retrying
				select {
				case <-ctx.Done():
				case <-time.After(100 * time.Millisecond):
				}
			}
		})
		look := func() {
			t.Helper()
			var at, least int64
			fixture.Retry(t, func(ctx context.Context) error {
				least = acked.Load()
				try, done := context.WithTimeout(ctx, 5*time.Second)
				defer done()
				got, err := admin(t, cluster.Brokers()).FetchOffsets(try, "g")
				if err != nil {
					return err
				}
				o, _ := got.Lookup("orders", 0)
				at = o.At
				return nil
			})
			if most := sent.Load(); at < least || at > most {
				t.Fatalf("fetched offset %d, want between %d (last acknowledged) and %d (last sent)", at, least, most)
			}
		}
		rounds := 2
		if fixture.Long() {
			rounds = 10
		}
		for round := range rounds {
			before := acked.Load()
			fixture.Retry(t, func(context.Context) error { // some are acknowledged between the faults
				if look(); acked.Load() < before+3 {
					return fmt.Errorf("round %d: acknowledged %d, wanted %d", round, acked.Load(), before+3)
				}
				return nil
			})
			lead := cluster.Node(harness.Controller(t, cluster.Brokers()))
			cluster.Links.Cut(lead.Name, "client") // requests arrive, replies do not
			time.Sleep(300 * time.Millisecond)     // let a commit or two lose their responses
			lead.Kill()
			cluster.Links.Reset(lead.Name, "client")
			cluster.Links.Heal()
			look()
			lead.Start()
			cluster.AwaitServing()
		}
		cancel()
		wg.Wait()
		look()
		fixture.Retry(t, func(ctx context.Context) error { // the last commit may still be in flight
			got, err := admin(t, cluster.Brokers()).FetchOffsets(ctx, "g")
			if err != nil {
				return err
			}
			o, _ := got.Lookup("orders", 0)
			for _, n := range cluster.Nodes {
				conn, _, err := zk.Connect([]string{n.ZooKeeper}, 20*time.Second, zk.WithDialer(harness.DialTimeout), zk.WithLogger(fixture.QuietLogger{}))
				if err != nil {
					return err
				}
				data, _, err := conn.Get("/consumers/g/offsets/orders/0")
				conn.Close()
				if err != nil || string(data) != strconv.FormatInt(o.At, 10) {
					return fmt.Errorf("node %d says %q (%w), OffsetFetch %d", n.ID, data, err, o.At)
				}
			}
			return nil
		})
	})
}
