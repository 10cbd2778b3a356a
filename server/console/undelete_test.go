package console

import (
	"log/slog"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
)

func TestTopicDeletionNamesTheWayBack(t *testing.T) {
	const undelete, restore, permanent = "barnabas topic undelete t<", "barnabas topic restore t<", "permanently deleted"
	current := backupapi.Status{State: backupapi.Active, CurrentAt: time.Now()}
	for what, c := range map[string]struct {
		hasDelay        bool
		backup          backupapi.Status
		preview, result []string
	}{
		"no way back":    {false, backupapi.Status{State: backupapi.Off}, []string{permanent, "Set a delay first", "!" + restore}, []string{"!" + undelete, "!" + restore}},
		"a delay":        {true, backupapi.Status{State: backupapi.Off}, []string{"!" + permanent, "undeleted for 1 hour"}, []string{undelete, "/change/undelete-topic?"}},
		"a backup":       {false, current, []string{"!" + permanent, restore}, []string{restore, "!" + undelete}},
		"no point yet":   {false, backupapi.Status{State: backupapi.Active}, []string{permanent}, []string{"!" + restore}},
		"foreign backup": {false, backupapi.Status{State: backupapi.Foreign, CurrentAt: time.Now()}, []string{permanent}, []string{"!" + restore}},
	} {
		n := newEditableNode(t)
		n.backup = c.backup
		if c.hasDelay {
			n.configs["file.delete.delay.ms"] = "3600000"
		}
		s := n.open(nil, "")
		preview := s.get("/change/delete-topic?topic=t")
		assertPage(t, what+": the preview", preview, 200, c.preview...)
		assertPage(t, what+": the result", s.confirm("delete-topic", preview), 200, c.result...)
	}

	n := newEditableNode(t)
	n.backup = current
	n.do(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "t", ZnodeVersion: -1,
		Entries: []*pb.ConfigEntry{{Name: "backup.enable", Value: "false"}}}}})
	s := n.open(nil, "")
	assertPage(t, "excluded from the backup", s.get("/change/delete-topic?topic=t"), 200, permanent)
	n.do(deletion("t", 3600_000))
	assertPage(t, "the topic's page", s.get("/topics/t"), 404, undelete, restore, "/change/undelete-topic?")
	assertPage(t, "the list", s.get("/topics"), 200, "Deleted topics", "/change/undelete-topic?")
	assertPage(t, "the backup page", s.get("/backup"), 200, "barnabas topic restore TOPIC")
	readOnly := startWith(t, n.fakeNode, nil, New(n, true, slog.New(slog.DiscardHandler)))
	assertPage(t, "read-only list", readOnly("GET", "/topics", "", ""), 200, "Deleted topics", "!/change/")
	assertPage(t, "read-only page", readOnly("GET", "/topics/t", "", ""), 404, undelete, "!/change/")
}

func TestUndeleteReplacesOnlyTheTopicThatWasPreviewed(t *testing.T) {
	n := newEditableNode(t)
	s := n.open(nil, "")
	assertPage(t, "nothing deleted", s.preview("undelete-topic", "topic=t"), 200, "not within its delete delay")
	n.do(deletion("t", 3600_000))
	preview := s.preview("undelete-topic", "topic=t")
	assertPage(t, "a free name", preview, 200, "3 group offsets", "!--replace")
	taken := topic("t", 1)
	taken.GetCreateTopic().TopicId[0] = 'x'
	n.do(taken)
	preview = s.confirm("undelete-topic", preview)
	assertPage(t, "a taken name", preview, 200, "out of date", "A new topic has taken the name", "--replace")
	assertPage(t, "confirmed", s.confirm("undelete-topic", preview), 200, "was undeleted")
	if n.changed.Load() != 1 || !n.replaced {
		t.Errorf("%d undeletes, replacing: %v", n.changed.Load(), n.replaced)
	}
	n.do(deletion("t", 3600_000))
	assertPage(t, "two with one name", s.preview("undelete-topic", "topic=t"), 200, "Several deleted topics")
	assertPage(t, "their commands", s.get("/topics/t"), 404, "barnabas topic undelete t --id ")
}

func TestUndeleteNeedsThePermissionsOfTheAdminAPI(t *testing.T) {
	n := newEditableNode(t)
	create := func(path string, data []byte) {
		n.do(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: data}}})
	}
	for _, path := range []string{"/kafka-acl", "/kafka-acl/Cluster", "/kafka-acl/Topic"} {
		create(path, nil)
	}
	allow := func(op kmsg.ACLOperation, resource string) {
		create("/kafka-acl/"+resource, acl.Encode([]acl.Entry{{Principal: "User:alice", Host: "*", Operation: op, Allow: true}}))
	}
	anyPassword := func(string, string) bool { return true }
	s := n.open(&admin.Access{Password: anyPassword, Authorizer: authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler))}, "alice")
	undelete := func(headers ...string) *httptest.ResponseRecorder {
		return s.send("POST", "/change/undelete-topic", "step=do&topic=t", s.user, headers...)
	}
	n.recreate(3600_000)
	allow(acl.Describe, "Topic/*")
	assertPage(t, "a hidden cluster", s.get("/topics"), 200, "!Deleted topics")
	n.do(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/kafka-acl/Topic/*", Version: -1}}})
	assertPage(t, "without Alter", undelete(), 403, "Alter on Cluster")
	allow(acl.Alter, "Cluster/"+acl.ClusterName)
	assertPage(t, "a hidden topic", s.get("/topics"), 200, "!Deleted topics")
	assertPage(t, "without Delete", undelete(), 403, "Delete on Topic t")
	allow(acl.Delete, "Topic/t")
	assertPage(t, "with both", undelete("X-Forwarded-For", "10.0.0.1"), 200, "was undeleted")

	s = n.open(&admin.Access{Password: anyPassword}, "alice")
	assertPage(t, "through a proxy, without an authorizer", undelete("X-Forwarded-For", "10.0.0.1"), 403, "barnabas topic undelete t<")
	if n.changed.Load() != 1 {
		t.Errorf("%d undeletes, want 1", n.changed.Load())
	}
}

func TestDeletePreviewNamesActiveClients(t *testing.T) {
	n := newEditableNode(t)
	s := n.open(nil, "")
	const path = "/change/delete-topic?topic=t"
	assertPage(t, "never used", s.get(path), 200, "No producer or consumer of it was seen")
	n.use(topicuse.Key{Topic: "t", Role: topicuse.Producer, Client: "nightly"}, 3*time.Hour)
	preview := s.get(path)
	assertPage(t, "idle", preview, 200, "last seen 3 h ago", "!nightly")
	n.use(topicuse.Key{Topic: "t", Role: topicuse.Producer, Client: "<shop>"}, 0)
	n.use(topicuse.Key{Topic: "t", Role: topicuse.Consumer, Client: "billing", Group: "g"}, 0)
	n.uses[1] = topicuse.NodeReport{Broker: 2, Problem: "runs an older version"}
	assertPage(t, "in use since the preview", s.confirm("delete-topic", preview), 200, "out of date", "!last seen",
		"1 producer used it in the last 5 min: &lt;shop&gt; at 10.0.0.1.", "billing at 10.0.0.1 (group g)", "Broker 2 runs an older version")
}
