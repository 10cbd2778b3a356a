package ztree_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

const (
	reassignPath = "/admin/reassign_partitions"
	onePartition = `{"version":1,"partitions":{"0":[1,2]}}`
	noSettings   = `{"version":1,"config":{}}`
)

// withTopic returns a cluster with the topic t, whose partition is on brokers 1 and 2, and with the user ann.
func withTopic(t *testing.T) *machine {
	m := newMachine(t)
	m.create("/brokers/topics/t", onePartition)
	m.create("/config/users/ann", noSettings)
	return m
}

func creation(path, data string) ztree.Write {
	return ztree.Write{Op: jute.OpCreate, Path: path, Data: []byte(data)}
}

func update(path, data string) ztree.Write {
	return ztree.Write{Op: jute.OpSetData, Path: path, Data: []byte(data), Version: -1}
}

func move(replicas string) string {
	return `{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[` + replicas + `]}]}`
}

func (m *machine) want(want statepb.Code, w ztree.Write) {
	m.t.Helper()
	if code, text := m.write(w); code != want {
		m.t.Errorf("operation %d on %s with %s: %v %s, want %v", w.Op, w.Path, w.Data, code, text, want)
	}
}

func TestKafkasZnodesMustBePlainAndPersistent(t *testing.T) {
	m := withTopic(t)
	for _, w := range []ztree.Write{creation("/brokers/topics/u", onePartition), creation("/config/topics/u", noSettings)} {
		sequential, container, expiring := w, w, w
		sequential.Sequential, container.Container, expiring.TTL = true, true, 1000
		for _, flagged := range []ztree.Write{sequential, container, expiring} {
			m.want(statepb.Code_NO_AUTH, flagged)
		}
	}
}

func TestInvalidAdminRequestsChangeNothing(t *testing.T) {
	m := withTopic(t)
	for _, path := range []string{reassignPath, "/admin/preferred_replica_election"} {
		for _, data := range []string{"{", `{"partitions":[{"topic":"t"}]}`, `{"partitions":[{"partition":0}]}`} {
			m.want(statepb.Code_INVALID, creation(path, data))
		}
	}
	for _, replicas := range []string{"", "1,9", "3,3"} {
		m.want(statepb.Code_INVALID, creation(reassignPath, move(replicas)))
	}
	m.want(statepb.Code_NO_NODE, update(reassignPath, move("3")))
	if p, _ := m.s.View().Partition("t", 0); p.Reassigned() {
		t.Fatalf("%+v", p)
	}
	m.create(reassignPath, move("1,3"))
	m.want(statepb.Code_NODE_EXISTS, creation(reassignPath, move("3")))
	m.want(statepb.Code_INVALID, update(reassignPath, move("9")))
}

// Tools that add partitions write the two lists back as they have read them.
func TestReplicasInMotionCannotBeChangedThroughTheTopic(t *testing.T) {
	m := withTopic(t)
	m.create(reassignPath, move("1,3"))
	n, _ := m.tree().Node("/brokers/topics/t", ztree.Observer{})
	var doc struct{ Partitions json.RawMessage }
	if err := json.Unmarshal(n.Data, &doc); err != nil {
		t.Fatal(err)
	}
	for lists, want := range map[string]statepb.Code{
		`"adding_replicas":{"0":[3]},"removing_replicas":{"0":[2]}`: statepb.Code_OK,
		`"adding_replicas":{"0":[],"7":[]}`:                         statepb.Code_OK,
		`"adding_replicas":{"0":[2]}`:                               statepb.Code_NO_AUTH,
		`"removing_replicas":{"0":[3]}`:                             statepb.Code_NO_AUTH,
		`"adding_replicas":{"7":[3]}`:                               statepb.Code_NO_AUTH,
		`"adding_replicas":{"x":[3]}`:                               statepb.Code_NO_AUTH,
	} {
		m.want(want, update("/brokers/topics/t", fmt.Sprintf(`{"version":1,"partitions":%s,%s}`, doc.Partitions, lists)))
	}
	m.want(statepb.Code_INVALID, creation("/brokers/topics/u", `{"version":1,"partitions":{"x":[1]}}`))
}

func TestPreferredElectionNeedsAnInSyncReplica(t *testing.T) {
	m := withTopic(t)
	const election = `{"partitions":[{"topic":"t","partition":0}]}`
	b, _ := m.s.View().Broker(1)
	m.must(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 1, Epoch: uint64(b.Epoch)}}})
	m.create("/admin/preferred_replica_election", election)
	m.must(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: "d1", Nonce: "restarted", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel,
	}}})
	if plan := m.tree().Plan(creation("/admin/preferred_replica_election", election), nil); plan.Command != nil {
		t.Errorf("a replica outside the ISR is elected: %v", plan.Command)
	}
	if p, _ := m.s.View().Partition("t", 0); p.Leader != 2 {
		t.Errorf("%+v", p)
	}
}

func TestVersionChecksOfRenderedZnodes(t *testing.T) {
	m := withTopic(t)
	for _, c := range []struct {
		path    string
		version int32
		want    statepb.Code
	}{
		{"/config/users/ann/clients", 0, statepb.Code_OK},
		{"/config/users/ann/clients", 1, statepb.Code_BAD_VERSION},
		{"/config/users/bob/clients", 0, statepb.Code_NO_NODE},
		{"/config/ips/192.0.2.1", 0, statepb.Code_NO_NODE},
	} {
		m.want(c.want, ztree.Write{Op: jute.OpCheck, Path: c.path, Version: c.version})
	}
}

func TestSettingsAreRenderedAsValidJSON(t *testing.T) {
	m := newMachine(t)
	for _, value := range []string{`a\b`, "a\nb", "ü", " ~"} {
		m.must(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
			Type: "clients", Name: "c", ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{{Name: "k", Value: value}},
		}}})
		n, _ := m.tree().Node("/config/clients/c", ztree.Observer{})
		var doc struct{ Config map[string]string }
		if err := json.Unmarshal(n.Data, &doc); err != nil || doc.Config["k"] != value {
			t.Errorf("%q is rendered as %s: %v", value, n.Data, err)
		}
	}
}

func TestBrokerIsPublishedWithOneEndpointForEachProtocol(t *testing.T) {
	m := newMachine(t)
	m.must(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: "d4", Nonce: "n", WantedId: 4, MinLevel: 1, MaxLevel: state.MaxLevel, Endpoints: []*statepb.Endpoint{
			{Listener: "PLAINTEXT", Host: "::1", Port: 1}, {Listener: "PLAINTEXT", Host: "second", Port: 2}, {Listener: "SSL", Host: "[::1]", Port: 3},
		},
	}}})
	n, _ := m.tree().Node("/brokers/ids/4", ztree.Observer{})
	var doc struct{ Endpoints []string }
	if err := json.Unmarshal(n.Data, &doc); err != nil || fmt.Sprint(doc.Endpoints) != "[PLAINTEXT://[::1]:1 SSL://[::1]:3]" {
		t.Errorf("%s: %v", n.Data, err)
	}
}

func TestReadsWaitForCommandsThatMoveReplicas(t *testing.T) {
	m := withTopic(t)
	v := m.tree()
	reassign := v.Plan(creation(reassignPath, move("1,3")), nil).Command
	topic, _ := m.s.View().Topic("t")
	elect := func(topicID []byte) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{{TopicId: topicID}}}}}
	}
	multi := func(m *statepb.Multi) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_Multi{Multi: m}}
	}
	const partition = "/brokers/topics/t/partitions/0/state"
	for i, c := range []struct {
		command *statepb.Command
		path    string
		want    bool
	}{
		{reassign, reassignPath, true},
		{reassign, partition, true},
		{reassign, "/brokers/topics/u", false},
		{elect(topic.ID[:]), partition, true},
		{elect(make([]byte, 16)), partition, false},
		{elect(nil), partition, false},
		{multi(&statepb.Multi{Parts: []*statepb.Command{reassign}}), partition, true},
		{multi(&statepb.Multi{Pipeline: []*statepb.PipelineStep{{Command: reassign}}}), partition, true},
		{&statepb.Command{Body: &statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: "t"}}}, reassignPath, true},
		{v.Plan(creation("/a", ""), nil).Command, "", true},
	} {
		if got := v.MayChange(c.command, c.path); got != c.want {
			t.Errorf("case %d: %q: %t", i, c.path, got)
		}
	}
}
