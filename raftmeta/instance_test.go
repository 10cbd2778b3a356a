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

// The leader is a. With c and d isolated, it cannot commit a demotion.
func TestDemotedNodeCampaignsOnlyToCommitItsDemotion(t *testing.T) {
	for name, test := range map[string]struct {
		demoted                     id.DirectoryID
		committed, silent, campaign bool
	}{
		"uncommitted":           {demoted: "b", silent: true, campaign: true},
		"committed":             {demoted: "b", silent: true, committed: true},
		"it still has a leader": {demoted: "b"},
		"it still leads":        {demoted: "a"},
	} {
		withLeader(t, "abcd", func(c *virtualCluster) {
			n, r := c.node(test.demoted), c.raft(test.demoted)
			if !test.committed {
				c.isolate("c")
				c.isolate("d")
			}
			c.raft("a").DemoteVoter(raft.ServerID(test.demoted), 0, 0)
			time.Sleep(settleTime)
			if test.committed {
				c.commit(createZnode("/after", false))
				time.Sleep(settleTime)
			}
			if test.silent {
				c.isolate(test.demoted)
				time.Sleep(2 * n.cfg.HeartbeatTimeout)
			}
			term := r.CurrentTerm()
			n.campaignWhileDemoted()
			time.Sleep(settleTime)
			if campaigned := r.CurrentTerm() > term; campaigned != test.campaign {
				c.t.Errorf("%s: campaigned: %t", name, campaigned)
			}
		})
	}
}
