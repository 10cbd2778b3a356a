package doctor

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// clients reports clients that Apache Kafka 4 does not support.
func (a *advice) clients(all []Client) {
	old := map[string]bool{}
	for _, c := range all {
		old[c.ID+" at "+c.Host] = true
	}
	if len(old) > 0 {
		names := slices.Sorted(maps.Keys(old))
		a.add(adminapi.SeverityNote, "Clients", "%s that Apache Kafka 4 does not support: %s. "+
			"See the Clients page of the console.",
			display.Count(len(names), "client"), display.Abbreviate(names))
	}
}
