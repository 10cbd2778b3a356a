package gateway

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-mq/barnabas/barnabastest"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig is a gateway in front of one broker, with a topic of one partition. The topic and the group are named "t".
type rig struct {
	*Gateway
	t      *testing.T
	direct *kgo.Client
}

var partition = Partition{Group: "t", Topic: "t"}

func newRig(t *testing.T, security *Security) rig {
	cluster := barnabastest.Start(t, barnabastest.Set("group.consumer.heartbeat.interval.ms", "100"))
	harness.CreateTopic(t, cluster.Brokers(), "t", 1, 1, nil)
	g, err := Open(Config{Instance: "app/1", Brokers: cluster.Brokers(), ZooKeeper: cluster.ZooKeeper(), Security: security,
		Journal: &Journal{}, Say: t.Logf})
	must(t, err)
	t.Cleanup(g.Close)
	return rig{g, t, harness.Client(t, cluster.Brokers())}
}

// client fails the test if it connects to anything but the gateway.
func (r rig) client(opts ...kgo.Opt) *kgo.Client {
	fronts := r.Fronts(r.Brokers)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if !slices.Contains(fronts, address) {
			r.t.Errorf("the client has left the gateway for %s", address)
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(fronts...), kgo.Dialer(dial), kgo.RequestTimeoutOverhead(time.Minute))...)
	must(r.t, err)
	r.t.Cleanup(client.Close)
	return client
}

func (r rig) zooKeeper() *zk.Conn {
	conn, _, err := zk.Connect(r.Fronts(r.ZooKeeper), 40*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)))
	must(r.t, err)
	r.t.Cleanup(conn.Close)
	return conn
}

func (r rig) await(what string, holds func() bool) {
	r.t.Helper()
	testtool.Eventually(r.t, harness.StartLimit, func() error {
		if !holds() {
			return errors.New(what + " has not happened")
		}
		return nil
	})
}

func (r rig) committed() int64 {
	offsets, err := kadm.NewClient(r.direct).FetchOffsets(r.t.Context(), "t")
	must(r.t, err)
	offset, _ := offsets.Lookup("t", 0)
	return offset.At
}

// commit sends one request without retries, and returns its error.
func (r rig) commit(client *kgo.Client, memberID string, generation int32, offset int64) error {
	topics, err := kadm.NewClient(client).ListTopics(r.t.Context(), "t")
	must(r.t, err)
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID, req.Generation = "t", memberID, generation
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", TopicID: topics["t"].ID,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}
	resp, err := req.RequestWith(r.t.Context(), client.Broker(1))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func (r rig) lastCommit() Commit {
	commits := r.Journal.Commits(partition)
	return commits[len(commits)-1]
}

func TestProduceTakesEffectAlthoughItsResponseIsLost(t *testing.T) {
	r := newRig(t, nil)
	if r.Impose(LoseProduceResponse, 0)() == nil {
		t.Error("a fault that met no request counts")
	}
	heal := r.Impose(LoseProduceResponse, 0)
	result := make(chan error, 1)
	r.client(kgo.DisableIdempotentWrite(), kgo.MetadataMinAge(10*time.Millisecond)).
		Produce(t.Context(), &kgo.Record{Topic: "t"}, func(_ *kgo.Record, err error) { result <- err })
	r.await("a second copy", func() bool {
		ends, _ := kadm.NewClient(r.direct).ListEndOffsets(t.Context(), "t")
		return ends["t"][0].Offset >= 2
	})
	if len(result) > 0 {
		t.Error("the producer got a response")
	}
	must(t, heal())
	must(t, <-result)
}

func TestProduceWithoutResponseKeepsTheOthersInOrder(t *testing.T) {
	g := &Gateway{}
	for acks, want := range map[int16]bool{0: false, 1: true} {
		frame := new(kmsg.RequestFormatter).AppendRequest(nil, &kmsg.ProduceRequest{Version: 9, Acks: acks}, 7)
		req, err := readRequest(strings.NewReader(string(frame)))
		must(t, err)
		if got := g.prepare(&exchange{request: req}); got != want {
			t.Errorf("acks=%d awaits a response: %v", acks, got)
		}
	}
}

func TestCommitFailsOrLosesItsResponse(t *testing.T) {
	r := newRig(t, nil)
	client := r.client()
	r.await("a commit", func() bool { return r.commit(client, "", -1, 1) == nil })
	if c := r.lastCommit(); c.Outcome != Accepted || c.Ownership != Unassigned || c.Offset != 1 {
		t.Errorf("%+v", c)
	}
	heal := r.Impose(FailCommit, 0)
	err := r.commit(client, "", -1, 2)
	if !errors.Is(err, kerr.CoordinatorNotAvailable) || r.committed() != 1 {
		t.Errorf("a failed commit returned %v, and left the offset %d", err, r.committed())
	}
	must(t, heal())
	heal = r.Impose(LoseCommitResponse, 0)
	err = r.commit(client, "", -1, 3)
	if err == nil || r.committed() != 3 || r.lastCommit().Outcome != Accepted {
		t.Errorf("a commit without a response returned %v, and left the offset %d", err, r.committed())
	}
	must(t, heal())
}

func TestMemberOfEachProtocolIsFollowedRebalancedAndExpired(t *testing.T) {
	for name, c := range map[string]struct {
		opts      []kgo.Opt
		rejection error
	}{
		"eager":       {[]kgo.Opt{kgo.Balancers(kgo.RangeBalancer())}, kerr.RebalanceInProgress},
		"cooperative": {nil, kerr.RebalanceInProgress},
		"consumer":    {[]kgo.Opt{kgo.ServerSideBalancer()}, kerr.CoordinatorNotAvailable},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			_, err := r.Rebalance(t.Context(), []string{"t"})
			if err == nil || r.ExpireSessions(t.Context(), r.direct) == nil {
				t.Error("a fault without a member counts")
			}
			consumer := r.client(append(c.opts, kgo.ConsumerGroup("t"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(),
				kgo.HeartbeatInterval(100*time.Millisecond))...)
			client := r.client()
			var id string
			var generation int32
			r.await("the owner's commit", func() bool {
				id, generation = consumer.GroupMetadata()
				return r.commit(client, id, generation, 1) == nil && r.lastCommit().Ownership == Owned
			})
			if got := r.lastCommit(); got.Member != id || got.Instance != "app/1" {
				t.Errorf("%+v", got)
			}
			heal := r.Impose(FailCommit, 0)
			err = r.commit(client, id, generation, 2)
			if !errors.Is(err, c.rejection) {
				t.Errorf("its commit failed with %v", err)
			}
			must(t, heal())

			leave, err := r.Rebalance(t.Context(), []string{"t"})
			must(t, err)
			r.await("a rebalance", func() bool {
				_, later := consumer.GroupMetadata()
				return later > generation
			})
			leave()

			changes := len(r.Journal.Changes(partition))
			r.await("the expiry", func() bool { return r.ExpireSessions(t.Context(), r.direct) == nil })
			if r.commit(client, id, generation, 3) == nil || r.lastCommit().Outcome != Rejected {
				t.Errorf("a stale commit: %+v", r.lastCommit())
			}
			r.await("a new claim", func() bool {
				all := r.Journal.Changes(partition)
				return len(all) > changes && all[len(all)-1].Claimed
			})
		})
	}
}

func TestZooKeeperClientIsRedirectedFollowedAndExpired(t *testing.T) {
	r := newRig(t, nil)
	if r.Impose(CutZooKeeper, 0)() == nil {
		t.Error("a cut without a connection counts")
	}
	conn := r.zooKeeper()
	data, stat, err := conn.Get("/brokers/ids/1")
	must(t, err)
	_, own, _ := net.SplitHostPort(r.Fronts(r.Brokers)[0])
	if text := string(data); !strings.Contains(text, `"port":`+own) || strings.Contains(text, r.Brokers[0]) || int(stat.DataLength) != len(data) {
		t.Errorf("the broker's znode is %s, with the length %d", data, stat.DataLength)
	}
	create := func(path, data string, flags int32) {
		t.Helper()
		_, err := conn.Create("/consumers/t"+path, []byte(data), flags, zk.WorldACL(zk.PermAll))
		must(t, err)
	}
	for _, path := range []string{"", "/ids", "/owners", "/owners/t", "/offsets", "/offsets/t"} {
		create(path, "", 0)
	}
	create("/ids/t_me", `{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`, zk.FlagEphemeral)
	create("/owners/t/0", "t_me-0", zk.FlagEphemeral)
	create("/offsets/t/0", "1", 0)
	if c := r.lastCommit(); c.Member != "t_me" || c.Ownership != Owned || c.Outcome != Accepted {
		t.Errorf("%+v", c)
	}
	const offsetZnode = "/consumers/t/offsets/t/0"
	for offset, c := range []struct {
		effect Effect
		want   string
	}{{FailCommit, "1"}, {LoseCommitResponse, "3"}} {
		heal := r.Impose(c.effect, 0)
		_, failure := conn.Set(offsetZnode, fmt.Append(nil, offset+2), -1)
		must(t, heal())
		r.await("a reconnection", func() bool {
			data, _, err = conn.Get(offsetZnode)
			return err == nil
		})
		if failure == nil || string(data) != c.want {
			t.Errorf("effect %d: the commit returned %v, and left the offset %s", c.effect, failure, data)
		}
	}

	leave, err := r.Rebalance(t.Context(), nil)
	must(t, err)
	described, err := kadm.NewClient(r.direct).DescribeGroups(t.Context(), "t")
	if members := described["t"].Members; err != nil || len(members) != 2 {
		t.Errorf("the members are %v: %v", members, err)
	}
	leave()

	session := conn.SessionID()
	r.await("the expiry", func() bool { return r.ExpireSessions(t.Context(), r.direct) == nil })
	r.await("a commit", func() bool {
		_, err := conn.Set(offsetZnode, []byte("4"), -1)
		return err == nil
	})
	if c := r.lastCommit(); conn.SessionID() == session || c.Ownership != NotOwned {
		t.Errorf("after the expiry: %+v", c)
	}
}

// answers sends ZooKeeper's "ruok" command, and reports whether a reply arrives within the limit.
func (r rig) answers(limit time.Duration) bool {
	conn, err := net.Dial("tcp", r.Fronts(r.ZooKeeper)[0])
	must(r.t, err)
	defer conn.Close()
	_, err = conn.Write([]byte("ruok"))
	must(r.t, errors.Join(err, conn.SetDeadline(time.Now().Add(limit))))
	reply, _ := io.ReadAll(conn)
	return len(reply) > 0
}

func TestCutsAndDelaysCombineAndSpareTheOtherPort(t *testing.T) {
	const brief = 200 * time.Millisecond
	r := newRig(t, nil)
	client := r.client()
	ping := func(limit time.Duration) bool {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		return client.Ping(ctx) == nil
	}
	healZooKeeper := r.Impose(CutZooKeeper, 0)
	if r.answers(brief) || !ping(harness.StartLimit) {
		t.Error("the cut from ZooKeeper has another effect")
	}
	healAll, healBrokers := r.Impose(CutAll, 0), r.Impose(CutBrokers, 0)
	_, _ = healZooKeeper(), healAll()
	if ping(brief) || !r.answers(harness.StartLimit) {
		t.Error("the cut from the brokers has another effect")
	}
	heal := r.Impose(Delay, brief)
	must(t, healBrokers())
	begun := time.Now()
	if !r.answers(harness.StartLimit) || time.Since(begun) < 2*brief {
		t.Errorf("a delayed round trip took %v", time.Since(begun))
	}
	must(t, heal())
}

func TestListenerRequiresTLSAndTheRightPassword(t *testing.T) {
	dir := t.TempDir()
	security, err := Secure(plan.Listener{Protocol: "SASL_SSL", User: "ann", Password: "a"}, dir)
	must(t, err)
	r := newRig(t, security)
	authority, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
	must(t, err)
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(authority)
	as := func(mechanism sasl.Mechanism) []kgo.Opt {
		return []kgo.Opt{kgo.DialTLSConfig(trust), kgo.SASL(mechanism)}
	}
	for name, c := range map[string]struct {
		opts     []kgo.Opt
		admitted bool
	}{
		"PLAIN":                {as(plain.Auth{User: "ann", Pass: "a"}.AsMechanism()), true},
		"SCRAM-SHA-256":        {as(scram.Auth{User: "ann", Pass: "a"}.AsSha256Mechanism()), true},
		"SCRAM-SHA-512":        {as(scram.Auth{User: "ann", Pass: "a"}.AsSha512Mechanism()), true},
		"wrong PLAIN password": {as(plain.Auth{User: "ann", Pass: "b"}.AsMechanism()), false},
		"wrong SCRAM password": {as(scram.Auth{User: "ann", Pass: "b"}.AsSha256Mechanism()), false},
		"no SASL":              {[]kgo.Opt{kgo.DialTLSConfig(trust)}, false},
		"no TLS":               {[]kgo.Opt{kgo.SASL(plain.Auth{User: "ann", Pass: "a"}.AsMechanism())}, false},
	} {
		client, err := kgo.NewClient(append(c.opts, kgo.SeedBrokers(r.Fronts(r.Brokers)...), kgo.RequestRetries(0),
			kgo.RequestTimeoutOverhead(time.Minute), kgo.DialTimeout(time.Minute))...)
		must(t, err)
		_, err = kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client.SeedBrokers()[0])
		if (err == nil) != c.admitted {
			t.Errorf("%s: %v", name, err)
		}
		client.Close()
	}
}

func TestNewLeaderInAResponseIsRedirected(t *testing.T) {
	g := &Gateway{fronts: map[string]string{"127.0.0.1:1": "127.0.0.2:2"}}
	for _, resp := range []kmsg.Response{
		&kmsg.ProduceResponse{Brokers: []kmsg.ProduceResponseBroker{{Host: "127.0.0.1", Port: 1}}},
		&kmsg.FetchResponse{Brokers: []kmsg.FetchResponseBroker{{Host: "127.0.0.1", Port: 1}}},
		&kmsg.ShareFetchResponse{NodeEndpoints: []kmsg.ShareFetchResponseNodeEndpoint{{Host: "127.0.0.1", Port: 1}}},
		&kmsg.ShareAcknowledgeResponse{NodeEndpoints: []kmsg.ShareAcknowledgeResponseNodeEndpoint{{Host: "127.0.0.1", Port: 1}}},
		&kmsg.DescribeClusterResponse{Brokers: []kmsg.DescribeClusterResponseBroker{{Host: "127.0.0.1", Port: 1}}},
		&kmsg.FindCoordinatorResponse{Host: "127.0.0.1", Port: 1},
	} {
		changed := g.redirectBrokers(resp)
		if text := fmt.Sprintf("%+v", resp); !changed || !strings.Contains(text, "Host:127.0.0.2 Port:2") {
			t.Errorf("%T: %s", resp, text)
		}
	}
}
