package zkcompat_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

const noSettings = `{"version":1,"config":{}}`

// racingNode applies other clients' commands just before and just after a proposal.
type racingNode struct {
	*fakeNode
	after, before chan *statepb.Command
}

func newRacingNode(n *fakeNode, after, before chan *statepb.Command) racingNode {
	racing := racingNode{n, after, before}
	n.Intercept(racing.race)
	return racing
}

func (n racingNode) race(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	for len(n.before) > 0 {
		n.f.apply(<-n.before)
	}
	r, err := n.Commit(ctx, c)
	select {
	case next := <-n.after:
		_, err = n.Commit(ctx, next)
	default:
	}
	return r, err
}

// A configuration write must not return a later write's version, or its client would overwrite data
// that it never read.
func TestWriteReturnsItsOwnVersion(t *testing.T) {
	n := newRacingNode(newFakeLog(t, 1).node(t, 0), make(chan *statepb.Command, 1), nil)
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n})
	if err != nil {
		t.Fatal(err)
	}
	n.b = b
	_, addr := serve(t, b, nil)
	c := session(t, addr)
	for _, version := range []int32{-1, 0} {
		for _, deleted := range []bool{false, true} {
			name := fmt.Sprint(deleted, version)
			c.create("/config/clients/"+name, noSettings, 0)
			n.after <- &statepb.Command{Version: state.CommandVersion, Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
				Type: "clients", Name: name, ZnodeVersion: -1, RemoveRow: deleted}}}
			m, _ := c.call(jute.OpSetData, &jute.SetDataRequest{Path: "/config/clients/" + name, Data: []byte(noSettings), Version: version})
			d := jute.NewDecoder(m.body)
			if st := d.Stat(); m.Err != jute.OK || st.Version != 1 || st.Mzxid != m.Zxid || st.Mzxid >= int64(n.View().ZXID()) {
				t.Errorf("setData at version %d, deleted afterwards %v: %v, %+v at zxid %d", version, deleted, m.Err, st, m.Zxid)
			}
		}
	}
}

// An unconditional write must not return an earlier write's version either.
func TestUnconditionalWriteReturnsItsOwnVersion(t *testing.T) {
	n := newRacingNode(newFakeLog(t, 1).node(t, 0), make(chan *statepb.Command, 1), make(chan *statepb.Command, 2))
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n})
	if err != nil {
		t.Fatal(err)
	}
	n.b = b
	_, addr := serve(t, b, nil)
	c := session(t, addr)
	const path = "/config/clients/c"
	other := func(remove bool) *statepb.Command {
		return &statepb.Command{Version: state.CommandVersion, Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "clients", Name: "c", ZnodeVersion: -1, RemoveRow: remove}}}
	}
	c.create(path, noSettings, 0)
	for _, row := range []struct {
		recreate bool // other clients recreate the znode instead of setting it twice
		want     []int32
	}{{false, []int32{3}}, {false, []int32{7, 8}}, {true, []int32{1}}, {true, []int32{1, 2}}} {
		n.before <- other(row.recreate)
		n.before <- other(false)
		n.after <- other(false)
		var got []int32
		if len(row.want) == 1 {
			d := jute.NewDecoder(c.must(jute.OpSetData, &jute.SetDataRequest{Path: path, Data: []byte(noSettings), Version: -1}).body)
			got = append(got, d.Stat().Version)
		} else {
			got = versionsOf(c.must(jute.OpMulti, &jute.Multi{Parts: []jute.Part{sets(path, noSettings), sets(path, noSettings)}}).body)
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("%+v: got %v", row, got)
		}
	}
}

// versionsOf returns the versions in a multi response's leading setData results.
func versionsOf(response []byte) (versions []int32) {
	for d := jute.NewDecoder(response); jute.Op(d.Int()) == jute.OpSetData; {
		d.Bool()
		d.Int()
		versions = append(versions, d.Stat().Version)
	}
	return versions
}

// An operation of a multi does not return a later operation's version.
func TestMultiOperationReturnsItsOwnVersion(t *testing.T) {
	_, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	const config, topic = "/config/clients/c", "/brokers/topics/t"
	c.create(config, noSettings, 0)
	c.create(topic, `{"partitions":{"0":[1]}}`, 0)
	m := c.must(jute.OpMulti, &jute.Multi{Parts: []jute.Part{sets(config, noSettings), sets(config, noSettings), sets(config, noSettings),
		sets(topic, `{"partitions":{"0":[1],"1":[1]}}`), sets(topic, `{"partitions":{"0":[1],"1":[1],"2":[1]}}`), creates("/admin/delete_topics/t", "", 0)}})
	if versions, want := versionsOf(m.body), []int32{1, 2, 3, 1, 2}; !slices.Equal(versions, want) {
		t.Errorf("versions %v, want %v", versions, want)
	}
}

// contendedNode applies one command before its next write and one after, and records the write's Stat.
type contendedNode struct {
	*fakeNode
	bySnapshot bool // entries and results arrive as snapshots
	path       string
	others     chan [2]*statepb.Command
	written    chan ztree.Stat // the Stat of path immediately after the write
}

func newContendedNode(t *testing.T, bySnapshot bool, path string) (*contendedNode, string) {
	f := newFakeLog(t, 3)
	f.apply(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{Name: "t", TopicId: make([]byte, 16),
		Assignments: []*statepb.Assignment{{Replicas: []int32{1, 2}}}}}})
	n := &contendedNode{f.newNode(), bySnapshot, path, make(chan [2]*statepb.Command, 1), make(chan ztree.Stat, 1)}
	n.Intercept(n.contend)
	var err error
	if n.b, err = zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n}); err != nil {
		t.Fatal(err)
	}
	if bySnapshot {
		n.applied = func(v *state.View, _ []state.Change) { n.b.Reset(v) }
	}
	f.join(t, n.fakeNode, 0)
	_, addr := serve(t, n.b, nil)
	return n, addr
}

func (n *contendedNode) contend(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	if len(n.others) == 0 {
		return n.Commit(ctx, c)
	}
	others := <-n.others
	n.f.apply(others[0])
	broker, _ := n.View().Broker(1)
	c.BrokerEpoch, c.Seq = uint64(broker.Epoch), 1
	r, _ := n.Commit(ctx, c)
	node, _ := ztree.New(n.View()).Node(n.path, ztree.Observer{})
	n.written <- node.Stat
	if n.bySnapshot {
		r, _, _ = n.f.s.SequenceResult(c.BrokerEpoch, c.Seq)
	}
	_, err := n.Commit(ctx, others[1])
	return r, err
}

// reorder reassigns partition t-0, which changes the version of the topic's znode.
func reorder(replicas ...int32) *statepb.Command {
	return &statepb.Command{Body: &statepb.Command_ReassignPartitions{ReassignPartitions: &statepb.ReassignPartitions{
		Reassignments: []*statepb.Reassignment{{TopicId: make([]byte, 16), Replicas: replicas}}}}}
}

func configure(typ, value string) *statepb.Command {
	return &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: typ, Name: "t", ZnodeVersion: -1,
		Entries: []*statepb.ConfigEntry{{Name: "k", Value: value}}}}}
}

// A write returns exactly the Stat that it produced, despite concurrent writes.
func TestWriteReturnsItsOwnStat(t *testing.T) {
	const settings = `{"config": {"b": "\"", "a": "1"}, "version": 1}`
	for _, bySnapshot := range []bool{false, true} {
		for _, inMulti := range []bool{false, true} {
			for _, w := range []struct {
				op         jute.Op
				path, data string
				others     [2]*statepb.Command
			}{
				{jute.OpSetData, "/brokers/topics/t", `{"partitions":{"0":[1,2],"1":[3]}}`, [2]*statepb.Command{reorder(2, 1), reorder(1, 2, 3)}},
				{jute.OpSetData, "/config/topics/t", settings, [2]*statepb.Command{configure("topics", "1"), configure("topics", "2")}},
				{jute.OpCreate2, "/config/users/t", settings, [2]*statepb.Command{configure("topics", "1"), configure("users", "2")}},
				{jute.OpCreate2, "/brokers/topics/u", `{"partitions":{"0":[1]}}`, [2]*statepb.Command{reorder(2, 1),
					{Body: &statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: "u"}}}}},
			} {
				t.Run(fmt.Sprintf("snapshot %v multi %v %s", bySnapshot, inMulti, w.path), func(t *testing.T) {
					n, addr := newContendedNode(t, bySnapshot, w.path)
					c, part := session(t, addr), sets(w.path, w.data)
					if w.op == jute.OpCreate2 {
						part = creates(w.path, w.data, 0)
						part.Op = w.op
					}
					n.others <- w.others
					var response []byte
					if inMulti {
						response = c.must(jute.OpMulti, &jute.Multi{Parts: []jute.Part{part}}).body[len(jute.AppendMultiHeader(nil, w.op, jute.OK)):]
					} else {
						response = c.must(part.Op, part.Record).body
					}
					if w.op == jute.OpCreate2 {
						response = response[len(jute.AppendString(nil, w.path)):]
					}
					d := jute.NewDecoder(response)
					if got, written := ztree.Stat(d.Stat()), <-n.written; got != written {
						t.Errorf("got  %+v\nwant %+v", got, written)
					}
				})
			}
		}
	}
}

// A write that changes nothing returns the topic's version at that point of the multi.
func TestUnchangedAssignmentReturnsCurrentVersion(t *testing.T) {
	const topic, one, two, three = "/brokers/topics/t", `{"partitions":{"0":[1,2]}}`, `{"partitions":{"0":[1,2],"1":[1]}}`, `{"partitions":{"0":[1,2],"1":[1],"2":[1]}}`
	_, addr := newContendedNode(t, false, topic)
	m := session(t, addr).must(jute.OpMulti, &jute.Multi{Parts: []jute.Part{sets(topic, one), sets(topic, two), sets(topic, two), sets(topic, three)}})
	if versions, want := versionsOf(m.body), []int32{0, 1, 1, 2}; !slices.Equal(versions, want) {
		t.Errorf("versions %v, want %v", versions, want)
	}
}

// A reassignment between planning and applying a conditional write makes it fail with BADVERSION.
func TestTopicIsNotWrittenAtAnOldVersion(t *testing.T) {
	const topic = "/brokers/topics/t"
	part := jute.Part{Op: jute.OpSetData, Record: &jute.SetDataRequest{Path: topic, Data: []byte(`{"partitions":{"0":[1,2],"1":[3]}}`)}}
	for _, inMulti := range []bool{false, true} {
		n, addr := newContendedNode(t, false, topic)
		c, got := session(t, addr), jute.OK
		n.others <- [2]*statepb.Command{reorder(2, 1), configure("topics", "1")}
		if inMulti {
			d := jute.NewDecoder(c.must(jute.OpMulti, &jute.Multi{Parts: []jute.Part{part}}).body)
			d.Int()
			d.Bool()
			got = jute.Code(d.Int())
		} else {
			c.send(part.Op, part.Record)
			got = c.next().Err
		}
		if row, _ := n.View().Topic("t"); got != jute.BadVersion || row.Partitions != 1 {
			t.Errorf("in a multi %v: %v, and %d partitions", inMulti, got, row.Partitions)
		}
	}
}
