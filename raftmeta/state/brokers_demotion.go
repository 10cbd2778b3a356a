package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// SlowBrokerDemotion is the broker key that lets a broker with a slow disk demote itself.
const SlowBrokerDemotion = setting.SlowBrokerDemotionEnableKey

// Demoted reports whether a live broker is to stay out of leadership and the ISRs wherever the other
// replicas suffice. It holds for at most one broker, and ends with that broker's epoch.
func (v *View) Demoted(b id.BrokerID) bool {
	row, ok := v.Broker(b)
	return ok && row.Demoted && row.Liveness == Live
}

// setBrokerDemoted only sets the flag. Partition leaders change the ISRs, because they alone know
// which followers can take the broker's place.
func (s *brokersOwner) setBrokerDemoted(c *statepb.SetBrokerDemoted) *statepb.Result {
	if s.meta.Level < DemotionLevel {
		return s.refuse(statepb.Code_LEVEL, "needs feature level %d, the cluster is at %d", DemotionLevel, s.meta.Level)
	}
	old, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok || uint64(old.Epoch) != c.Epoch || old.Liveness != Live {
		return s.refuse(statepb.Code_FENCED, "broker %d is not live at epoch %d", c.Broker, c.Epoch)
	}
	if old.Demoted == c.Demoted {
		return &statepb.Result{}
	}
	_, all := s.brokers.collect("")
	for _, other := range all {
		if c.Demoted && other.Demoted && other.Liveness == Live {
			return s.refuse(statepb.Code_INVALID, "broker %d is already demoted", other.ID)
		}
	}
	b := *old
	b.Demoted = c.Demoted
	s.brokers.put(keyU32(uint32(b.ID)), &b)
	s.changed(Change{Kind: BrokerDemotionChanged, Broker: b.ID})
	return &statepb.Result{}
}

// MovesTo reports whether a reassignment is in progress and has b among its target replicas.
func (p *Partition) MovesTo(b id.BrokerID) bool {
	return p.Reassigned() && slices.Contains(p.Target(), b)
}
