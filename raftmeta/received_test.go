package raftmeta

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestReceivedEntries(t *testing.T) {
	entry := func(index, term uint64) *raft.Log { return &raft.Log{Index: index, Term: term} }
	var r received
	for _, step := range []struct {
		name    string
		entries []*raft.Log
		applied id.Index
		now     time.Duration
		want    string
	}{
		{"first", []*raft.Log{entry(1, 1), entry(2, 1)}, 0, 1, "1@1 2@1 "},
		{"a retry keeps the arrival", []*raft.Log{entry(2, 1), entry(3, 1)}, 0, 2, "1@1 2@1 3@2 "},
		{"applied entries go", []*raft.Log{entry(4, 1)}, 1, 3, "2@1 3@2 4@3 "},
		{"a new leader overwrites", []*raft.Log{{Index: 3, Term: 2, Type: raft.LogNoop}, entry(4, 2)}, 1, 4, "2@1 4@4 "},
		{"a deposed leader is ignored", []*raft.Log{entry(5, 1)}, 1, 5, "2@1 4@4 "},
		{"expired entries do not return", []*raft.Log{entry(4, 2)}, 1, maxReadHold + 4, ""},
	} {
		r.add(step.entries, step.applied, step.now)
		got := ""
		for _, e := range r.load() {
			got += fmt.Sprintf("%d@%d ", e.index, e.arrived)
		}
		if got != step.want {
			t.Errorf("%s: %q, want %q", step.name, got, step.want)
		}
	}
}

func TestReadsDoNotAwaitOffsetCommits(t *testing.T) {
	commit := &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{Group: "g"}}}
	entry := mustMarshal(&statepb.Entry{WallMs: 1, Commands: []*statepb.Command{commit, createZnode("/a", false), commit}})
	if got := decodeAwaited(entry); len(got) != 1 || got[0].GetCreateZnode().GetPath() != "/a" {
		t.Errorf("awaited commands: %v", got)
	}
}

func TestReadsAwaitOnlyTheCommitsThatWriteZnodes(t *testing.T) {
	for origin, want := range map[statepb.OffsetOrigin]int{statepb.OffsetOrigin_ORIGIN_ZNODE: 1, statepb.OffsetOrigin_ORIGIN_KAFKA: 0} {
		offsets := &statepb.CommitOffsets{Group: "g", Generation: 1, From: origin}
		commit := &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: offsets}}
		got := decodeAwaited(mustMarshal(&statepb.Entry{Commands: []*statepb.Command{commit}}))
		if len(got) != want {
			t.Errorf("%v: awaited commands: %v", origin, got)
		}
	}
}

func TestMalformedEntryDelaysNoRead(t *testing.T) {
	for _, entry := range [][]byte{appendUint(nil, fieldCommands, 0), tickChunk[:len(tickChunk)-1]} {
		if got := decodeAwaited(entry); len(got) > 0 {
			t.Errorf("%v has the commands %v", entry, got)
		}
	}
}

func TestReadWaitsForAReceivedEntryThatAffectsIt(t *testing.T) {
	for name, test := range map[string]struct {
		affects   bool
		age, want time.Duration
	}{
		"affected":   {true, time.Millisecond, maxReadHold - time.Millisecond},
		"unaffected": {false, 0, 0},
		"expired":    {true, maxReadHold, 0},
	} {
		withHosts(t, "a", func(c *virtualCluster) {
			n := c.create("a")
			n.Reads.noteReceived([]*raft.Log{{Index: 1, Term: 1, Data: tickChunk}})
			time.Sleep(test.age)
			start := time.Now()
			affects := func(*state.View, *statepb.Command) bool { return test.affects }
			n.Reads.AwaitReceived(c.t.Context(), c.clock.Boot(), affects)
			if waited := time.Since(start); waited != test.want {
				c.t.Errorf("%s: waited %v, want %v", name, waited, test.want)
			}
		})
	}
}
