package audit

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// history has the topic "t", and one change a second, each with its action as its label.
func history(t *testing.T) *state.View {
	plain, setting := []*pb.AuditValue{{Name: "plain"}}, []*pb.AuditValue{{Name: "setting", Setting: true}}
	commands := []*pb.Command{
		{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "clusterclusterclusterc", Level: state.AuditLevel}}},
		{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1,
			MaxLevel: state.MaxLevel, Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: "h", Port: 1}}}}},
		{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
			Name: "t", TopicId: []byte("0123456789abcdef"), Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}},
	}
	for _, c := range []*pb.AuditChange{
		{Action: "create", ResourceType: "topic", Resource: "t", Values: slices.Concat(plain, setting)},
		{Action: "topic-setting", ResourceType: "topic", Resource: "t", Values: setting},
		{Action: "deleted", ResourceType: "topic", Resource: "gone", Values: plain},
		{Action: "reset", ResourceType: "group", Resource: "g", Topic: "t", Values: plain},
		{Action: "group-setting", ResourceType: "group", Resource: "g", Values: setting},
		{Action: "topic-acl", ResourceType: "acl", Resource: "Topic:t", Values: plain},
		{Action: "group-acl", ResourceType: "acl", Resource: "Group:g", Values: plain},
		{Action: "all-brokers", ResourceType: "broker", Resource: state.AllBrokers, Values: setting},
		{Action: "quota", ResourceType: "quota", Resource: "user=u", Values: setting},
		{Action: "abort", ResourceType: "transaction", Resource: "x", Values: plain},
		{Action: "token", ResourceType: "token", Resource: "k", Values: plain},
		{Action: "certify", ResourceType: "cluster"},
	} {
		commands = append(commands, &pb.Command{
			Origin: &pb.Origin{Author: &pb.Author{Principal: "User:" + c.ResourceType, Host: "10.0.0.1", Client: "tool"}},
			Body:   &pb.Command_RecordChanges{RecordChanges: &pb.RecordChanges{Changes: []*pb.AuditChange{c}}},
		})
	}
	s := state.New()
	for i, c := range commands {
		c.Version = state.CommandVersion
		entry, err := proto.Marshal(&pb.Entry{WallMs: int64(i) * 1000, Commands: []*pb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		if r := s.Apply(id.Index(i+1), 1, entry).Settled[0].Result; r.Code != pb.Code_OK {
			t.Fatal(r)
		}
	}
	return s.View()
}

func actions(r Reader, f Filter) string {
	var all []string
	for _, c := range slices.Backward(r.List(f).Changes) {
		all = append(all, c.Action)
	}
	return strings.Join(all, " ")
}

func TestFilters(t *testing.T) {
	r := Reader{history(t), func(acl.Need) bool { return true }}
	for want, f := range map[string]Filter{
		"create topic-setting deleted":         {ResourceType: "topic"},
		"create topic-setting reset topic-acl": {ResourceType: "topic", Resource: "t"},
		"reset group-setting group-acl":        {ResourceType: "group", Resource: "g"},
		"all-brokers":                          {ResourceType: "broker", Resource: "1"},
		"quota":                                {ResourceType: "user", Resource: "u"},
		"topic-acl group-acl":                  {Principal: "acl"},
		"token":                                {Principal: "User:token"},
		"deleted reset":                        {Since: time.Unix(5, 0), Until: time.Unix(6, 0)},
		"token certify":                        {Limit: 2},
		"":                                     {ResourceType: "mirror", Resource: "t"},
	} {
		if got := actions(r, f); got != want {
			t.Errorf("%+v: got %q, want %q", f, got, want)
		}
	}
	if more := r.List(Filter{Limit: 2}).More; more != 10 {
		t.Errorf("%d more", more)
	}
	if err := new(Filter).SetResource("orders"); err == nil {
		t.Error("a name without a type is accepted")
	}
}

func TestReadersSeeOnlyWhatTheyMayDescribe(t *testing.T) {
	v := history(t)
	describe := func(typ string, name string) acl.Need {
		n := acl.Need{Operation: acl.Describe, Name: name}
		if err := n.Type.UnmarshalText([]byte(typ)); err != nil {
			t.Fatal(err)
		}
		return n
	}
	configs := func(n acl.Need) acl.Need { n.Operation = acl.DescribeConfigs; return n }
	topic, gone, group := describe("topic", "t"), describe("topic", "gone"), describe("group", "g")
	cluster, token := acl.OnCluster(acl.Describe), describe("delegation_token", "k")
	reader := func(has ...acl.Need) Reader {
		return Reader{v, func(n acl.Need) bool { return slices.Contains(has, n) }}
	}
	for _, c := range []struct {
		reader Reader
		want   string
	}{
		{reader(), ""},
		{reader(topic, gone, token), "create"},
		{reader(topic, configs(topic)), "create topic-setting"},
		{reader(group), ""},
		{reader(group, configs(group)), "group-setting"},
		{reader(group, topic), "create reset"},
		{reader(describe("transactional_id", "x")), "abort"},
		{reader(cluster), "topic-acl group-acl certify"},
		{reader(cluster, configs(cluster), gone, token), "deleted topic-acl group-acl all-brokers quota token certify"},
	} {
		if got := actions(c.reader, Filter{}); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
	if c := reader(topic).List(Filter{}).Changes[0]; len(c.Values) != 1 || c.Principal+c.Address+c.Client != "" {
		t.Errorf("Describe on the topic shows %+v", c)
	}
	if got := actions(reader(topic), Filter{Principal: "topic"}); got != "" {
		t.Errorf("a filter reveals the author of %q", got)
	}
}
