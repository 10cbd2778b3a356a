package console

import (
	"context"
	"html"
	"log/slog"
	"net/http/httptest"
	"net/url"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
)

// editableNode has the topic t with one partition. It accepts changes, and counts those that are not dry runs.
type editableNode struct {
	*fakeNode
	t        *testing.T
	records  int64             // in t; the first is old
	configs  map[string]string // the overrides of t, and of all brokers
	backup   backupapi.Status
	failWith *kerr.Error // of Produce
	changed  atomic.Int32
	replaced bool // the last undelete was to replace a topic
}

func newEditableNode(t *testing.T) *editableNode {
	register := func(directory string, broker int32) *pb.Command {
		return &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			DirectoryId: directory, Nonce: "upgraded", WantedId: broker, MinLevel: 1, MaxLevel: state.MaxLevel, Build: "v1",
			Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: "kafka.example", Port: 9092}},
		}}}
	}
	n := &editableNode{fakeNode: newNode(t), t: t, configs: map[string]string{}, backup: backupapi.Status{State: backupapi.Off}}
	n.do(register("d1", 1), register("d2", 2), &pb.Command{Body: &pb.Command_RaiseLevel{RaiseLevel: &pb.RaiseLevel{Level: state.MaxLevel}}})
	n.do(topic("t", 1))
	n.respond = n.serveRequest
	return n
}

func (n *editableNode) do(commands ...*pb.Command) {
	n.t.Helper()
	for _, c := range commands {
		c.Version = 1
	}
	n.applyEntry(&pb.Entry{Commands: commands})
}

func (n *editableNode) passAnHour() { n.applyEntry(&pb.Entry{ClockStepMs: 3600_000}) }

func (n *editableNode) applyEntry(e *pb.Entry) {
	n.t.Helper()
	entry, err := proto.Marshal(e)
	if err != nil {
		n.t.Fatal(err)
	}
	n.state.Apply(n.View().Index()+1, 1, entry)
}

func deletion(name string, delayMs int64) *pb.Command {
	return &pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: name, DefaultDelayMs: delayMs}}}
}

// recreate replaces t with a topic that has another ID.
func (n *editableNode) recreate(delayMs int64) {
	again := topic("t", 1)
	again.GetCreateTopic().TopicId[15] = byte(n.View().Index())
	n.do(deletion("t", delayMs), again)
}

func (n *editableNode) BackupStatus() backupapi.Status { return n.backup }

func (n *editableNode) UndeleteTopic(_ context.Context, _, _ string, replace, dryRun bool) (int64, error) {
	if !dryRun {
		n.changed.Add(1)
		n.replaced = replace
	}
	return 3, nil
}

func (n *editableNode) serveRequest(req kmsg.Request) kmsg.Response {
	switch req := req.(type) {
	case *kmsg.ListOffsetsRequest:
		offset := min(1, n.records)
		switch req.Topics[0].Partitions[0].Timestamp {
		case request.Earliest:
			offset = 0
		case request.Latest:
			offset = n.records
		}
		partitions := []kmsg.ListOffsetsResponseTopicPartition{{Offset: offset}}
		return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: partitions}}}
	case *kmsg.DescribeConfigsRequest:
		return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{Configs: n.describe()}}}
	case *kmsg.DescribeUserSCRAMCredentialsRequest:
		user := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: "u", CredentialInfos: []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{{Mechanism: 1}}}
		return &kmsg.DescribeUserSCRAMCredentialsResponse{Results: []kmsg.DescribeUserSCRAMCredentialsResponseResult{user}}
	case *kmsg.DescribeLogDirsRequest:
		return req.ResponseKind()
	case *kmsg.IncrementalAlterConfigsRequest:
		if req.ValidateOnly {
			return req.ResponseKind()
		}
	case *kmsg.DeleteTopicsRequest:
		if t, _ := n.View().Topic("t"); req.Topics[0].TopicID != t.ID {
			n.t.Error("the deletion does not name the topic's ID")
		}
		n.do(deletion("t", map[bool]int64{true: 3600_000}[n.configs["file.delete.delay.ms"] != ""]))
	case *kmsg.ProduceRequest:
		partitions := []kmsg.ProduceResponseTopicPartition{{BaseOffset: int64(n.changed.Add(1))}}
		if n.failWith != nil {
			partitions[0].ErrorCode = n.failWith.Code
		}
		return &kmsg.ProduceResponse{Topics: []kmsg.ProduceResponseTopic{{Partitions: partitions}}}
	}
	n.changed.Add(1)
	return req.ResponseKind()
}

func (n *editableNode) describe() (all []kmsg.DescribeConfigsResponseResourceConfig) {
	for key, value := range map[string]string{
		"retention.ms": "604800000", "log.retention.ms": "604800000", "retention.bytes": "-1", "cleanup.policy": "delete", "file.delete.delay.ms": "0",
	} {
		c := kmsg.DescribeConfigsResponseResourceConfig{Name: key, Value: &value, Source: kmsg.ConfigSourceDefaultConfig, Documentation: new("About " + key + ".")}
		c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: key, Value: c.Value, Source: c.Source}}
		if override, ok := n.configs[key]; ok {
			c.Value, c.Source = &override, kmsg.ConfigSourceDynamicTopicConfig
			if key == "log.retention.ms" {
				c.Source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
			}
		}
		all = append(all, c)
	}
	return all
}

// formSession submits forms as a browser does.
type formSession struct {
	send func(method, path, form, user string, headers ...string) *httptest.ResponseRecorder
	user string
}

func (n *editableNode) open(access *admin.Access, user string) formSession {
	return formSession{startWith(n.t, n.fakeNode, access, New(n, false, slog.New(slog.DiscardHandler))), user}
}

func (s formSession) get(path string) *httptest.ResponseRecorder {
	return s.send("GET", path, "", s.user)
}

func (s formSession) preview(name, form string) *httptest.ResponseRecorder {
	return s.send("POST", "/change/"+name, "step=plan&"+form, s.user)
}

var hiddenField = regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`)

func (s formSession) confirm(name string, preview *httptest.ResponseRecorder) *httptest.ResponseRecorder {
	form := url.Values{"step": {"do"}, "password": {"secret"}}
	for _, m := range hiddenField.FindAllStringSubmatch(preview.Body.String(), -1) {
		form.Set(m[1], html.UnescapeString(m[2]))
	}
	return s.send("POST", "/change/"+name, form.Encode(), s.user)
}

func TestStalePreviewChangesNothing(t *testing.T) {
	recreate := func(n *editableNode) { n.recreate(0) }
	fill := func(n *editableNode) { n.records = 500 }
	commit := func(n *editableNode) { n.do(committed("g", "t", 2)) }
	commitAndIdle := func(n *editableNode) { commit(n); n.passAnHour() }
	setPassword := func(n *editableNode) {
		n.do(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "users", Name: "u", ZnodeVersion: -1}}})
	}
	for what, c := range map[string]struct {
		name, form string
		meanwhile  func(*editableNode)
	}{
		"a recreated topic":      {"delete-topic", "topic=t", recreate},
		"a filled topic":         {"delete-topic", "topic=t", fill},
		"a lost delete delay":    {"delete-topic", "topic=t", func(n *editableNode) { delete(n.configs, "file.delete.delay.ms") }},
		"retention, recreated":   {"set-topic", "topic=t&setting=retention.ms&value=7", recreate},
		"retention, filled":      {"set-topic", "topic=t&setting=retention.bytes&value=7", fill},
		"retention, raised":      {"set-topic", "topic=t&setting=retention.ms&value=30d", func(n *editableNode) { n.configs["retention.ms"] = "-1" }},
		"a broker default":       {"set-broker", "broker=1&scope=all&setting=log.retention.ms&value=30d", func(n *editableNode) { n.configs["log.retention.ms"] = "-1" }},
		"a record":               {"write-record", "topic=t&value=v", recreate},
		"a group in use":         {"delete-group", "group=g", commit},
		"a group that was used":  {"delete-group", "group=g", commitAndIdle},
		"a reset after a commit": {"reset-offsets", "group=g&topic=t&to=latest", commitAndIdle},
		"a reset that skips":     {"reset-offsets", "group=g&topic=t&to=latest", fill},
		"a new password":         {"delete-user", "user=u", setPassword},
		"a new user":             {"set-user", "user=u", setPassword},
	} {
		n := newEditableNode(t)
		n.records, n.configs["file.delete.delay.ms"] = 5, "3600000"
		n.do(committed("g", "t", 1))
		n.passAnHour()
		s := n.open(nil, "")
		preview := s.preview(c.name, c.form)
		c.meanwhile(n)
		again := s.confirm(c.name, preview)
		assertPage(t, what, again, 200, "the preview was out of date")
		if n.changed.Load() != 0 {
			t.Errorf("%s: the change was applied", what)
			continue
		}
		assertPage(t, what+", confirmed again", s.confirm(c.name, again), 200, `role="status"`)
		if n.changed.Load() == 0 {
			t.Errorf("%s: the new preview was not applied", what)
		}
	}
}

func TestStalePreviewAbortsNoLaterTransaction(t *testing.T) {
	n := newEditableNode(t)
	n.do(&pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: &pb.InitTransactionalId{Id: "x", Producer: -1, Epoch: -1, TimeoutMs: 60_000}}})
	txn, _ := n.View().Transaction("x")
	producer, epoch := int64(txn.Producer.ID), int32(txn.Producer.Epoch)
	begin := &pb.Command{Body: &pb.Command_AddToTransaction{AddToTransaction: &pb.AddToTransaction{Id: "x", Producer: producer, Epoch: epoch}}}
	n.do(begin)
	s := n.open(nil, "")
	preview := s.preview("abort-transaction", "id=x")
	n.do(&pb.Command{Body: &pb.Command_EndTransaction{EndTransaction: &pb.EndTransaction{Id: "x", Producer: producer, Epoch: epoch, Commit: true}}})
	n.do(begin)
	preview = s.confirm("abort-transaction", preview)
	assertPage(t, "the next transaction", preview, 200, "the preview was out of date")
	assertPage(t, "confirmed again", s.confirm("abort-transaction", preview), 200, "was aborted")
	if n.changed.Load() != 1 {
		t.Errorf("%d aborts, want 1", n.changed.Load())
	}
}

func TestBusyTopicsAndGroupsCanBeDeleted(t *testing.T) {
	n := newEditableNode(t)
	n.records = 1000
	n.do(committed("g", "t", 1))
	s := n.open(nil, "")
	ofGroup, ofTopic := s.preview("delete-group", "group=g"), s.preview("delete-topic", "topic=t")
	assertPage(t, "the warning", ofGroup, 200, "committed within the last minute")
	n.records = 1500
	n.do(committed("g", "t", 700))
	assertPage(t, "the group", s.confirm("delete-group", ofGroup), 200, "was deleted")
	assertPage(t, "the topic", s.confirm("delete-topic", ofTopic), 200, "was deleted")
}

func TestConfirmationIsAppliedOnce(t *testing.T) {
	n := newEditableNode(t)
	s := n.open(nil, "")
	wantChanges := func(what string, want int32) {
		t.Helper()
		if got := n.changed.Load(); got != want {
			t.Errorf("%s: %d changes, want %d", what, got, want)
		}
	}
	preview := s.preview("write-record", "topic=t&value=private")
	assertPage(t, "the preview's address", preview, 200, `data-address="/change/write-record?partition=&amp;tombstone=&amp;topic=t"`)
	var clicks sync.WaitGroup
	for range 3 {
		clicks.Go(func() { s.confirm("write-record", preview) })
	}
	clicks.Wait()
	assertPage(t, "a reload", s.confirm("write-record", preview), 200, "at offset 1 ", "was not repeated", `data-address="/topics/t/records"`)
	wantChanges("one preview", 1)
	assertPage(t, "an equal record", s.confirm("write-record", s.preview("write-record", "topic=t&value=private")), 200, "at offset 2 ", "!repeated")
	for range 2 {
		s.send("POST", "/change/write-record", "step=do&topic=t&value=v", "")
	}
	wantChanges("a program without previews", 4)

	n.failWith = kerr.NotEnoughReplicasAfterAppend
	preview = s.preview("write-record", "topic=t")
	s.confirm("write-record", preview)
	assertPage(t, "after an error", s.confirm("write-record", preview), 409, "was not sent again", "data-still")
	wantChanges("a failed attempt", 5)

	preview = s.preview("delete-topic", "topic=t")
	s.confirm("delete-topic", preview)
	assertPage(t, "a deletion", s.confirm("delete-topic", preview), 200, "was deleted", "was not repeated")
}

func TestSettingPreviewWarnsOfDeletedRecords(t *testing.T) {
	n := newEditableNode(t)
	n.records = 40
	s := n.open(nil, "")
	assertPage(t, "the form", s.get("/change/set-topic?topic=t&setting=retention.ms"), 200,
		`data-hint="retention.ms">Current value: 604800000 (7 days). About retention.ms.`, `data-hint="retention.bytes" hidden`)
	const harmless = `!class="destroys"`
	for form, want := range map[string][]string{
		"retention.ms&value=7": {"604800000 (7 days)", "7 (7 milliseconds)", "Records older than 7 milliseconds will be deleted.",
			"The topic has 40 records, 1 of them beyond the new retention.", "for 7 days, use 604800000", `class="destroys"`},
		"retention.ms&value=30d":       {"2592000000 (30 days)", "retention.ms=2592000000<", harmless, "!will be deleted"},
		"retention.bytes&value=1MiB":   {"-1 (no limit)", "exceeds 1 MiB will be deleted", "The topic has 40 records."},
		"cleanup.policy&value=compact": {"all but the latest record of each key"},
	} {
		assertPage(t, form, s.preview("set-topic", "topic=t&setting="+form), 200, want...)
	}
	n.configs["retention.ms"] = "-1"
	assertPage(t, "a reset to the default", s.preview("set-topic", "topic=t&setting=retention.ms&value="), 200, "older than 7 days will be deleted")
	assertPage(t, "a broker default", s.preview("set-broker", "broker=1&scope=all&setting=log.retention.ms&value=7"), 200,
		"In each topic that uses this default, records older than 7 milliseconds will be deleted.")
	countCreations(n.fakeNode)
	assertPage(t, "a new topic", s.preview("create-topic", "topic=u&settings=retention.ms=7+segment.ms=1d"), 200,
		"for 7 days, use 604800000", "segment.ms=86400000<")
}
