package ztree_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Registrations of consumers of topic t.
const (
	jvmConsumer       = `{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`
	wildcardConsumer  = `{"version":1,"subscription":{"t.*":1},"pattern":"white_list","timestamp":"1"}`
	kafkaNodeConsumer = `{"version":1,"subscription":{"t": 1},"pattern":"white_list"}`
	unknownConsumer   = `{}`
)

const (
	memberList    = "/consumers/g/ids"
	topicT        = "/brokers/topics/t"
	twoPartitions = `{"version":1,"partitions":{"0":[1,2],"1":[1]}}`
	absent        = "absent"
)

// member is the session of a consumer.
type member struct {
	ztree.Observer
	m      *machine
	origin *pb.Origin
}

// ensure creates a znode and its ancestors, unless they exist.
func (m *machine) ensure(path string) {
	m.t.Helper()
	if _, exists := m.tree().Node(path, ztree.Observer{}); !exists {
		m.ensure(ztree.Parent(path))
		m.create(path, "")
	}
}

func (m *machine) session() member {
	r := m.must(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16)}}})
	return member{ztree.Observer{Session: id.SessionID(r.Value)}, m, &pb.Origin{Session: r.Value, AttachEpoch: r.Epoch}}
}

// join registers a new session in group g.
func (m *machine) join(name, registration string) member {
	m.t.Helper()
	c := m.session()
	c.createEphemeral(memberList+"/"+name, registration)
	return c
}

func (c member) createEphemeral(path, data string) {
	c.m.t.Helper()
	c.m.ensure(ztree.Parent(path))
	w := creation(path, data)
	w.Ephemeral = true
	command := c.m.tree().Plan(w, nil).Command
	command.Origin = c.origin
	c.m.must(command)
}

func (m *machine) remove(path string) {
	m.t.Helper()
	m.want(pb.Code_OK, ztree.Write{Op: jute.OpDelete, Path: path, Version: -1})
}

// publish publishes the next generation of a group, by default g, and returns its zxid.
func (m *machine) publish(next *pb.PublishGeneration) id.ZXID {
	m.t.Helper()
	if next.Group == "" {
		next.Group = "g"
	}
	row, _ := m.s.View().ZooKeeperGroup(next.Group)
	next.Generation = row.Generation() + 1
	return id.ZXID(m.must(&pb.Command{Body: &pb.Command_PublishGeneration{PublishGeneration: next}}).Zxid)
}

func ofTopicT(members ...string) *pb.PublishGeneration {
	return &pb.PublishGeneration{Members: members, Topics: []string{"t"}}
}

// addKafkaMember gives group g a member of Kafka's consumer protocol.
func (m *machine) addKafkaMember(assigned []*pb.TopicPartitions) {
	m.t.Helper()
	var version uint64
	row, exists := m.s.View().Group("g")
	if exists {
		version = row.Version
	}
	m.must(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{
		Group: "g", GroupVersion: version, Consumer: true, ProtocolType: "consumer", Generation: 1, State: pb.GroupState_GROUP_STABLE,
		Members: []*pb.GroupMember{{Id: "k", Consumer: &pb.ConsumerMember{Epoch: 1, Topics: []string{"t"}, Assigned: assigned}}},
	}}})
}

func (m *machine) partitions(topic string, numbers ...int32) []*pb.TopicPartitions {
	row, _ := m.s.View().Topic(topic)
	return []*pb.TopicPartitions{{TopicId: row.ID[:], Partitions: numbers}}
}

func (m *machine) wantData(o ztree.Observer, path, want string) {
	m.t.Helper()
	n, exists := m.tree().Node(path, o)
	got := string(n.Data)
	if !exists {
		got = absent
	}
	if got != want {
		m.t.Errorf("%s is %s, want %s", path, got, want)
	}
}

func (m *machine) wantChildren(o ztree.Observer, path, want string) {
	m.t.Helper()
	names, stat, exists := m.tree().Children(path, o, nil)
	slices.Sort(names)
	got := strings.Join(names, " ")
	if !exists {
		got = absent
	}
	if got != want || int(stat.NumChildren) != len(names) {
		m.t.Errorf("%s counts %d children and lists %q, want %q", path, stat.NumChildren, got, want)
	}
}

func (m *machine) stat(o ztree.Observer, path string) ztree.Stat {
	n, _ := m.tree().Node(path, o)
	return n.Stat
}

func TestPathsThatAMemberSeesThroughItsGeneration(t *testing.T) {
	for _, allTopics := range []bool{false, true} {
		m := withTopic(t)
		m.create("/brokers/topics/u", onePartition)
		a, outsider := m.join("a", jvmConsumer), m.session()
		m.join("b", jvmConsumer)
		zxid := m.publish(&pb.PublishGeneration{Members: []string{"a", "b"}, Topics: []string{"t"}, AllTopics: allTopics})
		for path, want := range map[string]bool{
			"/consumers/%zz/ids":     false,
			memberList:               true,
			memberList + "/b":        true,
			memberList + "/a":        false,
			memberList + "/b/child":  false,
			"/consumers/g":           false,
			"/consumers/g/owners":    false,
			"/consumers/h/ids":       false,
			"/brokers/topics":        allTopics,
			"/brokers/topics-t":      false,
			"/brokers/topics/u":      false,
			topicT:                   true,
			topicT + "/partitions":   true,
			topicT + "/partitions/0": false,
			"/t":                     false,
		} {
			since, inGeneration := m.tree().GenerationZxid(path, a.Observer)
			if inGeneration != want || (since == zxid) != want {
				t.Errorf("%s is in a generation: %t, since %d", path, inGeneration, since)
			}
			if listed := m.tree().Listing(path, a.Observer) != nil; listed != (path == memberList) {
				t.Errorf("%s is the member list: %t", path, listed)
			}
			_, inGeneration = m.tree().GenerationZxid(path, outsider.Observer)
			if inGeneration {
				t.Errorf("%s is in a generation for a client outside the group", path)
			}
		}
	}
}

func TestMemberSeesThePublishedMembersAndItself(t *testing.T) {
	m := withTopic(t)
	a := m.join("a", jvmConsumer)
	m.join("ids", wildcardConsumer) // a member may have the name of its directory
	zxid := m.publish(ofTopicT("a", "ids"))
	late := m.join("late", jvmConsumer)
	m.remove(memberList + "/ids")

	m.wantChildren(a.Observer, memberList, "a ids")
	m.wantChildren(late.Observer, memberList, "a ids late")
	m.wantChildren(ztree.Observer{}, memberList, "a late")
	m.wantData(a.Observer, memberList+"/ids", wildcardConsumer)
	m.wantChildren(a.Observer, memberList+"/ids", "")
	m.wantData(a.Observer, memberList+"/late", absent)
	m.wantChildren(a.Observer, memberList+"/late", absent)
	if got := m.stat(a.Observer, memberList).Pzxid; got != int64(zxid) {
		t.Errorf("the member list changed at %d, want %d", got, zxid)
	}
}

func TestListedRegistrationsStayReadableOnlyInTheirGroup(t *testing.T) {
	m := withTopic(t)
	a := m.join("a", jvmConsumer)
	m.join("b", jvmConsumer)
	a.createEphemeral("/consumers/h/ids/a", jvmConsumer)
	m.publish(&pb.PublishGeneration{Group: "h", Members: []string{"a"}})
	m.publish(ofTopicT("a", "b"))
	reader := ztree.Observer{Session: a.Session, Listed: m.tree().Listing(memberList, a.Observer)}

	m.want(pb.Code_OK, update(memberList+"/b", wildcardConsumer))
	m.publish(ofTopicT("a", "b"))
	m.wantData(reader, memberList+"/b", wildcardConsumer)

	m.remove(memberList + "/b")
	m.publish(ofTopicT("a"))
	m.wantData(reader, memberList+"/b", jvmConsumer)
	m.wantData(reader, "/consumers/h/ids/b", absent)
	m.wantData(a.Observer, memberList+"/b", absent)
}

func TestMemberSeesTopicsAsPublished(t *testing.T) {
	m := withTopic(t)
	for _, topic := range []string{"deleted", "recreated", "unchanged"} {
		m.create("/brokers/topics/"+topic, onePartition)
	}
	a := m.join("a", wildcardConsumer)
	zxid := m.publish(&pb.PublishGeneration{
		Members: []string{"a"}, Topics: []string{"t", "deleted", "recreated", "unchanged", "new"}, AllTopics: true,
	})
	m.want(pb.Code_OK, update(topicT, twoPartitions))
	m.create("/admin/delete_topics/deleted", "")
	m.create("/admin/delete_topics/recreated", "")
	m.create("/brokers/topics/recreated", onePartition)
	m.create("/brokers/topics/new", onePartition)

	m.wantChildren(a.Observer, "/brokers/topics", "recreated t unchanged")
	m.wantData(a.Observer, topicT, onePartition)
	m.wantChildren(a.Observer, topicT, "partitions")
	m.wantChildren(a.Observer, topicT+"/partitions", "0")
	m.wantData(a.Observer, topicT+"/partitions", "")
	for _, topic := range []string{"deleted", "recreated", "new"} {
		m.wantData(a.Observer, "/brokers/topics/"+topic, absent)
	}
	for _, path := range []string{"/brokers/topics", topicT, topicT + "/partitions"} {
		if s := m.stat(a.Observer, path); max(s.Mzxid, s.Pzxid) > int64(zxid) {
			t.Errorf("%s shows a change after the generation at %d: %+v", path, zxid, s)
		}
	}
}

func TestInterimGenerationOmitsPartitionsOfKafkaMembers(t *testing.T) {
	m := withTopic(t)
	m.want(pb.Code_OK, update(topicT, twoPartitions))
	m.addKafkaMember(m.partitions("t", 0))
	a := m.join("a", jvmConsumer)
	wantOmits := func(want bool) {
		t.Helper()
		if m.tree().OmitsPartitions(a.Observer) != want {
			t.Errorf("partitions are omitted: %t", !want)
		}
	}
	wantOmits(false)
	m.publish(&pb.PublishGeneration{Members: []string{"a"}, Topics: []string{"t"}, OmitHeld: true})
	wantOmits(true)
	m.wantData(a.Observer, topicT, `{"version":1,"partitions":{"1":[1]}}`)
	m.wantChildren(a.Observer, topicT+"/partitions", "0 1")
	m.publish(ofTopicT("a"))
	wantOmits(false)
	m.wantData(a.Observer, topicT, twoPartitions)
}

func TestTopicOfAGenerationKeepsItsStat(t *testing.T) {
	m := withTopic(t)
	a := m.join("a", jvmConsumer)
	m.want(pb.Code_OK, update(topicT, twoPartitions))
	m.publish(ofTopicT("a"))
	m.create(reassignPath, move("1,3")) // a change of replicas needs no generation
	if shown, live := m.stat(a.Observer, topicT), m.stat(ztree.Observer{}, topicT); shown != live {
		t.Errorf("the member sees %+v, and others %+v", shown, live)
	}
}

func TestOnlyUnpublishedConsumersOfAMixedGroupAwaitAGeneration(t *testing.T) {
	for _, mixed := range []bool{true, false} {
		m := withTopic(t)
		if mixed {
			m.addKafkaMember(nil)
		}
		first := m.join("first", jvmConsumer)
		if m.tree().AwaitsGeneration(first.Observer) {
			t.Error("a consumer waits in a group without generations")
		}
		m.publish(ofTopicT("first"))
		if m.tree().AwaitsGeneration(first.Observer) {
			t.Error("a published consumer waits")
		}
		for registration, waits := range map[string]bool{jvmConsumer: mixed, kafkaNodeConsumer: mixed, "t": false} {
			late := m.join(fmt.Sprint(m.index), registration)
			if m.tree().AwaitsGeneration(late.Observer) != waits {
				t.Errorf("mixed %t: %s waits: %t", mixed, registration, !waits)
			}
		}
	}
}

func TestReadsOfRecognizedMembersAreLimited(t *testing.T) {
	m := withTopic(t)
	known, unknown := m.join("a", jvmConsumer), m.join("b", unknownConsumer)
	wantUnlimited := func(c member, want bool) {
		t.Helper()
		if m.tree().Unlimited(c.Observer) != want {
			t.Errorf("unlimited: %t", !want)
		}
	}
	wantUnlimited(m.session(), true)
	wantUnlimited(known, false)
	wantUnlimited(unknown, true)
	m.publish(ofTopicT("a", "b"))
	wantUnlimited(unknown, false)
	m.must(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{
		Type: state.GroupConfigs, Name: "g", ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: state.GatesOff, Value: "all"}},
	}}})
	wantUnlimited(known, true)
}

func TestTopicIsHiddenOnlyFromJVMConsumersThatWouldFailOnIt(t *testing.T) {
	may := func(op acl.Operation, topic string) *ztree.Asker {
		return askerWith(acl.Need{Operation: op, Type: acl.Topic, Name: topic})
	}
	for name, c := range map[string]struct {
		registration, topic string
		asker               *ztree.Asker
		hidden              bool
	}{
		"no authorizer":               {jvmConsumer, "t", &ztree.Asker{}, false},
		"readable":                    {jvmConsumer, "t", may(acl.Read, "t"), false},
		"subscribed, only described":  {jvmConsumer, "t", may(acl.Describe, "t"), true},
		"other topic, only described": {jvmConsumer, "u", may(acl.Describe, "u"), false},
		"other topic, no permission":  {jvmConsumer, "u", askerWith(), true},
		"filter, only described":      {wildcardConsumer, "t2", may(acl.Describe, "t2"), true},
		"another client library":      {kafkaNodeConsumer, "t", askerWith(), false},
	} {
		m := newMachine(t)
		consumer := m.join("a", c.registration)
		if m.tree().HidesTopic(c.asker, consumer.Observer, c.topic) != c.hidden {
			t.Errorf("%s: hidden: %t", name, !c.hidden)
		}
	}
}

func TestOnlyTheEndOfARegistrationEndsAMembership(t *testing.T) {
	m := withTopic(t)
	a := m.join("a", jvmConsumer)
	a.createEphemeral("/consumers/g/owners/t/0", "a-0")
	a.createEphemeral("/lock", "")
	m.create(memberList+"/persistent", jvmConsumer)
	for _, c := range []struct {
		path string
		left bool
	}{{"/lock", false}, {"/consumers/g/owners/t/0", false}, {memberList + "/persistent", false}, {memberList + "/a", true}} {
		m.remove(c.path)
		want := []ztree.Event{{Type: ztree.Deleted, Path: c.path}}
		if c.left {
			want = append(want, ztree.Event{Type: ztree.Left, Session: a.Session})
		}
		if got := m.events(); !slices.Equal(got, want) {
			t.Errorf("got the events %v, want %v", got, want)
		}
	}
}

// events returns those of the last entry.
func (m *machine) events() []ztree.Event {
	events, _ := ztree.Events(m.s.View(), m.last.Changes, nil, nil)
	return events
}
