package health

import (
	"context"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

func TestStallsAreAttributedToLogDirs(t *testing.T) {
	stalls := []vfs.DiskStall{{Path: "/d10/x", For: 9}, {Path: "/d1/raft/x", For: 8}, {Path: "/d1/y", For: 7}, {Path: "data", For: 6}}
	got := stallsByDir([]string{"/d1/", "/d2", "./data"}, stalls)
	if want := map[string]vfs.DiskStall{"/d1/": stalls[1], "./data": stalls[3]}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSurveyDoesNotWaitForASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var nodes []raftmeta.Member
		for _, name := range []id.DirectoryID{"working", "stalled", "late"} {
			nodes = append(nodes, raftmeta.Member{ID: name})
		}
		var lateCalls atomic.Int32
		s := &diskSurvey{ask: func(_ context.Context, d id.DirectoryID) stepaside.Condition {
			if d == "late" {
				lateCalls.Add(1)
				time.Sleep(time.Second)
			}
			if d == "stalled" {
				return stepaside.Impaired
			}
			return stepaside.Working
		}}
		expect := func(when string, want stepaside.Tally) {
			t.Helper()
			synctest.Wait()
			if got := s.tally(nodes, func(raftmeta.Member) bool { return true }); got != want {
				t.Errorf("%s: %+v, want %+v", when, got, want)
			}
		}
		for range 2 {
			s.refresh(t.Context(), nodes)
			expect("one response is outstanding", stepaside.Tally{Working: 1, Impaired: 1, Unknown: 1})
		}
		s.forget()
		s.calls.Wait()
		expect("it arrives after the fault has ended", stepaside.Tally{Unknown: 3})
		if n := lateCalls.Load(); n != 1 {
			t.Errorf("%d concurrent calls to one node", n)
		}
	})
}

func TestDiskQueryReturnsTheLastResultWhileBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q diskQuery[int]
		results := make(chan int, 1)
		query := func() int { return <-results }
		results <- 1
		began := time.Now()
		for range 4 {
			if got := q.get(query); got != 1 {
				t.Errorf("got %d", got)
			}
		}
		if waited := time.Since(began); waited != diskQueryWait {
			t.Errorf("waited for %v", waited)
		}
		results <- 2
		synctest.Wait()
		results <- 3
		if got := q.get(query); got != 3 {
			t.Errorf("got %d after the disk responded", got)
		}
	})
}
