package raftmeta

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A node that has received only the first entry of a cluster must not take it for its own bootstrap.
func TestNodeDoesNotCampaignInAnothersSingleNodeCluster(t *testing.T) {
	withHosts(t, "ab", func(c *virtualCluster) {
		c.voters = []Server{c.server("b")}
		c.respond(MethodRecall, []byte(`{"sound":true}`), nil)
		a := c.start("a")
		time.Sleep(settleTime)
		if term := c.raft("a").CurrentTerm(); !a.Recovery.active() || term != 1 {
			c.t.Errorf("active: %t, term %d", a.Recovery.active(), term)
		}
	})
}

// The leader is a. With c and d isolated, it cannot commit a revocation.
func TestFormerVoterCampaignsOnlyToCommitItsRevocation(t *testing.T) {
	for name, test := range map[string]struct {
		revoked                     id.DirectoryID
		committed, silent, campaign bool
	}{
		"uncommitted":           {revoked: "b", silent: true, campaign: true},
		"committed":             {revoked: "b", silent: true, committed: true},
		"it still has a leader": {revoked: "b"},
		"it still leads":        {revoked: "a"},
	} {
		withLeader(t, "abcd", func(c *virtualCluster) {
			n, r := c.node(test.revoked), c.raft(test.revoked)
			if !test.committed {
				c.isolate("c")
				c.isolate("d")
			}
			c.raft("a").DemoteVoter(raft.ServerID(test.revoked), 0, 0)
			time.Sleep(settleTime)
			if test.committed {
				c.commit(createZnode("/after", false))
				time.Sleep(settleTime)
			}
			if test.silent {
				c.isolate(test.revoked)
				time.Sleep(2 * n.cfg.HeartbeatTimeout)
			}
			term := r.CurrentTerm()
			n.campaignAsFormerVoter()
			time.Sleep(settleTime)
			if campaigned := r.CurrentTerm() > term; campaigned != test.campaign {
				c.t.Errorf("%s: campaigned: %t", name, campaigned)
			}
		})
	}
}
