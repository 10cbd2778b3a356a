package storage

import (
	"errors"
	"sync"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// The first two writes fail. Raft continues only with a durable term.
func TestTermWaitsForSpaceAndAnyOtherFailureStopsTheNode(t *testing.T) {
	for _, c := range []struct {
		fault     error
		stopping  bool
		wantSaved bool
	}{
		{syscall.ENOSPC, false, true},
		{syscall.EDQUOT, false, true},
		{syscall.ENOSPC, true, false},
		{syscall.EIO, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk(t)
			s := d.open()
			stopped := make(chan struct{})
			s.opts.Stopped = stopped
			if c.stopping {
				close(stopped)
			}
			failures, wasFull, returned := 0, false, false
			d.fail = func(op vfs.Op) error {
				if op.Kind != vfs.OpWriteAt || failures == 2 {
					return nil
				}
				failures++
				wasFull = s.Full()
				return c.fault
			}
			var err error
			var raftMain sync.WaitGroup
			raftMain.Go(func() {
				err = s.Stable().SetUint64([]byte(keyTerm), 7)
				returned = true
			})
			raftMain.Wait()
			rafttest.Must(t, err)
			if returned != c.wantSaved || errors.Is(d.fatal, c.fault) == c.wantSaved {
				t.Errorf("%+v: the call returned: %t; fatal error: %v", c, returned, d.fatal)
			}
			if c.wantSaved && (!wasFull || s.Full()) {
				t.Errorf("%+v: full during the wait: %t, and after it: %t", c, wasFull, s.Full())
			}
			if term := d.powerCut().State.Load().Term; (term == 7) != c.wantSaved {
				t.Errorf("%+v: the stored term is %d", c, term)
			}
		})
	}
}

func TestAppendEndsAFullDisk(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	d.failing(vfs.OpWriteAt, ".wal", func() error { return s.Log.StoreLogs(cmds(1, 1)) })
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 1)))
	if s.Full() {
		t.Error("the disk still counts as full")
	}
}
