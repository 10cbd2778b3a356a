package state

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// znodeWrites returns commands in which every field that the fast path decodes has a value of its own.
func znodeWrites() []*pb.Command {
	parts := []*pb.Command{
		{Judged: &pb.Judged{Path: "/j", Czxid: -2, Aversion: -3}, Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{
			Path: "/c", Data: []byte("d"), Null: true, Acl: []*pb.Acl{{Perms: -4, Scheme: "s", Id: "i"}, {}},
			Ephemeral: true, Sequential: true, Container: true, TtlMs: -5, Quota: true, Principal: "p", Root: "/r",
		}}},
		{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/d", Version: -1, NoEphemeral: true, IdleMs: 6}}},
		{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/s", Data: []byte("e"), Null: true, Version: -1, Quota: true, Principal: "q"}}},
	}
	return append(parts, &pb.Command{
		Version: 1, Level: 2, BrokerEpoch: 3, Seq: 4, Seen: 5, Term: 6, Origin: &pb.Origin{Session: -7, AttachEpoch: 8},
		Body: &pb.Command_Multi{Multi: &pb.Multi{Parts: parts, Unfinished: true}},
	})
}

// decodesAsProtobuf reports whether the fast path accepts b, and fails the test if it then differs from the library.
func decodesAsProtobuf(t *testing.T, b []byte) bool {
	t.Helper()
	got := znodeDecoder{buffer: cap(b)}.command(b)
	if got == nil {
		return false
	}
	var want pb.Command
	err := proto.Unmarshal(b, &want)
	if err != nil || !proto.Equal(got, &want) {
		t.Fatalf("%x\nread as %v\nwant %v, %v", b, got, &want, err)
	}
	return true
}

func marshalCommand(t *testing.T, c *pb.Command) []byte {
	t.Helper()
	b, err := proto.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestZnodeWritesAreProtobuf(t *testing.T) {
	for _, c := range znodeWrites() {
		b := marshalCommand(t, c)
		if !decodesAsProtobuf(t, b) {
			t.Errorf("the fast path rejects %v", c)
		}
		for i := range b {
			decodesAsProtobuf(t, b[:i])
			changed := slices.Clone(b)
			for value := range 256 {
				changed[i] = byte(value)
				decodesAsProtobuf(t, changed)
			}
		}
	}
}

func TestUnusualZnodeWritesAreLeftToTheLibrary(t *testing.T) {
	for _, c := range znodeWrites() {
		b := marshalCommand(t, &pb.Command{Body: c.Body})
		if decodesAsProtobuf(t, slices.Concat(b, b)) {
			t.Errorf("a repeated body is accepted: %v", c)
		}
	}
	for name, b := range map[string][]byte{
		"two origins":          slices.Repeat(wrap(fieldOrigin, nil), 2),
		"two ACL versions":     slices.Repeat(wrap(fieldJudged, nil), 2),
		"a nested transaction": wrap(fieldMulti, wrap(1, wrap(fieldMulti, nil))),
	} {
		if decodesAsProtobuf(t, b) {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestZnodeKeepsOnlyAnEntryThatItFills(t *testing.T) {
	data := bytes.Repeat([]byte("x"), 10_000)
	write := &pb.Command{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/a", Data: data}}}
	for commands, wantShared := range map[int]bool{1: true, 2: false} {
		b := encode(t, slices.Repeat([]*pb.Command{write}, commands)...)
		var entry pb.Entry
		err := unmarshalEntry(b, &entry)
		if err != nil {
			t.Fatal(err)
		}
		clear(b)
		isShared := !bytes.Equal(entry.Commands[commands-1].GetSetZnode().Data, data)
		if isShared != wantShared {
			t.Errorf("%d commands: the data shares the entry's memory: %t", commands, isShared)
		}
	}
}
