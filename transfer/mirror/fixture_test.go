package mirror

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const quietPeriod = 2 * time.Second

var copyID = id.TopicID{1}

// memoryNetwork is a machine.Network without sockets.
type memoryNetwork struct{ pipes kfake.VirtualNetwork }

func (n *memoryNetwork) Listen(addr string) (net.Listener, error) { return n.pipes.Listen("tcp", addr) }

func (n *memoryNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.pipes.DialContext(ctx, "tcp", addr)
}

// defaultSettings takes every topic setting for the local default.
type defaultSettings struct{ Local }

func (defaultSettings) TopicSetting(_, value string) (string, bool, error) { return value, true, nil }

// fixture is mirror m, which has copied all ten records of t-0. Its worker does not run.
type fixture struct {
	Config
	t        *testing.T
	metadata *state.Rehearsal
	network  memoryNetwork
	progress mirrorapi.Partition // what the local leader reports
	warnings []string            // of the last request

	// The source's log end, and its response about group g.
	sourceEnd, groupOffset, groupError atomic.Int64
}

// withMirror runs a subtest in virtual time. The source is unreachable until startSource. The cluster's first
// entry has the given commands, which may be ones that a rehearsal cannot apply.
func withMirror(t *testing.T, name string, test func(*fixture), first ...*pb.Command) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(time.Minute) }) // the goroutines of closed clients must end within the bubble
			im := state.NewImporter(state.ImportHeader{ClusterID: "copy", WallMs: time.Now().UnixMilli()})
			im.AddBroker(state.Broker{ID: 1})
			s := im.Finish()
			if len(first) > 0 {
				entry, err := proto.Marshal(&pb.Entry{Commands: first})
				if err != nil {
					t.Fatal(err)
				}
				s.Apply(s.View().Index()+1, s.View().Term(), entry)
			}
			f := &fixture{t: t, metadata: s.View().Rehearse(), progress: mirrorapi.Partition{Topic: "t", State: mirrorapi.Mirroring, End: 10, SourceEnd: 10}}
			f.Config = Config{
				View: f.metadata.View, Local: defaultSettings{}, Network: &f.network, Log: slog.New(slog.DiscardHandler),
				Propose:  func(_ context.Context, c *pb.Command) (*pb.Result, error) { return f.metadata.Do(0, c), nil },
				Progress: func(context.Context, string) []mirrorapi.Partition { return []mirrorapi.Partition{f.progress} },
			}
			m := state.Mirror{Name: "m", Servers: []string{"127.0.0.1:9092"}, Topics: ".*", Groups: ".*"}
			f.do(m.Put())
			topic := &pb.CreateTopic{Name: "t", TopicId: copyID[:], Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}
			f.do(&pb.Command{Body: &pb.Command_MirrorTopic{MirrorTopic: &pb.MirrorTopic{Mirror: "m", Topic: topic}}})
			test(f)
		})
	})
}

func (f *fixture) startSource(options ...kfake.Opt) *kfake.Cluster {
	c, err := kfake.NewCluster(append(options, kfake.Ports(9092), kfake.ListenFn(f.network.pipes.Listen), kfake.SeedTopics(1, "t"))...)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(c.Close)
	f.sourceEnd.Store(10)
	f.groupOffset.Store(5)
	topicID := c.TopicInfo("t").TopicID
	c.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind()
		switch r := resp.(type) {
		case *kmsg.ListOffsetsResponse:
			r.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: f.sourceEnd.Load()}}}}
		case *kmsg.InitProducerIDResponse:
			r.ProducerID = 1 // a random one may be too high for a promotion
		case *kmsg.ListGroupsResponse:
			r.Groups = []kmsg.ListGroupsResponseGroup{{Group: "g"}}
		case *kmsg.OffsetFetchResponse:
			partitions := []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: f.groupOffset.Load()}}
			topics := []kmsg.OffsetFetchResponseGroupTopic{{Topic: "t", TopicID: topicID, Partitions: partitions}}
			r.Groups = []kmsg.OffsetFetchResponseGroup{{Group: "g", Topics: topics, ErrorCode: int16(f.groupError.Load())}}
		default:
			return nil, nil, false
		}
		return resp, nil, true
	})
	return c
}

func (f *fixture) do(c *pb.Command) {
	f.t.Helper()
	err := f.commit(f.t.Context(), c)
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) addMember(group string) {
	var version uint64
	if g, exists := f.View().Group(group); exists {
		version = g.Version
	}
	f.do(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: group, GroupVersion: version, Generation: 1,
		State: pb.GroupState_GROUP_STABLE, Leader: "member", Protocol: "range", Members: []*pb.GroupMember{{Id: "member"}}}}})
}

func (f *fixture) mirror() *state.Mirror {
	m, _ := f.View().Mirror("m")
	return m
}

func (f *fixture) partition() *state.Partition {
	p, _ := f.View().Partition("t", 0)
	return p
}

// request runs an action, and checks that it is refused with the given text, or accepted if that is "".
func (f *fixture) request(action mirrorapi.Action, req mirrorapi.Request, refusal string) {
	f.t.Helper()
	w := newWorker(&f.Config, f.mirror(), &history{}, func() {})
	s := &Service{Config: f.Config, term: f.t.Context(), workers: map[string]*worker{"m": w}}
	resp, err := s.handle(f.t.Context(), "m", action, req)
	(<-w.link).close()
	var got string
	if err != nil {
		got = err.Error()
	} else {
		got = strings.Join(resp.Waiting, "; ")
		f.warnings = resp.Warnings
	}
	if !strings.Contains(got, refusal) || refusal == "" && got != "" {
		f.t.Errorf("%s: got the refusal %q, want %q", action, got, refusal)
	}
}

func (f *fixture) expectWritable(want bool) {
	f.t.Helper()
	got := len(f.View().MirroredTopics("m")) == 0
	if got != want {
		f.t.Errorf("the topic is writable: %v, want %v", got, want)
	}
}

func (f *fixture) expectRewind(want bool) {
	f.t.Helper()
	if f.partition().RewindPending != want {
		f.t.Errorf("a rewind is pending: %v, want %v", !want, want)
	}
}
