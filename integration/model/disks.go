package main

import (
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// fillDisk leaves no space for records. As in the broker, the metadata log and a leader's
// transaction markers use the reserve.
func fillDisk(n *node, _ *fault) (over func()) {
	return n.w.changeNodes(func(o *node, by int) {
		if o == n {
			o.diskFull += by
		}
	})
}

func fillOtherDisks(n *node, _ *fault) (over func()) {
	return n.w.changeNodes(func(o *node, by int) {
		if o != n {
			o.diskFull += by
		}
	})
}

// slowAllDisks models degraded shared storage.
func slowAllDisks(n *node, f *fault) (over func()) {
	return n.w.changeNodes(func(o *node, by int) { o.slow.disk += time.Duration(by) * f.late })
}

// changeNodes applies a change to every node, and returns the function that reverts it.
func (w *world) changeNodes(change func(n *node, by int)) (over func()) {
	all := func(by int) {
		for _, n := range w.cluster {
			change(n, by)
		}
	}
	all(1)
	return func() { all(-1) }
}

// leaveFullDisk transfers leadership to an in-sync replica that can write.
func (r *replica) leaveFullDisk() {
	if r.leads == nil || r.n.diskFull == 0 {
		return
	}
	if to := new(r.decide()).Successors(0); len(to) > 0 {
		e := &statepb.Election{TopicId: topicID, Partition: r.partition, PartitionEpoch: int32(r.row.Epoch), Leader: int32(to[0])}
		r.n.propose(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{e}}}}, func(*statepb.Result) {})
	}
}
