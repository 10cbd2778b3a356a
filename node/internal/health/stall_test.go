package health

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

func TestStallsAreAttributedToLogDirs(t *testing.T) {
	stalls := []vfs.Stall{{Path: "/d10/x", For: 9}, {Path: "/d1/raft/x", For: 8}, {Path: "/d1/y", For: 7}, {Path: "data", For: 6}}
	got := stallsByDir([]string{"/d1/", "/d2", "./data"}, stalls)
	if want := map[string]vfs.Stall{"/d1/": stalls[1], "./data": stalls[3]}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestNodeWithdrawsOnlyIfAQuorumRemains(t *testing.T) {
	for _, c := range []struct {
		voters, healthy string // node a is stalled
		want            bool
	}{{"a", "abcde", false}, {"ab", "ab", false}, {"abc", "bc", true}, {"abc", "abde", false}, {"b", "b", true}, {"abcde", "bcd", true}, {"abcde", "bc", false}} {
		var members []raftmeta.Member
		for _, name := range "abcde" {
			members = append(members, raftmeta.Member{Server: raftmeta.Server{ID: id.DirectoryID(name)}, Voter: strings.ContainsRune(c.voters, name)})
		}
		healthy := func(_ context.Context, d id.DirectoryID) bool { return strings.Contains(c.healthy, string(d)) }
		if got := quorumWithout(t.Context(), "a", members, healthy); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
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
