package storage

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

func TestPeersNewStartOrTermIsDurable(t *testing.T) {
	for _, next := range []recovery.Progress{
		{Starts: 2, Run: 1, Term: 1},
		{Starts: 1, Run: 2, Term: 1},
		{Starts: 1, Run: 1, Term: 2},
	} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, s.Peers.Record("b", recovery.Progress{Starts: 1, Run: 1, Term: 1}))
		rafttest.Must(t, s.Peers.Record("b", next))
		if got := d.powerCut().Peers.Progress("b"); got != next {
			t.Errorf("got %+v, want %+v", got, next)
		}
	}
}

func TestFailedPeerRecordIsWrittenAgain(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	progress := recovery.Progress{Starts: 1, Run: 1, Term: 1}
	d.failing(vfs.OpSync, peersFile, func() error { return s.Peers.Record("b", progress) })
	rafttest.Must(t, s.Peers.Record("b", progress))
	if got := d.powerCut().Peers.Progress("b"); got != progress {
		t.Errorf("got %+v, want %+v", got, progress)
	}
}

func TestCorruptPeerRecordsAreNoLoss(t *testing.T) {
	d := newDisk(t)
	rafttest.Must(t, d.open().Close())
	rafttest.Must(t, vfs.WriteFileAtomic(d.mem, "/raft/"+peersFile, []byte("corrupt")))
	s := d.open()
	wantEnd(t, s, 0)
	progress := recovery.Progress{Starts: 1}
	rafttest.Must(t, s.Peers.Record("b", progress))
	if got := d.powerCut().Peers.Progress("b"); got != progress {
		t.Errorf("got %+v, want %+v", got, progress)
	}
}

func TestPeersIndexSurvivesAKillAndNeverFalls(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	for _, index := range []uint64{5, 9, 7} {
		rafttest.Must(t, s.Peers.Record("b", recovery.Progress{Starts: 1, Index: index}))
	}
	if got := d.restart(s).Peers.Progress("b"); got.Index != 9 {
		t.Errorf("got %+v, want index 9", got)
	}
}
