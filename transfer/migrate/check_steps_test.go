package migrate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestStoppedClusterHasNoAbsentBroker(t *testing.T) {
	in := inspectionWith(nil)
	in.plan.Peers = map[id.BrokerID]string{0: "", 1: ""}
	var findings Findings
	findings.requireBrokers(in)
	expectFindings(t, findings)
}

func TestCheckWarnsOfMetadataAboveHalfOfItsLimit(t *testing.T) {
	view, _ := finalState(t)
	size := int(view.ClientBytes())
	for limit, warning := range map[int]string{0: "", 2 * size: "", 2*size - 1: "the import takes"} {
		h := hostWith(t, "")
		h.Config.Topics.MaxMetadataBytes = limit
		var r CheckReport
		h.newChecker().measureMetadata(&r, view)
		expectFindings(t, r.Findings, warning)
	}
}

// 203.0.113.0/24 is reserved for documentation. Nothing connects to it.
func TestStepsCoverSeparateZooKeeperHostsAndTheSecret(t *testing.T) {
	const broker, other = "203.0.113.1", "203.0.113.2"
	for name, c := range map[string]struct {
		zooKeeper, secret    string
		separate, makeSecret bool
	}{
		"on the broker": {zooKeeper: broker},
		"on localhost":  {zooKeeper: "127.0.0.1"},
		"elsewhere":     {zooKeeper: other, separate: true, makeSecret: true},
		"with a secret": {zooKeeper: other, secret: "s", separate: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := &Host{Site: &Site{}, File: "server.properties"}
			h.ZooKeeper.Addrs = []string{joinAddress(c.zooKeeper, 2181)}
			h.record.Secret = c.secret
			p := plan{Node: 1, Hosts: map[id.BrokerID]string{1: broker}, Peers: map[id.BrokerID]string{1: ""}}
			steps := fmt.Sprint(h.newChecker().remainingSteps(t.Context(), p, true))
			expectEqual(t, strings.Contains(steps, "zoo.cfg"), c.separate)
			expectEqual(t, strings.Contains(steps, "openssl"), c.makeSecret)
		})
	}
	withoutBrokers := &Host{Site: &Site{ZooKeeperOnly: true}}
	expectEqual(t, withoutBrokers.newChecker().remainingSteps(t.Context(), plan{}, true), nil)
}
