package console

import (
	"context"
	"log/slog"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/server/admin"
)

// serveStableGroups makes the coordinator list and describe the groups as stable.
func (n *fakeNode) serveStableGroups(names ...string) {
	n.respond = func(req kmsg.Request) kmsg.Response {
		switch req := req.(type) {
		case *kmsg.ListGroupsRequest:
			resp := &kmsg.ListGroupsResponse{}
			for _, name := range names {
				resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: name, GroupState: "Stable"})
			}
			return resp
		case *kmsg.DescribeGroupsRequest:
			return &kmsg.DescribeGroupsResponse{Groups: []kmsg.DescribeGroupsResponseGroup{{
				Group: req.Groups[0], State: "Stable", Members: []kmsg.DescribeGroupsResponseGroupMember{{MemberID: "m", ClientID: "c"}},
			}}}
		}
		return nil
	}
}

type stalledNode struct {
	*fakeNode
	stalls []display.Stall
}

func (n stalledNode) GroupStalls(context.Context, string) ([]display.Stall, []id.BrokerID) {
	return slices.Clone(n.stalls), nil
}

func TestStalledGroupIsNotShownAsStable(t *testing.T) {
	n := newNode(t, topic("t", 1), committed("frozen", "t", 5), committed("healthy", "t", 5))
	n.serveStableGroups("frozen", "healthy")
	node := stalledNode{n, []display.Stall{{Group: "frozen", Topic: "t", Lag: 70, Seconds: 300, Owner: "<m>"}}}
	send := startWith(t, n, nil, New(node, true, slog.New(slog.DiscardHandler)))
	const stalled, stable = `class="state care">Stalled`, `class="state good">Stable`
	assertPage(t, "the list", send("GET", "/groups?q=frozen", "", ""), 200, stalled, "!"+stable)
	assertPage(t, "its neighbour in the list", send("GET", "/groups?q=healthy", "", ""), 200, stable, "!"+stalled)
	assertPage(t, "the page", send("GET", "/groups/frozen", "", ""), 200, stalled, "t-0 (lag 70, 300 s, owner &lt;m&gt;)")
	assertPage(t, "its neighbour's page", send("GET", "/groups/healthy", "", ""), 200, stable, "!stalled")
	access := &admin.Access{Password: func(string, string) bool { return true }, Authorizer: authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler))}
	restricted := startWith(t, n, access, New(node, true, slog.New(slog.DiscardHandler)))
	assertPage(t, "a hidden topic", restricted("GET", "/groups?q=frozen", "", "alice"), 200, stable, "!"+stalled)
	n.respond = nil
	assertPage(t, "without a coordinator", send("GET", "/groups?q=frozen", "", ""), 200, "Unknown", "!"+stalled)
}

func TestGroupWithMembersOffersAReset(t *testing.T) {
	n := newNode(t, topic("t", 1), committed("g", "t", 5))
	n.serveStableGroups("g")
	const link = "/change/reset-offsets"
	assertPage(t, "with changes", start(t, n, nil, false)("GET", "/groups/g", "", ""), 200, link)
	assertPage(t, "read-only", start(t, n, nil, true)("GET", "/groups/g", "", ""), 200, "!"+link)
}
