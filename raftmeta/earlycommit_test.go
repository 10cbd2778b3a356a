package raftmeta

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const anOffset = "/consumers/g/offsets/t/0"

func entryOf(commands ...*statepb.Command) []byte {
	return mustMarshal(&statepb.Entry{Commands: commands})
}

func TestOnlyTheLeadersNextCommandCommitsEarly(t *testing.T) {
	bootstrap := bootstrapCommand("AAAAAAAAAAAAAAAAAAAAAA")
	bootstrap.Version = state.CommandVersion
	applied := state.New().Apply(7, 2, entryOf(bootstrap)).View
	write := entryOf(createZnode(anOffset, false))
	next := &raft.Log{Index: 8, Term: 2, Data: write}
	if !mayCommitEarly(applied, 2, recovery.EntryID{Index: 7, Term: 2}, []*raft.Log{next}) {
		t.Error("the next command may not commit early")
	}
	for name, tc := range map[string]struct {
		leaderTerm uint64
		prev       recovery.EntryID
		entries    []*raft.Log
	}{
		"on a follower":            {0, recovery.EntryID{Index: 7, Term: 2}, []*raft.Log{next}},
		"with another entry":       {2, recovery.EntryID{Index: 7, Term: 2}, []*raft.Log{next, {Index: 9, Term: 2, Type: raft.LogConfiguration}}},
		"a configuration":          {2, recovery.EntryID{Index: 7, Term: 2}, []*raft.Log{{Index: 8, Term: 2, Type: raft.LogConfiguration}}},
		"after an unapplied entry": {2, recovery.EntryID{Index: 8, Term: 2}, []*raft.Log{{Index: 9, Term: 2, Data: write}}},
		"the first of its term":    {3, recovery.EntryID{Index: 7, Term: 2}, []*raft.Log{{Index: 8, Term: 3, Data: write}}},
		"beside other metadata":    {2, recovery.EntryID{Index: 7, Term: 2}, []*raft.Log{{Index: 8, Term: 2, Data: entryOf(createZnode(anOffset, false), bootstrap)}}},
	} {
		if mayCommitEarly(applied, tc.leaderTerm, tc.prev, tc.entries) {
			t.Errorf("%s: it may commit early", name)
		}
	}
}

func TestOnlyOffsetsAndTransactionsCommitEarly(t *testing.T) {
	for path, want := range map[string]bool{
		"/app/lock":               false,
		anOffset:                  true,
		"/consumers/g/offsets/t":  false,
		"/consumers/g/ids/m":      false,
		"/consumers/g/owners/t/0": false,
		"/kafka-acl/Topic/t":      false,
	} {
		create := createZnode(path, false)
		first := createZnode(anOffset, false)
		for _, c := range []*statepb.Command{
			create,
			{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: path}}},
			{Body: &statepb.Command_Multi{Multi: &statepb.Multi{Parts: []*statepb.Command{first, create}}}},
			{Body: &statepb.Command_Multi{Multi: &statepb.Multi{Pipeline: []*statepb.PipelineStep{{Command: first}, {Command: create}}}}},
		} {
			if isEligible(c) != want {
				t.Errorf("%v: got %t", c, !want)
			}
		}
	}
	for c, want := range map[*statepb.Command]bool{
		{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{}}}:          true,
		{Body: &statepb.Command_AddToTransaction{AddToTransaction: &statepb.AddToTransaction{}}}: true,
		{Body: &statepb.Command_StageOffsets{StageOffsets: &statepb.StageOffsets{}}}:             true,
		{Body: &statepb.Command_EndTransaction{EndTransaction: &statepb.EndTransaction{}}}:       true,
		{Body: &statepb.Command_MarkersWritten{MarkersWritten: &statepb.MarkersWritten{}}}:       true,
		{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{}}}:                false,
		{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{}}}:             false,
		{Body: &statepb.Command_CreateSession{CreateSession: &statepb.CreateSession{}}}:          false,
		{Body: &statepb.Command_ClaimOwner{ClaimOwner: &statepb.ClaimOwner{}}}:                   false,
		{Body: &statepb.Command_BackupBarrier{BackupBarrier: &statepb.BackupBarrier{}}}:          false,
	} {
		if allEligible(decodeAwaited(entryOf(c))) != want {
			t.Errorf("%v: got %t", c, !want)
		}
	}
}

func TestEarlyAudienceIsWhoWouldBeNotified(t *testing.T) {
	now := time.Now()
	fromF := []chunk{{origin: "F"}}
	running := burst{origin: "F", entries: burstMinEntries, ended: now}
	for name, tc := range map[string]struct {
		combiner *combiner
		chunks   []chunk
		want     string
	}{
		"a write":              {&combiner{}, fromF, "FG"},
		"Kafka offset commits": {&combiner{}, []chunk{{localOnly: true}}, ""},
		"after a slow entry":   {&combiner{wasSlow: true}, fromF, ""},
		"in a burst":           {&combiner{burst: running}, fromF, "F"},
		"too short a run":      {&combiner{burst: burst{origin: "F", entries: burstMinEntries - 1, ended: now}}, fromF, "FG"},
		"after a pause":        {&combiner{burst: burst{origin: "F", entries: burstMinEntries, ended: now.Add(-2 * maxLinger)}}, fromF, "FG"},
		"a second origin":      {&combiner{burst: running}, []chunk{{origin: "F"}, {origin: "G"}}, "FG"},
	} {
		got := ""
		waiting := tc.combiner.earlyAudience(tc.chunks, now)
		if waiting != nil && waiting.includes("F") {
			got += "F"
		}
		if waiting != nil && waiting.includes("G") {
			got += "G"
		}
		if got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

// A node that is elected again still has the view of its earlier term, which names it as the coordinator.
func TestReelectedLeaderServesNoReadBeforeItsFirstCommand(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		c.transfer("a", "b")
		c.transfer("b", "a")
		err := c.node("a").ProveCurrent(c.t.Context(), nil)
		if !errors.Is(err, ErrNotLeader) {
			c.t.Errorf("got %v", err)
		}
		c.commit(createZnode("/first", false))
		rafttest.Must(c.t, c.node("a").ProveCurrent(c.t.Context(), nil))
	})
}

// Such an entry may have been overwritten.
func TestReadIgnoresAnEarlyCommitOfAnEarlierTerm(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		for _, path := range []string{"/consumers/g", "/consumers/g/offsets", "/consumers/g/offsets/t", anOffset} {
			c.commit(createZnode(path, false))
		}
		if c.node("a").inst.Load().transport.EarlyCommitted().Index == 0 {
			c.t.Fatal("nothing was committed early")
		}
		c.transfer("a", "b")
		c.transfer("b", "a")
		_, early, err := c.node("a").proveSinceEarlyCommit(c.t.Context())
		if early != 0 || err != nil {
			c.t.Errorf("waited for entry %d: %v", early, err)
		}
	})
}

func TestUnstartedNodeServesNoRead(t *testing.T) {
	err := unstarted(t).ProveCurrent(t.Context(), nil)
	if !errors.Is(err, ErrNotLeader) {
		t.Errorf("got %v", err)
	}
}

func TestReadNeedsTheEntryOfItsOwnTerm(t *testing.T) {
	n := unstarted(t)
	openStores(t, n)
	rafttest.Must(t, n.stores.Log.StoreLogs([]*raft.Log{
		{Index: 1, Term: 1, Data: tickChunk},
		{Index: 2, Term: 1, Data: []byte{0xff}},
		{Index: 3, Term: 2, Data: tickChunk},
	}))
	for index := id.Index(1); index <= 4; index++ {
		commands, err := n.commandsAt(index, 1)
		if (err == nil) != (index == 1) || (len(commands) == 1) != (index == 1) {
			t.Errorf("entry %d: %v, %v", index, commands, err)
		}
	}
}
