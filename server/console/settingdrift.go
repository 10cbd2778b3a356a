package console

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// compareSettings starts a comparison, and returns a function that waits for its findings. It runs
// in the background so that a silent node does not delay the page once more.
func compareSettings(v *visit) (await func() []adminapi.Finding) {
	result := make(chan map[string]string, 1)
	go func() { result <- v.node.SettingDifferences(v.Context()) }()
	return func() (found []adminapi.Finding) {
		differences := <-result
		for _, key := range slices.Sorted(maps.Keys(differences)) {
			what := key + " differs between nodes"
			if v.May(v.view, acl.OnCluster(acl.DescribeConfigs)) {
				what += ": " + differences[key]
			}
			found = append(found, adminapi.Finding{Severity: severityWarning, Where: "Settings", What: what + ". Each node applies its own value, so make them equal."})
		}
		return found
	}
}
