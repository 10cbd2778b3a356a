package console

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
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
	hasStorageFault := slices.ContainsFunc(reports[i].Reasons, func(r admin.Reason) bool {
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
	return catchingUp
}

// catchingUp is said of a broker without a known fault.
const catchingUp = "is catching up"

// soleMembers holds the leaders that are alone in an ISR, each with the followers of one such partition.
type soleMembers map[id.BrokerID][]id.BrokerID

func (s soleMembers) add(p *state.Partition) {
	if len(p.ISR) == 1 {
		s[p.Leader] = slices.DeleteFunc(slices.Clone(p.Replicas), func(b id.BrokerID) bool { return b == p.Leader })
	}
}

// advise names the leaders whose followers all lag without a known fault. They may never catch up,
// because the leader's link can pass heartbeats and drop records.
func (s soleMembers) advise(v *state.View, reports []Report) (advice string) {
	hasFault := func(b id.BrokerID) bool { return whyOutOfSync(v, b, reports) != catchingUp }
	for _, leader := range slices.Sorted(maps.Keys(s)) {
		if !slices.ContainsFunc(s[leader], hasFault) {
			advice += fmt.Sprintf(" If this lasts, check the network of broker %d for packet loss or an MTU mismatch: "+
				"it leads, and none of its followers keeps up.", leader)
		}
	}
	return advice
}
