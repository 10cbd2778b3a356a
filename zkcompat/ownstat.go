package zkcompat

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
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

// history is what has become of configurations since some writes of them began, by path. It tells the version that versionAfter can only guess.
type history map[string]*versions

type versions struct {
	now  int32
	made []ownStat // by each setData, of whichever client
}

// follow keeps the history of the configurations that some writes set; nil if they set none. tell ends that.
func (b *StateBackend) follow(ws ...Write) *history {
	var h history
	for i := range ws {
		if w := &ws[i]; w.Op == jute.OpSetData && strings.HasPrefix(w.Path, "/config/") {
			if h == nil {
				h = history{}
			}
			h[w.Path] = &versions{}
		}
	}
	if h == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	h.goOnFrom(b.view.Load())
	b.histories = append(b.histories, new(h))
	return b.histories[len(b.histories)-1]
}

func (h history) goOnFrom(v *state.View) {
	for path, of := range h {
		n, _ := ztree.New(v).Node(path, ztree.Observer{})
		of.now = n.Stat.Version
	}
}

func (h history) add(changes []state.Change) {
	for i := range changes {
		c := &changes[i]
		if c.Kind != state.ConfigCreated && c.Kind != state.ConfigData {
			continue
		}
		switch of := h[state.ConfigPath(c.Type, c.Name)]; {
		case of == nil:
		case c.Kind == state.ConfigCreated:
			of.now = 0
		default:
			of.now++
			of.made = append(of.made, ownStat{zxid: int64(c.ZXID), version: of.now})
		}
	}
}

// tell ends a history, and corrects the results of its writes. One that this node has only got with a snapshot keeps the guess.
func (b *StateBackend) tell(h *history, ws []Write, results []Result) {
	b.mu.Lock()
	b.histories = slices.DeleteFunc(b.histories, func(other *history) bool { return other == h })
	b.mu.Unlock()
	for i := range results {
		own, of := &results[i].own, (*h)[ws[i].Path]
		if of == nil || ws[i].Op != jute.OpSetData {
			continue
		}
		if at := slices.IndexFunc(of.made, func(o ownStat) bool { return o.zxid == own.zxid }); at >= 0 {
			own.version, of.made = of.made[at].version, of.made[at+1:] // the parts of a transaction have one zxid
		}
	}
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
