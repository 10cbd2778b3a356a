package round

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
)

const (
	brokers     = 2
	interval    = 10 * time.Second
	retention   = 3 * time.Hour
	deleteDelay = time.Minute
)

// testCluster runs the real metadata state, logs, uploaders and Leader in one synctest bubble. It
// replaces Raft, replication and the network.
type testCluster struct {
	t          *testing.T
	store      *storetest.Memory
	leader     *Leader
	started    time.Time                 // of the nodes' processes
	host       string                    // that the brokers advertise
	uploaders  [brokers]*upload.Uploader // by broker ID
	partitions map[state.TopicIDPartition]*testPartition

	adjust        func(*Config)           // applies from the next restart on
	beforePropose func(*pb.Command) error // an error fails the proposal

	mu    sync.Mutex
	state *state.State
	view  atomic.Pointer[state.View]
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func newCluster(t *testing.T, clusterID string, s *storetest.Memory) *testCluster {
	return newClusterAt(t, state.MinServedLevel, clusterID, s)
}

func newClusterAt(t *testing.T, level uint32, clusterID string, s *storetest.Memory) *testCluster {
	c := &testCluster{t: t, state: state.New(), partitions: map[state.TopicIDPartition]*testPartition{}}
	c.do(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: clusterID, Level: level}}})
	c.registerBrokers("first")
	c.useStore(s)
	return c
}

func (c *testCluster) registerBrokers(nonce string) {
	for b := range int32(brokers) {
		c.do(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			DirectoryId: fmt.Sprint("d", b), Nonce: nonce, KeepsLog: true,
			Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: cmp.Or(c.host, "production"), Port: 9092 + b}},
			WantedId:  b, MinLevel: 1, MaxLevel: c.state.View().Level()}}})
	}
}

// useStore restarts every node with a store.
func (c *testCluster) useStore(s *storetest.Memory) {
	c.store = s
	for b := range c.uploaders {
		c.uploaders[b] = &upload.Uploader{Store: s, Source: func() tier.Source { return c }, View: c.view.Load, SegmentBytes: 1000, Retention: retention}
	}
	cfg := Config{
		Store: s, Location: fmt.Sprintf("memory://%p", s), Interval: interval, Retention: retention, DeleteDelay: deleteDelay,
		Started: c.started, View: c.view.Load, Log: slog.New(slog.DiscardHandler),
		Propose: c.propose,
		Upload: func(ctx context.Context, b id.BrokerID, req *upload.Request) ([]upload.Result, error) {
			results, err := c.uploaders[b].Upload(ctx, transmit(req))
			return transmit(results), err
		},
	}
	if c.adjust != nil {
		c.adjust(&cfg)
	}
	c.leader = New(cfg)
}

func (c *testCluster) propose(_ context.Context, cmd *pb.Command) (*pb.Result, error) {
	if c.beforePropose != nil {
		if err := c.beforePropose(cmd); err != nil {
			return nil, err
		}
	}
	return c.apply(cmd), nil
}

func transmit[T any](sent T) (received T) {
	check(json.Unmarshal(must(json.Marshal(sent)), &received))
	return received
}

func (c *testCluster) restart() { c.useStore(c.store) }

func (c *testCluster) apply(cmd *pb.Command) *pb.Result {
	c.mu.Lock()
	defer c.mu.Unlock()
	cmd.Version = state.CommandVersion
	a := c.state.Apply(c.state.View().Index()+1, 1, must(proto.Marshal(&pb.Entry{Commands: []*pb.Command{cmd}})))
	c.view.Store(a.View)
	return a.Settled[0].Result
}

func (c *testCluster) do(cmd *pb.Command) {
	res := c.apply(cmd)
	for _, r := range append(res.Parts, res) {
		if r.Code != pb.Code_OK {
			c.t.Errorf("%v: %v", cmd, r)
		}
	}
}

// createTopic creates a topic, which is tiered or compacted if its name says so.
func (c *testCluster) createTopic(name string, count int32) (partitions []*testPartition) {
	var topic id.TopicID
	copy(topic[:], name)
	create := &pb.CreateTopic{Name: name, TopicId: topic[:]}
	if name == "tiered" {
		create.Configs = []*pb.ConfigEntry{{Name: "remote.storage.enable", Value: "true"}}
	}
	for n := range count {
		create.Assignments = append(create.Assignments, &pb.Assignment{Replicas: []int32{n % 2, 1 - n%2}})
		p := newPartition(c, name, state.TopicIDPartition{Topic: topic, Partition: n})
		c.partitions[p.key], partitions = p, append(partitions, p)
	}
	c.do(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: create}})
	return partitions
}

func (c *testCluster) configure(topic string, settings ...string) {
	set := &pb.SetConfig{Type: "topics", Name: topic, ZnodeVersion: -1}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		set.Entries = append(set.Entries, &pb.ConfigEntry{Name: name, Value: value})
	}
	c.do(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: set}})
}

func (c *testCluster) deleteTopic(name string) {
	c.do(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: name}}})
}

func (c *testCluster) Cut(topic id.TopicID, partition int32, barrier id.Index) (*tier.Cut, error) {
	return c.partitions[state.TopicIDPartition{Topic: topic, Partition: partition}].cut(barrier), nil
}

func (c *testCluster) Restores() []tier.RestoreProgress { return nil }

// backUp runs a round that must be complete, and returns its point.
func (c *testCluster) backUp() *format.Point {
	c.t.Helper()
	if out := c.leader.round(c.t.Context()); out.err != nil || out.partial > 0 {
		c.t.Fatalf("the round left %d partitions behind: %v", out.partial, out.err)
	}
	return c.leader.previous
}

// expectFailure runs a round, and checks the status that it publishes.
func (c *testCluster) expectFailure(mode pb.BackupMode, text string) {
	c.t.Helper()
	c.leader.round(c.t.Context())
	if b := c.view.Load().Backup(); b.Mode != mode || !strings.Contains(b.Error, text) {
		c.t.Fatalf("status is %v with error %q, want %v with %q", b.Mode, b.Error, mode, text)
	}
}

// collectAll runs the two collections that it takes to delete an object.
func (c *testCluster) collectAll() {
	check(c.leader.collect(c.t.Context()))
	time.Sleep(deleteDelay)
	check(c.leader.collect(c.t.Context()))
}

// run runs the Leader until the test ends.
func (c *testCluster) run() {
	var running sync.WaitGroup
	running.Go(func() { c.leader.Run(c.t.Context()) })
	c.t.Cleanup(running.Wait)
}
