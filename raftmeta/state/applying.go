package state

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// maxRefusal bounds the text of a refusal. It may quote a client, and is kept with the results.
const maxRefusal = 2000

// applying is what all owners share: the entry that is being applied, its effects so far, and read
// access to the whole state.
type applying struct {
	index  id.Index
	term   id.Term
	wallMs int64 // the leader's wall clock
	meta   meta

	// read has the current rows of every owner, including the writes of this entry. Nothing may be
	// written through it.
	read *tables

	changes    []Change
	sharedZXID id.ZXID // shared by all changes of the current multi or import, or 0

	origin   *statepb.Origin // of the command that is being applied
	recorded []Recorded
}

// zxid allocates the zxid of a change that ZooKeeper clients can see. Each call advances the counter, except
// within a multi or an import. As in ZooKeeper, the upper 32 bits hold an epoch, which is at least the Raft
// term.
func (a *applying) zxid() id.ZXID {
	if a.sharedZXID != 0 {
		return a.sharedZXID
	}
	a.meta.ZXID = max(a.meta.ZXID+1, id.ZXID(a.term)<<32)
	return a.meta.ZXID
}

func (a *applying) changed(c Change) { a.changes = append(a.changes, c) }

// refuse returns a Result with an error code. It undoes nothing. Results are replicated state (sequence), so
// the text must be the same on every node.
func (a *applying) refuse(code statepb.Code, format string, args ...any) *statepb.Result {
	return &statepb.Result{Code: code, Index: uint64(a.index), Text: clip(fmt.Sprintf(format, args...), maxRefusal)}
}

func (a *applying) newStat(zx id.ZXID, owner int64) Stat {
	return Stat{Czxid: zx, Mzxid: zx, Pzxid: zx, Ctime: a.wallMs, Mtime: a.wallMs, EphemeralOwner: owner}
}

// current returns the rows as they are now. Unlike a published View, it changes with the next write.
func (a *applying) current() *View { return &View{meta: a.meta, tables: *a.read} }

func (a *applying) holders() holders {
	return holders{a.read.groups.rows, a.read.topics.rows, a.read.brokers.rows, a.read.znodes.rows, a.meta.Level}
}

// raiseZXID skips the zxids up to zx.
func (a *applying) raiseZXID(zx id.ZXID) {
	a.meta.ZXID = max(a.meta.ZXID, zx)
}
