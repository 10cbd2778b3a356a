package zkcompat_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// The Raft leader's mntr reports its followers and pending syncs. Sending on s.hold blocks the next
// proposal, which keeps a sync pending.
func TestMntrOfTheLeader(t *testing.T) {
	s := &burstServer{fakeNode: newFakeLog(t, 3).node(t, 0), hold: make(chan chan struct{}, 1)}
	s.Intercept(s.holdAndCount)
	var err error
	if s.b, err = zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: s, Views: s}); err != nil {
		t.Fatal(err)
	}
	_, addr := serve(t, s.b, func(c *zkcompat.Config) { c.Self = func() id.BrokerID { return 1 } })
	expect := func(line string) {
		t.Helper()
		testtool.Eventually(t, 20*time.Second, func() error {
			if got := sendWord(t, addr, "mntr"); !strings.Contains(got, line+"\n") {
				return fmt.Errorf("no %q in\n%s", line, got)
			}
			return nil
		})
	}
	for _, line := range []string{"zk_followers\t2", "zk_learners\t2", "zk_synced_followers\t2", "zk_pending_syncs\t0"} {
		expect(line)
	}
	c, release := session(t, addr), make(chan struct{})
	defer close(release)
	s.hold <- release
	c.send(jute.OpSync, &jute.Path{Path: "/"})
	expect("zk_pending_syncs\t1")
}
