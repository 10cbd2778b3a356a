package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// brokersTables are written only by brokersOwner.
type brokersTables struct {
	brokers table[*Broker]         // by keyU32(id); never deleted, since partitions may list the broker
	dirs    table[*dirAssignments] // by dirAssignmentsKey: replicas outside their broker's first log directory
}

// brokersOwner owns broker registrations and the log directories of replicas. A broker is Live
// exactly while its epoch has a command sequence.
type brokersOwner struct {
	*applying
	*brokersTables

	envelope interface {
		beginSequence(epoch id.BrokerEpoch, b id.BrokerID)
		endSequence(epoch id.BrokerEpoch)
		hasSequence(epoch id.BrokerEpoch) bool
	}
	topicsOwner interface {
		electReturned(b id.BrokerID, zx id.ZXID, alone bool)
		failOverBroker(gone id.BrokerID, zx id.ZXID, cause failoverCause)
		forgetReplica(b id.BrokerID, zx id.ZXID, replaced bool)
		partitionByID(topic []byte, n int32) (*Topic, *Partition, *statepb.Result)
	}
	znodesOwner interface {
		bumpParent(path string, by int32, zx id.ZXID)
	}
	clusterOwner interface {
		markSecured()
	}
}
