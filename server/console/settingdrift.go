package console

import (
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// SettingDifferences describes how the settings of the running nodes disagree.
type SettingDifferences struct {
	ByKey map[string]string // a description of the values
	// Unguarded has the controller-only nodes whose ZooKeeper port lacks the brokers' authorizer.
	Unguarded []id.BrokerID
}

const lacksAuthorizer = "It has no authorizer, so clients of its ZooKeeper port bypass the ACLs that the brokers enforce. " +
	"Give it the brokers' authorizer.class.name, super.users and allow.everyone.if.no.acl.found, and restart it. " +
	"On a migrated ZooKeeper host, add them to __barnabas-0/migration/overrides.properties in its data directory."

// compareSettings starts a comparison, and returns a function that waits for its findings. It runs
// in the background so that a silent node does not delay the page once more.
func compareSettings(v *visit) (await func() []adminapi.Finding) {
	result := make(chan SettingDifferences, 1)
	go func() { result <- v.node.SettingDifferences(v.Context()) }()
	return func() (found []adminapi.Finding) {
		differences := <-result
		for _, node := range differences.Unguarded {
			found = append(found, adminapi.Finding{Severity: severityError, Where: fmt.Sprint("Node ", node), What: lacksAuthorizer})
		}
		for _, key := range slices.Sorted(maps.Keys(differences.ByKey)) {
			what := key + " differs between nodes"
			if v.May(v.view, acl.OnCluster(acl.DescribeConfigs)) {
				what += ": " + differences.ByKey[key]
			}
			found = append(found, adminapi.Finding{Severity: severityWarning, Where: "Settings", What: what + ". Each node applies its own value, so make them equal."})
		}
		return found
	}
}
