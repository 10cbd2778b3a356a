package main

import (
	"context"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
)

// clients is the number of clients of each operation. They share no partition, group or lock.
const clients = 12

// comparison is a peer and the operations that it serves.
type comparison struct {
	peer       string
	operations []operation
}

type operation struct {
	name        string
	open        func(context.Context, *launch.Cluster) (load, error)
	localOnPeer bool // the peer responds without contacting another node
}

// load is the connected clients of an operation.
type load struct {
	do    func(ctx context.Context, client int) error // different clients may call it concurrently
	close func()
}

var comparisons = []comparison{
	{kafka, []operation{
		{name: "Produce, `acks=all`", open: kafkaLoad(produce)},
		{name: "Offset commit", open: kafkaLoad(commitOffset)},
		{name: "Offset fetch", open: kafkaLoad(fetchOffset), localOnPeer: true},
		{name: "Transaction", open: kafkaLoad(transact, transactionalID)},
	}},
	{zookeeper, []operation{
		{name: "Znode commit", open: openZnodeCommits},
		{name: "Lock and unlock", open: openLocks},
	}},
}
