package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// These queries recognize the rows that an Importer has taken over from a Kafka cluster and its ZooKeeper.

// KeptLeadersLevel is the feature level from which an imported partition keeps its leader.
const KeptLeadersLevel = release06Level

// AwaitsFirstStart reports whether the broker was imported with its logs and has never registered. An import
// gives it epoch 1, the index of the imported state, and no nonce.
func (b *Broker) AwaitsFirstStart() bool {
	return b.Epoch == 1 && b.Nonce == "" && b.Liveness == Fenced && b.Directory != ""
}

// AwaitsFirstLeader reports whether a partition is reserved for the broker that led it in Kafka, so
// that the metadata which clients have cached stays valid. The controller limits that wait.
func (v *View) AwaitsFirstLeader(p *Partition) bool { return v.awaitsFirstLeader(p, v.Level()) }

func (t *tables) awaitsFirstLeader(p *Partition, level uint32) bool {
	if level < KeptLeadersLevel || p.Leader != id.NoBroker || len(p.ISR) == 0 {
		return false
	}
	b, ok := t.brokers.get(keyU32(uint32(p.ISR[0])))
	return ok && b.AwaitsFirstStart()
}

// FirstZXID is the zxid of the cluster's bootstrap. A znode with a lower one was imported.
func (v *View) FirstZXID() id.ZXID {
	if z, ok := v.Znode("/cluster/id"); ok {
		return z.Stat.Czxid
	}
	return 0
}
