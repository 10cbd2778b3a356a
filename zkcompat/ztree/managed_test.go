package ztree_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

var tool = ztree.Observer{}

func (m *machine) setConfig(typ, name string) *pb.Command {
	c := &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{
		Type: typ, Name: name, ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: "connection_creation_rate", Value: "5"}},
	}}}
	m.must(c)
	return c
}

func TestWritesAreAvailableAtTheLowestServedLevel(t *testing.T) {
	isAccepted := func(p ztree.Plan) bool { return p.Command != nil }
	registration := ztree.Write{Op: jute.OpCreate, Path: memberList + "/a", Data: []byte(jvmConsumer), Ephemeral: true, Principal: "User:ann"}
	growth := ztree.Write{Op: jute.OpSetData, Path: topicT, Data: []byte(twoPartitions)}
	for _, c := range []struct {
		write   ztree.Write
		enabled func(ztree.Plan) bool
	}{
		{creation(reassignPath, move("1,3")), isAccepted},
		{creation("/config/ips/192.0.2.1", connectionQuota), isAccepted},
		{creation("/config/users/ann/clients/c", noSettings), isAccepted},
		{registration, func(p ztree.Plan) bool { return p.Command.GetCreateZnode().GetPrincipal() != "" }},
		{growth, func(p ztree.Plan) bool { return p.Command.GetCreatePartitions().GetNextVersion() != 0 }},
	} {
		m := machineAt(t, state.MinServedLevel)
		m.create(topicT, onePartition)
		m.create("/config/users/ann", noSettings)
		plan := m.tree().Plan(c.write, nil)
		if !c.enabled(plan) {
			t.Errorf("%s: %+v", c.write.Path, plan)
		}
	}
}

func TestOffsetsTopicIsReadOnly(t *testing.T) {
	const path = "/brokers/topics/" + state.OffsetsTopic
	m := machineAt(t, state.MinServedLevel)
	m.want(pb.Code_NO_AUTH, creation(path, onePartition))
	m.must(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
		Name: state.OffsetsTopic, TopicId: []byte("0123456789abcdef"), Assignments: []*pb.Assignment{{Replicas: []int32{1, 2}}},
	}}})
	if !slices.Contains(m.events(), ztree.Event{Path: path, Type: ztree.Created}) {
		t.Errorf("its creation fires %v", m.events())
	}
	m.wantData(tool, path, onePartition)
	m.want(pb.Code_NODE_EXISTS, creation(path, onePartition))
	m.want(pb.Code_NO_AUTH, update(path, twoPartitions))
	m.must(&pb.Command{Body: &pb.Command_CreatePartitions{CreatePartitions: &pb.CreatePartitions{
		Name: state.OffsetsTopic, From: 1, Assignments: []*pb.Assignment{{Replicas: []int32{1}}},
	}}})
	if len(m.events()) == 0 {
		t.Error("its growth fires no event")
	}
}

func TestWritesNearManagedZnodes(t *testing.T) {
	sequential := func(path string) ztree.Write { return ztree.Write{Op: jute.OpCreate, Path: path, Sequential: true} }
	setACL := ztree.Write{Op: jute.OpSetACL, Path: "/config/ips", Version: -1, ACL: []jute.ACL{{Perms: 1, Scheme: "sasl", ID: "ann"}}}
	m := withTopic(t)
	m.ensure("/config/other/a")
	m.create("/config/ips/192.0.2.1", connectionQuota)
	for _, c := range []struct {
		write ztree.Write
		want  pb.Code
	}{
		{creation("/admin/delete_topics/t/child", ""), pb.Code_NO_NODE},
		{update("/admin/delete_topics/t", ""), pb.Code_NO_NODE},
		{ztree.Write{Op: jute.OpDelete, Path: "/admin/delete_topics/t", Version: -1}, pb.Code_NO_NODE},
		{update("/admin/preferred_replica_election", "{}"), pb.Code_NO_NODE},
		{sequential("/admin/preferred_replica_election"), pb.Code_OK},
		{sequential("/admin/delete_topics/t"), pb.Code_INVALID},
		{creation("/brokers/topics/u", `{"partitions":{}}`), pb.Code_INVALID},
		{ztree.Write{Op: jute.OpSetACL, Path: "/config/topics/t", Version: -1}, pb.Code_NO_AUTH},
		{creation("/config/clients/c", `{"version":1,"config":{"ssl.key.password":"x"}}`), pb.Code_OK},
		{update("/config/clients/c", ""), pb.Code_INVALID},
		{ztree.Write{Op: jute.OpCheck, Path: "/config/ips", Version: 9}, pb.Code_BAD_VERSION},
		{update("/config/ips/192.0.2.2", noSettings), pb.Code_NO_NODE},
		{update("/config/ips/host", noSettings), pb.Code_NO_NODE},
		{creation("/config/ips/invalid IP", noSettings), pb.Code_INVALID},
		{creation("/config/other/a/b", ""), pb.Code_OK},
		{creation("/config/topics/t/child", ""), pb.Code_NO_AUTH},
		{update("/config/topics/t/child", ""), pb.Code_NO_NODE},
		{creation("/config/users/ann/other/clients", ""), pb.Code_NO_AUTH},
		{creation("/config/ips/fe80::1%a/b", connectionQuota), pb.Code_INVALID},
		{update("/config/ips/192.0.2.1", noSettings), pb.Code_OK},
		{ztree.Write{Op: jute.OpDelete, Path: "/config/ips/192.0.2.1", Version: -1}, pb.Code_OK},
		{creation("/config/ips", ""), pb.Code_NODE_EXISTS},
		{setACL, pb.Code_NO_AUTH},
		{sequential("/config/ips"), pb.Code_OK},
		{update(state.ServersPath, ""), pb.Code_NO_AUTH},
		{ztree.Write{Op: jute.OpDelete, Path: "/controller", Version: 9}, pb.Code_BAD_VERSION},
		{ztree.Write{Op: jute.OpDelete, Path: "/cluster/id", Version: 0}, pb.Code_NO_AUTH},
	} {
		m.want(c.want, c.write)
	}

	// An adopted tree has a stored /config/ips, whose ACL can be changed.
	m.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/config/ips"}}})
	m.want(pb.Code_OK, setACL)
	if n, _ := m.tree().Node("/config/ips", tool); !slices.Equal(n.ACL, setACL.ACL) {
		t.Errorf("its ACL is %v", n.ACL)
	}
	m.want(pb.Code_NO_AUTH, update("/config/ips", ""))
}

func TestSequentialZnodesAreNeitherClaimsNorJoins(t *testing.T) {
	v := newMachine(t).tree()
	for _, w := range []ztree.Write{
		{Op: jute.OpCreate, Path: "/consumers/g/owners/t/0", Ephemeral: true, Sequential: true},
		{Op: jute.OpCreate, Path: memberList + "/a", Ephemeral: true, Sequential: true, Data: []byte(jvmConsumer)},
		{Op: jute.OpCreate, Path: memberList + "/a", Ephemeral: true}, // kafka-node joins with a later setData
	} {
		plan := v.Plan(w, nil)
		if plan.Coordinator || plan.Command.GetCreateZnode() == nil {
			t.Errorf("%+v: %+v", w, plan)
		}
	}
}

// An ephemeral one stays a claim, because the sides may be joined before it is applied.
func TestPersistentOwnerOfASeparateGroupIsAPlainZnode(t *testing.T) {
	m := newMachine(t)
	m.must(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{
		Type: state.GroupConfigs, Name: "g", Entries: []*pb.ConfigEntry{{Name: "legacy.sides", Value: "separate"}},
	}}})
	for _, ephemeral := range []bool{true, false} {
		plan := m.tree().Plan(ztree.Write{Op: jute.OpCreate, Path: "/consumers/g/owners/t/0", Ephemeral: ephemeral}, nil)
		if isClaim := plan.Command.GetClaimOwner() != nil; isClaim != ephemeral {
			t.Errorf("ephemeral %t: %v", ephemeral, plan.Command)
		}
	}
}

func TestReplicasCannotMoveToAControllerOnlyNode(t *testing.T) {
	m := withTopic(t)
	m.must(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		DirectoryId: "d4", Nonce: "n", WantedId: 4, MinLevel: state.MinServedLevel, MaxLevel: state.MaxLevel, ControllerOnly: true,
	}}})
	m.want(pb.Code_INVALID, creation(reassignPath, move("1,4")))
}

// The fields are those of Kafka 2.4's TopicZNode.
func TestTopicListsOnlyTheReplicasInMotion(t *testing.T) {
	m := withTopic(t)
	m.want(pb.Code_OK, update(topicT, twoPartitions))
	m.create(reassignPath, move("1,2,3"))
	m.wantData(tool, topicT, `{"version":1,"partitions":{"0":[1,2,3],"1":[1]},"adding_replicas":{"0":[3]},"removing_replicas":{}}`)
	m.want(pb.Code_NO_AUTH, creation(reassignPath+"/child", ""))
	m.want(pb.Code_NO_NODE, update(reassignPath+"/child", ""))
}

func TestReassignmentZnodeListsEveryMove(t *testing.T) {
	const moves = `{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[3]},{"topic":"t","partition":1,"replicas":[2]}]}`
	m := withTopic(t)
	m.want(pb.Code_OK, update(topicT, twoPartitions))
	if plan := m.tree().Plan(creation(reassignPath, move("1,2")), nil); plan.Command != nil || plan.Code != pb.Code_OK {
		t.Errorf("a move to the current replicas: %+v", plan)
	}
	m.create(reassignPath, moves)
	m.wantData(tool, reassignPath, moves)

	// Only setData adds moves.
	plan := m.tree().Plan(ztree.Write{Op: jute.OpSetACL, Path: reassignPath, Version: -1}, nil)
	if plan.Command.GetSetAcl() == nil {
		t.Errorf("%+v", plan)
	}
}

func TestCurrentLeaderIsNotElectedAgain(t *testing.T) {
	plan := withTopic(t).tree().Plan(creation("/admin/preferred_replica_election", move("")), nil)
	if plan.Command != nil || plan.Code != pb.Code_OK {
		t.Errorf("%+v", plan)
	}
}

// The document is that of Kafka's ProducerIdManager.
func TestProducerIDBlockEndsBeforeTheNextID(t *testing.T) {
	m := newMachine(t)
	m.must(&pb.Command{Body: &pb.Command_AllocateProducerIds{AllocateProducerIds: &pb.AllocateProducerIds{Broker: 1, Count: 1000}}})
	m.wantData(tool, "/latest_producer_id_block", `{"version":1,"broker":2,"block_start":"0","block_end":"999"}`)
}

func TestLookalikesOfRenderedZnodesAreAbsent(t *testing.T) {
	m := withTopic(t)
	m.commit("t", 0, 5)
	for _, path := range []string{topicT + "//0", topicT + "/partitions-0", topicT + "/partitions/x", "/consumers/g/owners/t/0"} {
		m.wantData(tool, path, absent)
	}
}

func TestHiddenBrokerHasNoZnode(t *testing.T) {
	m := newMachine(t)
	b, _ := m.s.View().Broker(1)
	m.must(&pb.Command{Body: &pb.Command_SetBrokerVisible{SetBrokerVisible: &pb.SetBrokerVisible{Broker: 1, Epoch: uint64(b.Epoch)}}})
	m.wantData(tool, "/brokers/ids/1", absent)
	m.wantChildren(tool, "/brokers/ids", "2 3")
}

func TestListenerOfAnUnknownProtocolIsNotPublished(t *testing.T) {
	m := newMachine(t)
	m.must(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		DirectoryId: "d4", Nonce: "n", WantedId: 4, MinLevel: 1, MaxLevel: state.MaxLevel,
		Endpoints: []*pb.Endpoint{{Listener: "CUSTOM", Host: "h", Port: 1}},
	}}})
	n, _ := m.tree().Node("/brokers/ids/4", tool)
	if !strings.Contains(string(n.Data), `"endpoints":[]`) {
		t.Errorf("%s", n.Data)
	}
}

// On Kafka, deleting the znode does not touch the offset in __consumer_offsets.
func TestOffsetWithADeletedZnodeStaysInvisible(t *testing.T) {
	const dir = "/consumers/g/offsets/t"
	m := withTopic(t)
	m.want(pb.Code_OK, update(topicT, twoPartitions))
	m.commit("t", 0, 5)
	m.commit("t", 1, 5)
	m.remove(dir + "/0")
	m.wantData(tool, dir+"/0", absent)
	m.wantChildren(tool, dir, "1")

	m.create("/admin/delete_topics/t", "")
	deletes := func(path string) bool {
		return slices.Contains(m.events(), ztree.Event{Path: path, Type: ztree.Deleted})
	}
	if deletes(dir+"/0") || !deletes(dir+"/1") {
		t.Errorf("the topic's deletion fires %v", m.events())
	}
}

func TestOwnersDirectoryListsNoOffsets(t *testing.T) {
	m := withTopic(t)
	m.commit("t", 0, 5)
	m.ensure("/consumers/g/owners/t/x")
	m.wantChildren(tool, "/consumers/g/owners/t", "x")
}

func TestClientsDirectoryComesAndGoesWithItsUser(t *testing.T) {
	const user, clients = "/config/users/ann", "/config/users/ann/clients"
	m := newMachine(t)
	m.wantData(tool, clients, absent)
	for _, c := range []struct {
		write ztree.Write
		want  []ztree.Event
	}{
		{creation(user, noSettings), []ztree.Event{{Path: user, Type: ztree.Created}, {Path: clients, Type: ztree.Created}}},
		{update(user, connectionQuota), []ztree.Event{{Path: user, Type: ztree.Changed}}},
		{ztree.Write{Op: jute.OpDelete, Path: user, Version: -1}, []ztree.Event{{Path: clients, Type: ztree.Deleted}, {Path: user, Type: ztree.Deleted}}},
	} {
		m.want(pb.Code_OK, c.write)
		if !slices.Equal(m.events(), c.want) {
			t.Errorf("got %v, want %v", m.events(), c.want)
		}
	}
	m.create(user, noSettings)
	m.create(clients+"/c", noSettings)
	m.wantChildren(tool, clients, "c")
}

func TestEmptyPathIsTheRoot(t *testing.T) {
	m := newMachine(t)
	want, _, _ := m.tree().Children("/", tool, nil)
	slices.Sort(want)
	m.wantChildren(tool, "", strings.Join(want, " "))
}

func TestAdoptedIPQuotaKeepsANameThatCannotBeUnescaped(t *testing.T) {
	for _, name := range []string{"fe80::1%zone", "a%2Fb", "%2E"} {
		m := newMachine(t)
		m.setConfig(state.IPConfigs, name)
		m.wantChildren(tool, "/config/ips", name)
		m.want(pb.Code_OK, update("/config/ips/"+name, noSettings))
		m.wantData(tool, "/config/ips/"+name, noSettings)
	}
}

func TestConfigurationWithoutAZnodeConcernsNoReader(t *testing.T) {
	m := newMachine(t)
	command := m.setConfig(state.GroupConfigs, "g")
	if m.tree().MayChange(command, "/config") || len(m.events()) > 0 {
		t.Errorf("it delays reads, or fires %v", m.events())
	}
}

func TestReadsWaitForIndirectChanges(t *testing.T) {
	m := withTopic(t)
	deleteTopic := m.tree().Plan(creation("/admin/delete_topics/t", ""), nil).Command
	for path, command := range map[string]*pb.Command{
		topicT:                     deleteTopic,
		"/config/topics/t":         deleteTopic,
		"/consumers/g/offsets/t/0": deleteTopic,
		"/config/users":            m.setConfig(state.UserClientConfigs, "bob/c"),
	} {
		if !m.tree().MayChange(command, path) {
			t.Errorf("a read of %s does not wait for %v", path, command)
		}
	}
}
