package zkcompat_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

const noSettings = `{"version":1,"config":{}}`

// overtaken is a node at which another command follows a write before that is answered, or comes between its plan and it.
type overtaken struct {
	*foldNode
	by, behind chan *statepb.Command
}

func (n overtaken) Propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	for len(n.behind) > 0 {
		n.f.apply(<-n.behind)
	}
	r, err := n.foldNode.Propose(ctx, c)
	select {
	case next := <-n.by:
		_, err = n.foldNode.Propose(ctx, next)
	default:
	}
	return r, err
}

// A write of a configuration is not told the version of a later one: its client would go on to overwrite what it has never seen.
func TestWriteIsToldItsOwnVersion(t *testing.T) {
	n := overtaken{newFold(t, 1).node(t, 0), make(chan *statepb.Command, 1), nil}
	b, err := zkcompat.NewStateBackend(zkcompat.StateConfig{Proposer: n, Views: n})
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
			n.by <- &statepb.Command{Version: state.CommandVersion, Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
				Type: "clients", Name: name, ZnodeVersion: -1, RemoveRow: deleted}}}
			m, _ := c.call(jute.OpSetData, &jute.SetDataRequest{Path: "/config/clients/" + name, Data: []byte(noSettings), Version: version})
			d := jute.NewDecoder(m.body)
			if st := d.Stat(); m.Err != jute.OK || st.Version != 1 || st.Mzxid == 0 || st.Mzxid >= m.Zxid {
				t.Errorf("setData at version %d, deleted afterwards %v: %v, %+v at zxid %d", version, deleted, m.Err, st, m.Zxid)
			}
		}
	}
}

// Nor is a write that names no version told that of an earlier one.
func TestWriteBetweenOthersIsToldItsOwnVersion(t *testing.T) {
	n := overtaken{newFold(t, 1).raise(t, state.MultiLevel).node(t, 0), make(chan *statepb.Command, 1), make(chan *statepb.Command, 2)}
	b, err := zkcompat.NewStateBackend(zkcompat.StateConfig{Proposer: n, Views: n})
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
		anew bool // the others delete and create it; else they set it twice
		want []int32
	}{{false, []int32{3}}, {false, []int32{7, 8}}, {true, []int32{1}}, {true, []int32{1, 2}}} {
		n.behind <- other(row.anew)
		n.behind <- other(false)
		n.by <- other(false)
		var got []int32
		if len(row.want) == 1 {
			d := jute.NewDecoder(c.must(jute.OpSetData, &jute.SetDataRequest{Path: path, Data: []byte(noSettings), Version: -1}).body)
			got = append(got, d.Stat().Version)
		} else {
			got = versionsOf(c.must(jute.OpMulti, &jute.Multi{Parts: []jute.Part{sets(path, noSettings), sets(path, noSettings)}}).body)
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("%+v: told %v", row, got)
		}
	}
}

// versionsOf is what the setData at the head of a multi are told.
func versionsOf(answer []byte) (versions []int32) {
	for d := jute.NewDecoder(answer); jute.Op(d.Int()) == jute.OpSetData; {
		d.Bool()
		d.Int()
		versions = append(versions, d.Stat().Version)
	}
	return versions
}

// Nor is a part of a transaction told what later parts have made of its node.
func TestPartIsToldItsOwnVersion(t *testing.T) {
	_, addr := serve(t, newFold(t, 1).raise(t, state.MultiLevel).backend(t), nil)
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
