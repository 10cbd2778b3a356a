package state

import (
	"math"
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Eligible leader replicas (KIP-966): a replica that leaves the ISR stays electable while the ISR
// is below min.insync.replicas. Nothing is committed meanwhile, so it has every committed record.
// It is elected if no ISR member is live.
//
// Safety does not depend on the minimum known here, since the leader uses its own and may change it
// at any time. The leader treats eligible replicas like ISR members: it commits, exposes and
// deletes nothing that one of them lacks, until it has cleared the set with AlterPartition.alone.

// changeISR sets the ISR. Removed replicas become eligible if it is below the minimum.
func (s *topicsOwner) changeISR(topic string, p *Partition, isr []id.BrokerID) {
	left := without(p.ISR, isr)
	p.ISR = isr
	if !s.needsEligible(topic, p) {
		p.clearEligible()
		return
	}
	p.Eligible = append(without(p.Eligible, isr), left...)
	p.LastKnown = without(p.LastKnown, isr)
}

// needsEligible reports whether a partition tracks the replicas that leave its ISR.
func (s *topicsOwner) needsEligible(topic string, p *Partition) bool {
	return s.meta.Level >= EligibleLevel && len(p.ISR) < s.read.minISR(topic, p)
}

// clearEligible records that from now on only the ISR is known to have all committed records.
func (p *Partition) clearEligible() { p.Eligible, p.LastKnown = nil, nil }

// MinISR returns a partition's effective min.insync.replicas, as far as the metadata knows its
// leader's configuration.
func (v *View) MinISR(topic string, p *Partition) int {
	if n := v.TopicSources(topic, p.Leader, nil).Int(setting.MinInSyncReplicas); n > 0 {
		return p.MinISR(int(n))
	}
	return v.minISR(topic, p)
}

// minISR is the minimum that Apply uses. Its results are fixed, so it ignores values above 32767.
func (t *tables) minISR(topic string, p *Partition) int {
	settings := t.topicSettings(topic, p.Leader)
	if text, ok := settings.Get(setting.MinInSyncReplicas.Name); ok {
		if n, err := strconv.Atoi(text); err == nil && n >= 1 && n <= math.MaxInt16 {
			return p.MinISR(n)
		}
	}
	if b, ok := t.brokers.get(keyU32(uint32(p.Leader))); ok {
		return p.MinISR(int(b.MinISR))
	}
	return p.MinISR(0)
}

// promote makes an eligible replica the only ISR member. The former members become eligible, since
// they too have every committed record.
func (p *Partition) promote(b id.BrokerID) {
	if slices.Contains(p.Eligible, b) {
		isr := []id.BrokerID{b}
		p.ISR, p.Eligible = isr, without(append(slices.Clone(p.ISR), p.Eligible...), isr)
	}
}

// forgetReplica removes a broker from the ISRs and eligible sets, because it lost acknowledged
// writes or has a new data directory (replaced).
//
// If it was the last ISR member, an eligible replica takes its place. Failing that it stays, unless
// replaced, which leaves the partition leaderless until an operator intervenes. After lost writes
// the next leader may have a shorter log than other replicas, so it compares logs first.
func (s *topicsOwner) forgetReplica(b id.BrokerID, zx id.ZXID, replaced bool) {
	//plant:empty-disk return
	s.forgetDeletedReplicas(b, replaced)
	gone := []id.BrokerID{b}
	s.eachPartition(func(t *Topic, n int32, old *Partition) {
		p := *old
		p.Eligible = without(p.Eligible, gone)
		inSync := slices.Contains(old.ISR, b)
		leaves := inSync && (replaced || len(p.Eligible) > 0)
		mustCompareLogs := inSync && len(p.Replicas) > 1 && !p.Unclean // an unclean leader compares them anyway
		switch {
		case leaves:
			p.ISR = without(p.ISR, gone)
			if len(p.ISR) == 0 && len(p.Eligible) > 0 {
				p.promote(p.Eligible[0])
				p.Unsure = p.Unsure || !replaced
			}
		case mustCompareLogs && s.meta.Level >= UnsureLevel:
			p.Unsure = true
			s.putPartition(t, n, &p, zx)
			return
		case inSync, !slices.Contains(old.Eligible, b):
			// b stays in the ISR with nothing to record, or was neither in sync nor eligible.
			return
		}
		if s.needsEligible(t.Name, &p) {
			p.LastKnown = append(without(p.LastKnown, gone), b)
		}
		if p.Leader == b {
			const orEligible, resigned = true, true
			s.setLeader(&p, s.nextLeader(&p, b, orEligible), resigned)
		}
		s.putPartition(t, n, &p, zx)
	})
}
