package zkcompat

import (
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// ownStat is what a write of a topic or configuration knows of the Stat that it has made. The result of its command has none, and the tree may show a later
// write by the time it is answered. A client that is told that version would overwrite what it has never seen.
type ownStat struct {
	zxid      int64 // 0: it is no such write
	version   int32
	rewritten bool // by a later part of its transaction, which has the same zxid
}

// noVersion is that of other writes.
const noVersion = -1

// versionAfter is the least version that a write gives to a topic or configuration. Others may write between before and it, unless it names a version.
func versionAfter(before ztree.View, w *Write, plan ztree.Plan) int32 {
	switch c := plan.Command; {
	case c.GetSetConfig() == nil && c.GetCreateTopic() == nil && c.GetCreatePartitions() == nil:
		return noVersion
	case w.Op != jute.OpSetData:
		return 0
	case w.Version != -1:
		return w.Version + 1
	}
	n, _ := before.Node(w.Path, ztree.Observer{})
	return n.Stat.Version + 1
}

// owning adds what versionAfter has said. r is of the whole command.
func (res Result) owning(version int32, r *statepb.Result) Result {
	if version != noVersion {
		res.own = ownStat{zxid: r.Zxid, version: version}
	}
	return res
}

// markRewritten finds the parts of a transaction whose node a later one writes too.
func markRewritten(ws []Write, results []Result) {
	later := map[string]bool{}
	for i := len(results) - 1; i >= 0; i-- {
		if own := &results[i].own; own.zxid != 0 {
			own.rewritten, later[ws[i].Path] = later[ws[i].Path], true
		}
	}
}

// of makes the answer of what the tree shows now.
func (o ownStat) of(shown ztree.Stat) *ztree.Stat {
	if o.zxid != 0 && (o.rewritten || shown.Mzxid != o.zxid) {
		shown.Version, shown.Mzxid = o.version, o.zxid
	}
	return &shown
}
