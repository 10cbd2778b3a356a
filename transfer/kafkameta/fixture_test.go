package kafkameta

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

const (
	sourceZxid = 1234 << 32
	writtenMs  = 1_700_000_000_000
	eventsPath = "/kafka/brokers/topics/events"
)

type znodes map[string]string

func leaderState(leader, epoch int, isr string) string {
	return fmt.Sprintf(`{"controller_epoch":900,"leader":%d,"version":1,"leader_epoch":%d,"isr":[%s]}`, leader, epoch, isr)
}

// sourceTree is a cluster of three brokers under /kafka, with the changes in more.
func sourceTree(more znodes) *zkclient.Tree {
	tree := &zkclient.Tree{Zxid: sourceZxid, Nodes: map[string]zkclient.Node{"/": {}}}
	stat := zkclient.Stat{Czxid: 5, Mzxid: 6, Pzxid: 7, Ctime: writtenMs - 1, Mtime: writtenMs, Version: 3}
	for _, all := range []znodes{{
		"/kafka/controller_epoch":                                      "900",
		"/kafka/latest_producer_id_block":                              `{"version":1,"broker":0,"block_start":"2000","block_end":"2999"}`,
		eventsPath:                                                     `{"version":1,"partitions":{"0":[0,1,2]}}`,
		eventsPath + "/partitions/0/state":                             leaderState(1, 70000, "1,0"),
		"/kafka/brokers/topics/__consumer_offsets":                     `{"version":1,"partitions":{"0":[0,1]}}`,
		"/kafka/brokers/topics/__consumer_offsets/partitions/0/state":  leaderState(0, 4, "0,1"),
		"/kafka/brokers/topics/__transaction_state":                    `{"version":1,"partitions":{"0":[0,1]}}`,
		"/kafka/brokers/topics/__transaction_state/partitions/0/state": leaderState(0, 5000, "0,1"),
		"/kafka/config/topics/events":                                  `{"version":1,"config":{"retention.ms":"-2"}}`,
		"/kafka/consumers/old/ids":                                     "",
		"/kafka/consumers/old/offsets/events/0":                        "23",
		"/kafka/manager/settings":                                      "inside",
		"/app/settings":                                                "outside",
	}, more} {
		for at, data := range all {
			tree.Nodes[at] = zkclient.Node{Data: []byte(data), Stat: stat}
			for dir := path.Dir(at); dir != "/"; dir = path.Dir(dir) {
				tree.Nodes[dir] = zkclient.Node{Data: tree.Nodes[dir].Data, Stat: stat}
			}
		}
	}
	return tree
}

func eventsLog(end, highWatermark id.Offset) []kafkalog.Summary {
	return []kafkalog.Summary{{Topic: "events", End: end, HighWatermark: highWatermark, Suffixes: []kafkalog.Suffix{{Digest: uint64(end)}}}}
}

func offsetAt(offset id.Offset, ms int64) []Offset {
	return []Offset{{Topic: "events", Offset: offset, LeaderEpoch: -1, Metadata: "note", CommitMs: ms}}
}

// sourceInput has a group with a member, an open transaction with a pending offset, and a diverged
// replica on broker 2.
func sourceInput(t testing.TB, tree *zkclient.Tree) Input {
	t.Helper()
	c, err := Parse(tree, "/kafka")
	check(t, err)
	member := &state.Member{ID: "m", Client: "c", Host: "192.0.2.1", SessionMs: 9000, RebalanceMs: 9000, Assignment: []byte("assignment"),
		Protocols: []state.GroupProtocol{{Name: "range", Metadata: []byte("subscription")}}}
	return Input{Cluster: c, Now: time.UnixMilli(writtenMs + 1000), Nodes: []state.Broker{{ID: 0, Directory: "d0"}, {ID: 1, Directory: "d1"}, {ID: 2, Directory: "d2"}},
		Logs: map[id.BrokerID][]kafkalog.Summary{0: eventsLog(40, 35), 1: eventsLog(40, 38), 2: eventsLog(99, 10)},
		Coordinators: []*CoordinatorState{{Ends: map[string]id.Offset{OffsetsTopic + "-0": 9, TransactionsTopic + "-0": 9},
			Groups: []Group{{Name: "live", Generation: 7, ProtocolType: "consumer", Protocol: "range", Leader: "m", Members: []*state.Member{member},
				Offsets: offsetAt(17, writtenMs), Pending: map[int64][]Offset{2001: offsetAt(31, writtenMs)}}},
			Transactions: []Transaction{{ID: "tx", Producer: state.ProducerEpoch{ID: 2001, Epoch: 4}, TimeoutMs: 60000, State: kmsg.TransactionStateOngoing,
				Partitions: map[string][]int32{"events": {0}, OffsetsTopic: {0}, "deleted": {0}}}}}}}
}

// running is an adopted cluster's state machine.
type running struct {
	*state.State
	t *testing.T
}

func snapshotOf(t *testing.T, in Input) []byte {
	t.Helper()
	r, err := Build(in)
	check(t, err)
	var b bytes.Buffer
	_, err = r.Snapshot.WriteTo(&b)
	check(t, err)
	return b.Bytes()
}

func adopt(t *testing.T, in Input) running {
	t.Helper()
	s, err := state.Restore(bytes.NewReader(snapshotOf(t, in)), true)
	check(t, err)
	return running{s, t}
}

// apply runs commands, given in protobuf text format, and requires success.
func (s running) apply(commands ...string) {
	s.t.Helper()
	for _, text := range commands {
		c := &statepb.Command{}
		check(s.t, prototext.Unmarshal([]byte(text), c))
		c.Version = state.CommandVersion
		entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{c}, WallMs: time.Now().UnixMilli()})
		check(s.t, err)
		if r := s.Apply(s.View().Index()+1, s.View().Term(), entry).Settled[0].Result; r.Code != statepb.Code_OK {
			s.t.Fatalf("%s: %v", text, r)
		}
	}
}

func (s running) offset(group string) *state.Offset {
	s.t.Helper()
	o, ok := s.View().Offset(group, "events", 0)
	if !ok {
		s.t.Fatalf("group %s has no offset", group)
	}
	return o
}

func throughJSON[T any](t *testing.T, in T) (out T) {
	t.Helper()
	data, err := json.Marshal(in)
	check(t, err)
	check(t, json.Unmarshal(data, &out))
	return out
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func fails(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want one with %q", err, want)
	}
}

func mentions(all []Finding, text string) bool {
	return slices.ContainsFunc(all, func(f Finding) bool { return strings.Contains(f.Message, text) })
}
