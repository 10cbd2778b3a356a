package control

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The leader, d1, has no open client ports in any case.
func TestWaitingLeaderPassesOnItsVote(t *testing.T) {
	for name, c := range map[string]struct {
		servesLevel, controllerOnly bool
		voters, nonVoters           []int32
		closed                      []id.DirectoryID
		lostEntries                 id.DirectoryID
		want                        string
	}{
		"the only voter":               {nonVoters: []int32{2}, want: "d2 / d1"},
		"one of two voters":            {voters: []int32{2}, want: "d2 / d1"},
		"one of three voters":          {voters: []int32{2, 3}, want: "d1 d2 d3 / "},
		"no other voter serves":        {voters: []int32{2, 3}, nonVoters: []int32{4}, closed: []id.DirectoryID{"d2", "d3"}, want: "d1 d2 d3 / d4"},
		"the second voter waits too":   {voters: []int32{2}, closed: []id.DirectoryID{"d2"}, want: "d1 d2 / "},
		"the non-voter waits too":      {nonVoters: []int32{2}, closed: []id.DirectoryID{"d2"}, want: "d1 / d2"},
		"the non-voter lost entries":   {nonVoters: []int32{2}, lostEntries: "d2", want: "d1 / d2"},
		"the non-voter is no broker":   {nonVoters: []int32{2}, controllerOnly: true, want: "d1 / d2"},
		"the only voter is loading":    {nonVoters: []int32{2}, servesLevel: true, want: "d1 / d2"},
		"one of two voters is loading": {voters: []int32{2}, servesLevel: true, want: "d1 d2 / "},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newFakeCluster(t)
				if !c.servesLevel {
					s.q.cfg.MinLevel = state.MinServedLevel + 1
				}
				for i, n := range append(c.voters, c.nonVoters...) {
					s.set(raftmeta.Server{ID: id.DirectoryID(fmt.Sprint("d", n)), Addr: fmt.Sprint("h:", n)}, i < len(c.voters))
					r := registration(n)
					if c.controllerOnly {
						r.ControllerOnly, r.Endpoints = true, nil
					}
					s.register(r)
				}
				for _, d := range append(c.closed, "d1") {
					s.closed[d] = true
				}
				s.lostEntries = c.lostEntries
				s.lead(func() { s.want(c.want) })
			})
		})
	}
}
