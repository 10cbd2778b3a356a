package pages

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// outOfSync is the set of brokers whose replicas are missing from the ISRs of some partitions.
type outOfSync map[id.BrokerID]bool

func (o outOfSync) add(p *state.Partition) {
	for _, b := range p.Replicas {
		if !slices.Contains(p.ISR, b) {
			o[b] = true
		}
	}
}

// explain says for each broker why it is out of sync, and whether waiting helps.
func (o outOfSync) explain(v *state.View, reports []Report) string {
	var sentences []string
	for _, b := range slices.Sorted(maps.Keys(o)) {
		sentences = append(sentences, fmt.Sprintf("Broker %d %s.", b, whyOutOfSync(v, b, reports)))
	}
	return strings.Join(sentences, " ")
}

func whyOutOfSync(v *state.View, b id.BrokerID, reports []Report) string {
	i := slices.IndexFunc(reports, func(r Report) bool { return r.Broker == b })
	if i < 0 || reports[i].Silent {
		return "is down or unreachable: start or replace it"
	}
	hasStorageFault := slices.ContainsFunc(reports[i].Reasons, func(r console.Reason) bool {
		return r.Name == display.ReasonDisk || r.Name == display.ReasonLogs || r.Name == display.ReasonReplicaFailed
	})
	switch {
	case hasStorageFault:
		return "is running, but cannot catch up until its storage problem is fixed"
	case !reports[i].Serves:
		return "is running, but not ready"
	case v.Demoted(b):
		return "is demoted for a slow disk, and rejoins when it is needed or the disk recovers"
	}
	return "is catching up"
}
