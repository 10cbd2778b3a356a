package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type fakeNode struct {
	Node                       // nil: the other methods are not called
	unready, behind, unhealthy []Reason
	initErr                    error
}

func (f *fakeNode) Unready() []Reason   { return f.unready }
func (f *fakeNode) Behind() []Reason    { return f.behind }
func (f *fakeNode) Unhealthy() []Reason { return f.unhealthy }
func (f *fakeNode) Status() any         { return map[string]int{"index": 7} }
func (f *fakeNode) JoinToken(context.Context, string) (string, string, error) {
	return "ticket", "host:7946", nil
}
func (f *fakeNode) Backup(_ context.Context, w io.Writer) error {
	_, err := io.WriteString(w, "all of it")
	return err
}
func (f *fakeNode) Recertify(context.Context) ([]string, error) { return []string{"broker 3"}, nil }
func (f *fakeNode) InitCluster(_ context.Context, user, password string) (string, error) {
	return "abc" + user + password, f.initErr
}

func (*fakeNode) PreviewSides(context.Context) state.SecuredSides {
	return state.SecuredSides{ChangesDefault: true, Separated: []string{"g"}}
}

func (f *fakeNode) RaiseLevel(_ context.Context, level uint32) (uint32, error) {
	if level == 9 {
		return 0, errors.New("broker 3 serves levels 1 to 1")
	}
	return max(level, 1), nil
}

func TestConsole(t *testing.T) {
	s := state.New()
	e, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{
		{Version: 1, Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}},
		{Version: 1, Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MinServedLevel}}},
		{Version: 1, Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: "t", TopicId: make([]byte, 16), Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}},
		{Version: 1, Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Generation: -1, Items: []*pb.OffsetItem{{Topic: "t", Offset: 5}}}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	s.Apply(1, 1, e)
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(StateMetrics{View: s.View})
	n := &fakeNode{unready: []Reason{{Name: "raft", Detail: "no leader"}}}
	c := New(Config{Listen: "127.0.0.1:0", Node: n, Metrics: reg})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	from := "" // X-Forwarded-For, if not empty
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	ask := func(method, path string, code int, want string) {
		t.Helper()
		path, body, _ := strings.Cut(path, " ")
		req, err := http.NewRequest(method, "http://"+c.Addr().String()+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if from != "" {
			req.Header.Set("X-Forwarded-For", from)
		}
		res, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != code || !strings.Contains(string(b), want) {
			t.Errorf("%s %s: %d %s (%v), want %d with %q", method, path, res.StatusCode, b, err, code, want)
		}
	}
	ask("GET", "/livez", 200, "alive")
	ask("GET", "/readyz", 503, "no leader")
	ask("GET", "/healthz", 503, `"healthy":false`)
	n.unready = nil
	ask("GET", "/readyz", 200, `"ready":true`)
	ask("GET", "/healthz?verbose", 200, `"reasons":[]`)
	n.behind = []Reason{{Name: "replicas", Detail: "2 partitions"}}
	ask("GET", "/readyz", 200, `"ready":true`)
	ask("GET", "/readyz?insync", 503, "2 partitions")
	n.behind = nil
	ask("GET", "/readyz?insync", 200, `"ready":true`)
	n.unready = []Reason{{Name: "disk", Detail: "one is lost", Serves: true}}
	ask("GET", "/readyz", 200, "one is lost")
	ask("GET", "/healthz", 503, `"healthy":false`)
	n.unready, n.unhealthy = nil, []Reason{{Name: "disk", Detail: "full"}}
	ask("GET", "/readyz", 200, `"ready":true`)
	ask("GET", "/healthz?verbose", 503, "full")
	ask("GET", "/v1/status", 200, `"index":7`)
	ask("POST", "/v1/cluster/init", 200, "abc")
	ask("POST", "/v1/cluster/init", 200, `"token":"ticket"`)
	n.unready = []Reason{{Name: "ports", Detail: "not open"}}
	ask("POST", "/v1/cluster/init", 200, `"unready":"not open"`)
	n.unready = nil
	ask("POST", `/v1/cluster/init {"user":"u","password":"p"}`, 200, "abcup")
	ask("POST", `/v1/cluster/init {"user":"u"}`, 400, "needs a name and a password")
	ask("POST", "/v1/cluster/token", 200, `"token":"ticket"`)
	ask("POST", "/v1/cluster/certify", 200, "broker 3")
	n.initErr = errors.New("already initialized")
	ask("POST", "/v1/cluster/init", 409, "already initialized")
	ask("GET", "/v1/cluster/init", 405, "")
	ask("GET", "/v1/cluster/level", 200, `{"separatesSides":true,"separatedGroups":["g"],"mixedGroups":[]}`)
	ask("POST", "/v1/cluster/level", 200, `"level":1`)
	ask("POST", "/v1/cluster/level?level=2", 200, `"level":2`)
	ask("POST", "/v1/cluster/level?level=9", 409, "broker 3")
	ask("POST", "/v1/cluster/level?level=x", 400, "positive integer")
	from = "10.0.0.1"
	for _, path := range []string{"init", "token", "certify", "level"} {
		ask("POST", "/v1/cluster/"+path, 403, "only local requests")
	}
	ask("GET", "/debug/pprof/heap", 403, "only local requests")
	ask("GET", "/readyz", 200, `"ready":true`)
	ask("GET", "/metrics", 200, "kafka_brokers 1")
}
