package console

import (
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
)

func TestCheckupKeepsItsFindingsAndOmitsHiddenNames(t *testing.T) {
	commands := []*pb.Command{topic("merger-plans", 2), topic("merger-talks", 1)}
	reserved := acl.Encode([]acl.Entry{{Principal: "User:owner", Host: "*", Operation: acl.All, Allow: true}})
	for _, path := range []string{"/kafka-acl", "/kafka-acl/Topic", "/kafka-acl/Topic/merger-plans"} {
		commands = append(commands, &pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: reserved}}})
	}
	n := newNode(t, commands...)
	entry, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{fence(n, 2)}})
	if err != nil {
		t.Fatal(err)
	}
	n.state.Apply(2, 1, entry)
	n.reports = []Report{{Broker: 1, Serves: true, Reasons: []admin.Reason{
		{Name: "dns", Detail: "kafka3 is unknown"}, {Name: "logs", Detail: "merger-talks-0 has failed"}}}}
	n.reports[0].Uncleanable = []string{"merger-talks-0 cannot be compacted."}
	log := slog.New(slog.DiscardHandler)
	port := admin.New(admin.Config{Listen: "127.0.0.1:0", Metrics: prometheus.NewRegistry(), View: n.View, Pages: New(n, true, log),
		Access:   &admin.Access{Authorizer: authorizer.New(acl.Policy{Open: true}, log)},
		Audience: func() admin.Audience { return admin.LocalPrograms }})
	if err := port.Start(); err != nil {
		t.Fatal(err)
	}
	defer port.Stop(t.Context())
	checkup := func(header http.Header) *httptest.ResponseRecorder {
		req, err := http.NewRequest(http.MethodGet, "http://"+port.Addr().String()+admin.CheckupPath, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header, req.Close = header, true
		resp, err := http.DefaultClient.Do(req)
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

	assertPage(t, "on the node's host", checkup(http.Header{}), 200, "merger-plans-0", "merger-talks-0", "!Hidden", "!omitted")
	assertPage(t, "on another host", checkup(http.Header{"X-Forwarded-For": {"192.0.2.9"}}), 200, "!merger",
		`"bad","where":"Partitions","what":"1 partition without a leader`, `"what":"dns: kafka3 is unknown."`, `"what":"logs."`,
		`"care","where":"Hidden"`, "barnabas acl allow User:ANONYMOUS describe cluster")
}
