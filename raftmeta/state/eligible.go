package state

import (
	"math"
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// A replica that leaves the ISR is eligible to lead while fewer than min.insync.replicas are left in it (KIP-966). Nothing is committed meanwhile, so it
// has every committed record. When nobody of the ISR lives, an eligible replica leads.
//
// That does not rest on the minimum that is known here. The leader goes by its own, and may change it at any time. So it counts eligible replicas like the
// ISR: it commits, shows and deletes nothing that one of them lacks, until it has said that it goes on alone (AlterPartition.alone). Then none is eligible any more.

// changeISR gives a partition another ISR. Who leaves it is eligible, if so few are left.
func (s *State) changeISR(topic string, p *Partition, isr []id.BrokerID) {
	left := without(p.ISR, isr)
	p.ISR = isr
	if s.meta.Level < EligibleLevel || len(isr) >= s.minISR(topic, p) {
		p.clearEligible()
		return
	}
	p.Eligible, p.LastKnown = append(without(p.Eligible, isr), left...), without(p.LastKnown, isr)
}

// goOnAlone: what happens from here on is only on the ISR.
func (p *Partition) clearEligible() { p.Eligible, p.LastKnown = nil, nil }

// MinISR is how many replicas the leader of a partition needs in the ISR to commit anything, by what is known of its configuration.
func (v *View) MinISR(topic string, p *Partition) int { return v.minISR(topic, p) }

func (t *tables) minISR(topic string, p *Partition) int {
	settings := t.topicSettings(topic, p.Leader)
	if text, ok := settings.Get("min.insync.replicas"); ok {
		if n, err := strconv.Atoi(text); err == nil && n >= 1 && n <= math.MaxInt16 {
			return p.MinISR(n)
		}
	}
	if b, ok := t.brokers.get(keyU32(uint32(p.Leader))); ok {
		return p.MinISR(int(b.MinISR))
	}
	return p.MinISR(0)
}

// promote makes an eligible replica the only one in sync. The others are eligible in its place: they have every committed record too.
func (p *Partition) promote(b id.BrokerID) {
	if slices.Contains(p.Eligible, b) {
		isr := []id.BrokerID{b}
		p.ISR, p.Eligible = isr, without(append(slices.Clone(p.ISR), p.Eligible...), isr)
	}
}

// forgetReplica takes a broker out of where it may lack committed records by now: out of the ISRs and the eligible replicas, if its disk did not keep all
// that it had acknowledged, or its data directory is another one (replaced). When it was the last of an ISR, an eligible replica takes its place there. With
// none it stays, unless it is replaced: then the partition has no leader until an operator decides. Whoever of the two leads next may have fewer records than another
// replica, and compares its log with theirs.
func (s *State) forgetReplica(b id.BrokerID, zx id.ZXID, replaced bool) {
	//plant:empty-disk return
	s.forgetDeletedReplicas(b, replaced)
	gone := []id.BrokerID{b}
	s.eachPartition(func(t *Topic, n int32, old *Partition) {
		p := *old
		p.Eligible = without(p.Eligible, gone)
		inSync := slices.Contains(old.ISR, b)
		switch leaves := inSync && (replaced || len(p.Eligible) > 0); {
		case leaves:
			if p.ISR = without(p.ISR, gone); len(p.ISR) == 0 && len(p.Eligible) > 0 {
				p.promote(p.Eligible[0])
				p.Unsure = p.Unsure || !replaced
			}
		case inSync && s.meta.Level >= UnsureLevel && len(p.Replicas) > 1 && !p.Unclean:
			p.Unsure = true
			s.putPartition(t, n, &p, zx)
			return
		case inSync, !slices.Contains(old.Eligible, b):
			return
		}
		if s.meta.Level >= EligibleLevel && len(p.ISR) < s.minISR(t.Name, &p) {
			p.LastKnown = append(without(p.LastKnown, gone), b)
		}
		if p.Leader == b {
			s.setLeader(&p, s.nextLeader(&p, b, true), true)
		}
		s.putPartition(t, n, &p, zx)
	})
}
