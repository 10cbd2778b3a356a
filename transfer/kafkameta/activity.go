package kafkameta

import (
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// dateDeletions fills ChildDeletedMs. A released lock or a consumer that has left leaves only a zxid in
// its parent. The next write that any znode still shows bounds the time of that zxid.
func (p *parser) dateDeletions() {
	// math.MaxInt64 stands for a time without a known bound. Build lowers it to the time of the adoption.
	times := map[int64]int64{math.MaxInt64: math.MaxInt64} // by zxid
	for _, n := range p.tree.Nodes {
		times[n.Czxid], times[n.Mzxid] = n.Ctime, n.Mtime
	}
	zxids := sortedKeys(times)
	adopted := map[string]int32{} // number of children
	for at := range p.Znodes {
		adopted[path.Dir(at)]++
	}
	for at, n := range p.Znodes {
		switch {
		case state.IsRoot(at):
		case adopted[at] < n.Children: // ephemeral children end with the adoption
			p.ChildDeletedMs[at] = math.MaxInt64
		case n.Creates > n.Children:
			next, _ := slices.BinarySearch(zxids, n.Pzxid)
			p.ChildDeletedMs[at] = times[zxids[next]]
		}
	}
}

// ApplicationPath returns the path in barnabas of a znode that is adopted and is not one of Kafka's.
func (c *Cluster) ApplicationPath(absolute string) (at string, ok bool) {
	if at = absolute; below(absolute, c.Chroot) {
		at = absolute[len(c.Chroot):]
	}
	notAdopted := absolute == c.Chroot || c.ofOtherCluster(absolute) || c.shadowed(absolute) || !isCopied(at)
	return at, !notAdopted && at != "/" && !ztree.Kafkas(at) && !within(at, "/zookeeper")
}

// OtherWriters names the applications, by top-level znode, and the consumer groups that have an
// ephemeral znode or have written since a time.
func (c *Cluster) OtherWriters(tree *zkclient.Tree, sinceMs int64) []string {
	writers := map[string]bool{}
	for absolute, n := range tree.Nodes {
		at, ofApplication := c.ApplicationPath(absolute)
		if !n.Ephemeral && max(n.Mtime, c.ChildDeletedMs[at]) < sinceMs {
			continue
		}
		prefix := strings.TrimSuffix(absolute, at)
		if group := state.ParsePath(at).Group; group != "" && prefix == c.Chroot {
			writers[prefix+state.GroupDir(group)] = true
		} else if ofApplication {
			writers[prefix+"/"+topLevel(at)] = true
		}
	}
	return slices.Sorted(maps.Keys(writers))
}
