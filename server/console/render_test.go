package console

import (
	"log/slog"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/server/admin"
)

type isolatedNode struct {
	*fakeNode
	lacksQuorum bool
}

func (n isolatedNode) LacksQuorum() bool { return n.lacksQuorum }

func TestPagesSayThatTheNodeLacksAQuorum(t *testing.T) {
	n := newNode(t)
	for lacksQuorum, banner := range map[bool]string{true: `role="alert"><span>This node has no contact`, false: `role="alert" hidden>`} {
		send := startWith(t, n, nil, New(isolatedNode{n, lacksQuorum}, true, slog.New(slog.DiscardHandler)))
		page := send("GET", "/topics", "", "")
		assertPage(t, banner, page, 200, banner)
		unchanged := send("GET", "/topics", "", "", "If-None-Match", page.Header().Get("ETag"))
		if said := unchanged.Header().Get("Barnabas-Stale") != ""; unchanged.Code != 304 || said != lacksQuorum {
			t.Errorf("without a quorum: %v; status %d, and the header says %v", lacksQuorum, unchanged.Code, said)
		}
	}
}

func TestErrorPagesShowNoErrorCodes(t *testing.T) {
	n := newNode(t, topic("t", 1), committed("g", "t", 5))
	open := serve(t, n, nil)
	for code, want := range map[*kerr.Error]string{kerr.NotCoordinator: "has no group coordinator now", kerr.RequestTimedOut: "The request timed out."} {
		n.respond = func(req kmsg.Request) kmsg.Response {
			if req.Key() != kmsg.DescribeGroups.Int16() {
				return nil
			}
			return &kmsg.DescribeGroupsResponse{Groups: []kmsg.DescribeGroupsResponseGroup{{ErrorCode: code.Code}}}
		}
		assertPage(t, code.Message, open("/groups/g", ""), 503, want, "!"+code.Message)
	}
}

func TestUnknownURLHasTheNavigation(t *testing.T) {
	n := newNode(t)
	send := start(t, n, nil, false)
	assertPage(t, "a browser", send("GET", "/no/such/page", "", ""), 404, "Page not found", `href="/topics"`)
	assertPage(t, "a program", send("GET", "/no/such/page", "", "", "Accept", "*/*"), 404, "!<html")
	assertPage(t, "a POST", send("POST", "/topics", "", ""), 405, "!<html")
	assertPage(t, "the API", send("GET", "/v1/cluster/token", "", ""), 405, "!<html")
	secured := serve(t, n, &admin.Access{Password: func(string, string) bool { return false }})
	assertPage(t, "unauthenticated", secured("/no/such/page", ""), 401, "!kafka2.example")
}
