package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/doctor"
	"github.com/barnabas-mq/barnabas/server/lagtime"
)

// fakeNode is one of two brokers, the first unless self says otherwise.
type fakeNode struct {
	self    id.BrokerID
	state   *state.State
	reports []Report
	history History
	clients []Client
	seen    []SeenClient
	uses    []topicuse.NodeReport
	respond func(kmsg.Request) kmsg.Response // handles Kafka requests; if nil, they fail
	silent  []id.BrokerID                    // unreachable brokers
	probe   func() error                     // nil: metadata writes commit
	znodes  ZnodeAccess

	lastRequest int64 // of the clients
	lagTimes    map[string][]lagtime.Row
}

func (n *fakeNode) ProbeMetadata(context.Context) error {
	if n.probe == nil {
		return nil
	}
	return n.probe()
}

func (*fakeNode) LacksQuorum() bool                                     { return false }
func (*fakeNode) SettingDifferences(context.Context) SettingDifferences { return SettingDifferences{} }
func (*fakeNode) BackupStatus() backupapi.Status                        { return backupapi.Status{State: backupapi.Off} }

func (*fakeNode) GroupStalls(context.Context, string) ([]display.Stall, []id.BrokerID) {
	return nil, nil
}

func (*fakeNode) DeletedBytes(_ context.Context, topics []id.TopicID) ([]int64, bool) {
	return make([]int64, len(topics)), true
}

func (*fakeNode) RecoveryPoints(context.Context) (*backupapi.Response, error) {
	return &backupapi.Response{}, nil
}

func (*fakeNode) DescribeMirrors(context.Context, string) (*mirrorapi.Response, error) {
	return &mirrorapi.Response{}, nil
}

func (*fakeNode) ExplainLag(context.Context, string, lag.Access) (*lag.Report, error) {
	return nil, errors.New("this node cannot measure lag")
}

func (*fakeNode) UndeleteTopic(context.Context, string, string, bool, bool) (int64, error) {
	return 0, errors.New("this node cannot undelete topics")
}

func (n *fakeNode) View() *state.View                           { return n.state.View() }
func (n *fakeNode) Self() id.BrokerID                           { return max(n.self, 1) }
func (n *fakeNode) ZnodeAccess() ZnodeAccess                    { return n.znodes }
func (n *fakeNode) Reports(context.Context) []Report            { return n.reports }
func (n *fakeNode) SeenClients(context.Context) []SeenClient    { return n.seen }
func (n *fakeNode) Watching(context.Context, string) []Watching { return nil }
func (n *fakeNode) Clients(context.Context) (all []SeenClient, _ []id.BrokerID) {
	for _, c := range n.clients {
		all = append(all, SeenClient{c, n.lastRequest})
	}
	return all, n.silent
}

func (n *fakeNode) GroupLagTimes(context.Context, *state.View, []string) map[string][]lagtime.Row {
	return n.lagTimes
}

func (n *fakeNode) TopicUse(context.Context, topicuse.Query) []topicuse.NodeReport { return n.uses }

func (n *fakeNode) Histories(_ context.Context, of Subject) [][]Sample {
	return [][]Sample{n.history.Samples(of)}
}

func (n *fakeNode) Decode(context.Context, string, []byte) ([]byte, error) { return nil, nil }

func (n *fakeNode) Ask(_ context.Context, at id.BrokerID, _ acl.Client, req kmsg.Request) (kmsg.Response, error) {
	if n.respond != nil && !slices.Contains(n.silent, at) {
		if resp := n.respond(req); resp != nil {
			return resp, nil
		}
	}
	return nil, errors.New("broker unreachable")
}

func newNode(t *testing.T, more ...*pb.Command) *fakeNode {
	t.Helper()
	entry := &pb.Entry{Commands: []*pb.Command{{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}}}}
	for b := int32(1); b <= 2; b++ {
		entry.Commands = append(entry.Commands, &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			DirectoryId: fmt.Sprint("d", b),
			Nonce:       "n",
			WantedId:    b,
			MinLevel:    1,
			MaxLevel:    state.MinServedLevel,
			Build:       "v1",
			Zookeeper:   &pb.Endpoint{Host: "127.0.0.1", Port: 2181},
			Admin:       &pb.Endpoint{Host: fmt.Sprintf("kafka%d.example", b), Port: 8080},
			Endpoints:   []*pb.Endpoint{{Listener: "PLAINTEXT", Host: fmt.Sprintf("kafka%d.example", b), Port: 9092}},
		}}})
	}
	entry.Commands = append(entry.Commands, &pb.Command{Term: 1, Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: 1}}})
	entry.Commands = append(entry.Commands, more...)
	for _, c := range entry.Commands {
		c.Version = 1
	}
	b, err := proto.Marshal(entry)
	if err != nil {
		t.Fatal(err)
	}
	n := &fakeNode{state: state.New(), reports: []Report{{Broker: 1, Serves: true}, {Broker: 2, Serves: true}}}
	n.state.Apply(1, 1, b)
	return n
}

func topic(name string, replicas ...int32) *pb.Command {
	return &pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: name, TopicId: []byte((name + "0123456789abcdef")[:16]), Assignments: []*pb.Assignment{{Replicas: replicas}}}}}
}

func fence(n *fakeNode, b id.BrokerID) *pb.Command {
	row, _ := n.View().Broker(b)
	return &pb.Command{Version: 1, Term: 1, Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: int32(b), Epoch: uint64(row.Epoch), Reason: "test"}}}
}

// serve starts a console and returns a function that sends GET requests to it.
func serve(t *testing.T, n *fakeNode, access *admin.Access) func(path, user string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	send := start(t, n, access, false)
	return func(path, user string, headers ...string) *httptest.ResponseRecorder {
		t.Helper()
		return send(http.MethodGet, path, "", user, headers...)
	}
}

// start is like serve, but its function also takes a method and a form.
func start(t *testing.T, n *fakeNode, access *admin.Access, readOnly bool) func(method, path, form, user string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	return startWith(t, n, access, New(n, readOnly, slog.New(slog.DiscardHandler)))
}

func startWith(t *testing.T, n *fakeNode, access *admin.Access, p *Pages) func(method, path, form, user string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	c := admin.New(admin.Config{Listen: "127.0.0.1:0", Access: access, Metrics: prometheus.NewRegistry(), View: n.View, Pages: p, Log: p.log})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Stop(context.Background()) })
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	return func(method, path, form, user string, headers ...string) *httptest.ResponseRecorder {
		t.Helper()
		req, err := http.NewRequest(method, "http://"+c.Addr().String()+path, strings.NewReader(form))
		if err != nil {
			t.Fatal(err)
		}
		if form != "" {
			req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		}
		req.Header.Set("Accept", "text/html")
		if user != "" {
			req.SetBasicAuth(user, "secret")
		}
		for i := 0; i < len(headers); i += 2 {
			if req.Header.Set(headers[i], headers[i+1]); headers[i] == "Host" {
				req.Host = headers[i+1]
			}
		}
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		out := httptest.NewRecorder()
		out.Code = resp.StatusCode
		maps.Copy(out.Header(), resp.Header)
		if _, err := out.Body.ReadFrom(resp.Body); err != nil {
			t.Fatal(err)
		}
		return out
	}
}

// assertPage checks the status, and that the body contains each text. A text that starts with "!"
// must be absent.
func assertPage(t *testing.T, what string, got *httptest.ResponseRecorder, code int, texts ...string) {
	t.Helper()
	body := strings.Join(strings.Fields(got.Body.String()), " ")
	for _, text := range texts {
		text, not := strings.CutPrefix(text, "!")
		if strings.Contains(body, text) == not {
			t.Errorf("%s: %q is there: %v\n%s", what, text, not, body)
		}
	}
	if got.Code != code {
		t.Errorf("%s: %d, want %d: %s", what, got.Code, code, body)
	}
}

// The checkup reports the cluster page's problems, and risks that do not affect clients yet.
func TestCheckup(t *testing.T) {
	both := topic("both", 1, 2)
	strict := &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "both", ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: "min.insync.replicas", Value: "2"}}}}}
	upgraded := &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d2", Nonce: "m", WantedId: 2, Build: "v2", MinLevel: 1, MaxLevel: state.MaxLevel,
		Zookeeper: &pb.Endpoint{Host: "127.0.0.1", Port: 2181}, Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: "kafka2.example", Port: 9092}}}}}
	for _, c := range []struct {
		want   string // prefix of the only finding ("bad" is an error, "care" a warning); empty for none
		more   []*pb.Command
		change func(*fakeNode)
	}{
		{more: []*pb.Command{both}},
		{"bad Broker 2: disk: it is gone", nil, func(n *fakeNode) {
			n.reports[1].Serves, n.reports[1].Reasons = false, []admin.Reason{{Name: "disk", Detail: "it is gone"}}
		}},
		{"bad This node: membership: it was unregistered.", []*pb.Command{topic("one", 2)}, func(n *fakeNode) {
			n.reports = []Report{{Broker: 1, Removed: "it was unregistered", Reasons: []admin.Reason{{Name: "membership", Detail: "it was unregistered"}}}, {Broker: 2, Silent: true}}
		}},
		{"bad Broker 2: recovery: 5 partitions wait", nil, func(n *fakeNode) {
			n.reports[1].Reasons = []admin.Reason{{Name: "recovery", Detail: "5 partitions wait", Serves: true}}
		}},
		{"care Broker 2: /data has 5.0 GB free of 100 GB.", nil, func(n *fakeNode) { n.reports[1].Disks[0].Free = 5e9 }},
		{"care Broker 2: Its clock is 1h0m", nil, func(n *fakeNode) { n.reports[1].Clock = time.Now().Add(time.Hour + 30*time.Second).UnixMilli() }},
		{"care Broker 2: Its clock is 1h0m", nil, func(n *fakeNode) { n.reports[1].Clock = time.Now().Add(-time.Hour - time.Second).UnixMilli() }},
		{"care Broker 1: Its clock is 1h0m0s behind that of broker 2.", nil, func(n *fakeNode) {
			n.self = 2
			n.probe = func() error { // read the clock during the checkup, so that startup time adds no skew
				n.reports[0].Clock = time.Now().Add(-time.Hour).UnixMilli()
				return nil
			}
		}},
		{"care Broker 2: The open file limit is 1,024", nil, func(n *fakeNode) { n.reports[1].Files = 1024 }},
		{"care Versions: Brokers run different versions: v1 on 1; v2 on 2.", []*pb.Command{upgraded}, nil},
		{"care Topics: 1 topic with replication factor 1, where a disk failure loses records: one.", []*pb.Command{both, topic("one", 2)}, nil},
		{"care Topics: 1 topic with min.insync.replicas at or above the replication factor", []*pb.Command{both, strict}, nil},
		{"note Clients: 1 client that Apache Kafka 4 does not support: old at 10.0.0.7.", nil, func(n *fakeNode) {
			n.clients = []Client{{ID: "new", Host: "10.0.0.8"}, {ID: "old", Host: "10.0.0.7", Old: "Fetch 0"}, {ID: "old", Host: "10.0.0.7", Old: "Produce 0"}}
		}},
	} {
		n := newNode(t, c.more...)
		for i := range n.reports {
			n.reports[i].Clock, n.reports[i].Files, n.reports[i].Disks = 0, 1<<20, []doctor.Disk{{Dir: "/data", Total: 100e9, Free: 50e9}}
		}
		if c.change != nil {
			c.change(n)
		}
		got := serve(t, n, nil)("/v1/checkup", "")
		var answer struct {
			Brokers int
			Found   []adminapi.Finding
		}
		if err := json.Unmarshal(got.Body.Bytes(), &answer); err != nil || got.Code != http.StatusOK || answer.Brokers != 2 {
			t.Fatalf("%s: %d %s: %v", c.want, got.Code, got.Body, err)
		}
		findings := ""
		for _, f := range answer.Found {
			findings += f.Severity + " " + f.Where + ": " + f.What
		}
		if len(answer.Found) > 1 || (c.want == "") != (findings == "") || !strings.HasPrefix(findings, c.want) {
			t.Errorf("want %q, got %q", c.want, findings)
		}
	}
}

// The cluster page shows an overall verdict, then the problems in order of severity.
func TestClusterHealthSummary(t *testing.T) {
	n := newNode(t, topic("both", 1, 2), topic("one", 2))
	open := serve(t, n, nil)
	assertPage(t, "healthy", serve(t, newNode(t, topic("both", 1, 2)), nil)("/", ""), 200, "The cluster is healthy", "!troubles")
	assertPage(t, "a risk", open("/", ""), 200, "The cluster is serving, with 1 warning", "1 topic with replication factor 1",
		"2 brokers, 2 topics, 2 partitions", "kafka2.example:9092")
	n.reports[0].Reasons = []admin.Reason{{Name: "disk", Detail: "it is full"}}
	assertPage(t, "a reason", open("/", ""), 200, "1 problem needs attention", "Broker 1</strong> disk: it is full.")
	b, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{fence(n, 2)}})
	if err != nil {
		t.Fatal(err)
	}
	n.state.Apply(2, 1, b)
	n.reports = n.reports[:1]
	n.reports[0].Free = 1e9
	got := open("/", "")
	assertPage(t, "a dead broker", got, 200, "4 problems need attention", "1 partition without a leader", ": one-0.", "1 partition under-replicated",
		"Broker 2</strong> The broker does not respond", "!0 B</td>", "!0 B/s</td>")
	if text := got.Body.String(); strings.Index(text, "without a leader") > strings.Index(text, "disk: it is full") {
		t.Error("problems are not sorted by severity")
	}
}

// Pages load nothing from other hosts, cannot be framed, and are served only under known host names.
func TestPageSecurityPolicy(t *testing.T) {
	open := serve(t, newNode(t), nil)
	got := open("/", "")
	if policy := got.Header().Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || !strings.Contains(policy, "frame-ancestors 'none'") {
		t.Errorf("policy: %s", policy)
	}
	for _, foreign := range []string{"http://", "https://", "style=", "onclick"} {
		if strings.Contains(got.Body.String(), foreign) {
			t.Errorf("the page has %s", foreign)
		}
	}
	for site, want := range map[string]string{"": "", "none": "same-origin"} {
		if policy := open("/", "", "Sec-Fetch-Site", site).Header().Get("Cross-Origin-Opener-Policy"); policy != want {
			t.Errorf("with Sec-Fetch-Site %q the policy for openers is %q", site, policy)
		}
	}
	assertPage(t, "another node's console", got, 200, `href="//kafka2.example:8080/"`)
	for name, code := range map[string]int{"kafka1.example:8080": 200, "kafka1": 200, "127.0.0.1:1": 200, "[::1]:8080": 200, "evil.example": 403, "evil.example:8080": 403} {
		assertPage(t, name, open("/", "", "Host", name), code)
	}
	assertPage(t, "the CLI may use any host name", open("/v1/checkup", "", "Host", "alias.example"), 200)
	assertPage(t, "a browser with an unknown host name", open("/v1/checkup", "", "Host", "evil.example", "Accept-Language", "en"), 403)
	file, _, _ := strings.Cut(strings.SplitN(got.Body.String(), `href="/assets/style.css`, 2)[1], `"`)
	assertPage(t, "the style", open("/assets/style.css"+file, ""), 200, "--paper")
	assertPage(t, "wrong cluster ID", open("/v1/checkup", "", "Barnabas-Cluster", "d"), 409, "another cluster")
	assertPage(t, "no page", open("/nothing", ""), 404)
}

// An unchanged page returns 304 for its ETag.
func TestETag(t *testing.T) {
	open := serve(t, newNode(t), nil)
	part := open("/", "", partHeader, "main")
	assertPage(t, "a part", part, 200, "The cluster is healthy", "!<html")
	assertPage(t, "the same again", open("/", "", partHeader, "main", "If-None-Match", part.Header().Get("ETag")), 304)
}

// Pages require authentication and enforce the user's ACLs.
func TestPagePermissions(t *testing.T) {
	n := newNode(t)
	access := &admin.Access{Password: func(_, password string) bool { return password == "secret" },
		Authorizer: authorizer.New(acl.Policy{SuperUsers: []string{"User:admin"}}, slog.New(slog.DiscardHandler))}
	open := serve(t, n, access)
	assertPage(t, "unauthenticated", open("/", ""), 401, "Authentication required", "!kafka2.example")
	assertPage(t, "admin", open("/", "admin"), 200, "The cluster is healthy")
	assertPage(t, "alice", open("/", "alice"), 403, "Access denied", "User:alice lacks the permission Describe on Cluster", "!kafka2.example")
	assertPage(t, "unauthenticated checkup", open("/v1/checkup", ""), 401, "!kafka2.example")
	assertPage(t, "alice's checkup", open("/v1/checkup", "alice"), 403, `{"error":"User:alice lacks the permission Describe on Cluster`)
	assertPage(t, "without an authorizer", serve(t, n, &admin.Access{Password: access.Password})("/", "alice"), 200, "The cluster is healthy")
}

// Denials by the console itself are logged, like those by brokers.
func TestDeniedPagesAreLogged(t *testing.T) {
	n := newNode(t, topic("t", 1))
	access := &admin.Access{Password: func(string, string) bool { return true }, Authorizer: authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler))}
	for path, why := range map[string]string{
		"/": "Describe on Cluster", "/clients": "Describe on Cluster", "/v1/checkup": "Describe on Cluster", "/groups/g": "Describe on Group g",
		"/topics/t": "Describe on Topic t", "/topics/t/records": "Describe on Topic t", "/zookeeper?path=/brokers/topics/t": "Describe on Topic t",
		"/change/create-topic": "barnabas.console.changes",
	} {
		var log testtool.Log
		startWith(t, n, access, New(n, true, slog.New(slog.NewTextHandler(&log, nil))))(http.MethodGet, path, "", "alice")
		page, _, _ := strings.Cut(path, "?")
		for _, want := range []string{"not authorized", "principal=User:alice", "address=127.0.0.1:", "path=" + page + " ", why} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("%s: the log does not say %q: %s", path, want, log.String())
			}
		}
	}
}

func TestSum(t *testing.T) {
	a := []Sample{{At: 100, Written: 10}, {At: 101, Written: 20}, {At: 103, Written: 40}} // sample 102 is missing
	b := []Sample{{At: 102, Written: 1}, {At: 103, Written: 1}}
	c := chartTotal([][]Sample{a, b}, func(s Sample) int64 { return s.Written })
	if c.Peak != 41 || c.Span != "last 5 minutes" {
		t.Errorf("%+v", c)
	}
	if got := strings.Count(c.Line, "L"); got != 3 {
		t.Errorf("%d points: %s", got+1, c.Line)
	}
	if !strings.HasSuffix(c.Line, fmt.Sprintf("L%.1f %.1f", curveWide, edge)) {
		t.Errorf("the peak is not at the top right: %s", c.Line)
	}
	if first := chartTotal([][]Sample{a[:1]}, func(s Sample) int64 { return s.Written }); !strings.Contains(first.Line, "L") {
		t.Errorf("one sample draws nothing: %s", first.Line)
	}
	if empty := chartTotal(nil, nil); empty.Line != "" {
		t.Errorf("%+v", empty)
	}
	var hour []Sample
	for at := range int64(1000) {
		hour = append(hour, Sample{At: at + 1, Written: at})
	}
	if c := chartTotal([][]Sample{hour}, func(s Sample) int64 { return s.Written }); c.Span != "last hour" || strings.Count(c.Line, "L") != samples {
		t.Errorf("%s, %d points", c.Span, strings.Count(c.Line, "L"))
	}
}

func TestFormatting(t *testing.T) {
	for _, c := range []struct {
		in   []int32
		want string
	}{{nil, ""}, {[]int32{3}, "3"}, {[]int32{2, 1}, "1, 2"}, {[]int32{0, 1, 2, 5, 7, 8}, "0–2, 5, 7, 8"}} {
		if got := ranges(c.in); got != c.want {
			t.Errorf("%v: %s", c.in, got)
		}
	}
	if got := link("groups", "team/app ü"); got != "/groups/team%2Fapp%20%C3%BC" {
		t.Error(got)
	}
}

// A partition below min.insync.replicas is an error, because acks=all writes fail.
func TestCheckupReportsUnderMinISR(t *testing.T) {
	strict := &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "strict", ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: "min.insync.replicas", Value: "2"}}}}}
	n := newNode(t, topic("both", 1, 2), topic("strict", 1, 2), strict)
	b, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{fence(n, 2)}})
	if err != nil {
		t.Fatal(err)
	}
	n.state.Apply(2, 1, b)
	assertPage(t, "the doctor", serve(t, n, nil)("/v1/checkup", ""), 200,
		`"bad","where":"Partitions","what":"1 partition with fewer in-sync replicas than min.insync.replicas`,
		": strict-0.", "1 partition under-replicated")

	for want, report := range map[string]Report{
		"is down or unreachable: start or replace it": {Broker: 2, Silent: true},
		"is running, but cannot catch up":             {Broker: 2, Serves: true, Reasons: []admin.Reason{{Name: "disk", Detail: "/data is lost"}}},
		"is running, but not ready":                   {Broker: 2},
		"is catching up":                              {Broker: 2, Serves: true},
	} {
		n.reports[1] = report
		page := serve(t, n, nil)("/v1/checkup", "")
		assertPage(t, want, page, 200, ": strict-0. Broker 2 "+want, "under-replicated. Broker 2 "+want)
		if blamed := strings.Contains(page.Body.String(), "check the network of broker 1"); blamed != (want == "is catching up") {
			t.Errorf("%s: the leader's network is suspected: %v", want, blamed)
		}
	}
}

// Pages stay small for znode paths of any length and depth, since each page is buffered in memory.
func TestLongNamesMakeSmallPages(t *testing.T) {
	var all []*pb.Command
	create := func(path string) {
		all = append(all, &pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path}}})
	}
	for depth := range 1000 {
		create(strings.Repeat("/a", depth+1))
	}
	for i := range 10 {
		create(fmt.Sprint("/a/", i, strings.Repeat("&", 100_000)))
	}
	open := serve(t, newNode(t, all...), nil)
	for _, path := range []string{"/a", strings.Repeat("/a", 1000)} {
		if got := open("/zookeeper?path="+path, ""); got.Code != http.StatusOK || got.Body.Len() > 300_000 {
			t.Errorf("%.10s: %d, with %d bytes", path, got.Code, got.Body.Len())
		}
	}
}
