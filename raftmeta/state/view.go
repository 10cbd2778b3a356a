package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// View is an immutable snapshot of the state after one Raft entry. It is safe for concurrent use
// and may be kept indefinitely. Callers must not modify its rows.
type View struct {
	index id.Index
	term  id.Term
	meta  meta

	tables
}

// Source supplies the newest View that a node has applied. Any goroutine may call it.
type Source interface{ View() *View }

// Index returns the index of the last applied entry.
func (v *View) Index() id.Index { return v.index }

// Term is the term of the entry at Index.
func (v *View) Term() id.Term { return v.term }

// ZXID is the last change that ZooKeeper clients can see.
func (v *View) ZXID() id.ZXID { return v.meta.ZXID }

// ClockMs is cluster time in milliseconds: it only advances as leaders' monotonic clocks do.
func (v *View) ClockMs() int64 { return v.meta.ClockMs }

// WallMs is the Raft leader's wall clock at the last entry, in milliseconds since 1970.
func (v *View) WallMs() int64 { return v.meta.WallMs }

// Level is the feature level of the state.
func (v *View) Level() uint32 { return v.meta.Level }

// ClusterID is "" until the bootstrap.
func (v *View) ClusterID() string { return v.meta.ClusterID }

// Controller returns the Raft leader's broker ID and the controller epoch.
func (v *View) Controller() (id.BrokerID, int32) { return v.meta.Controller, v.meta.ControllerEpoch }

// ControllerTerm is the Raft term in which Controller took over.
func (v *View) ControllerTerm() id.Term { return v.meta.ControllerTerm }

// NextProducerID is the first producer id not yet given out.
func (v *View) NextProducerID() int64 { return v.meta.NextProducer }
