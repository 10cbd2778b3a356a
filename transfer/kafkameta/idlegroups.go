package kafkameta

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// IdleGroup is a directory in /consumers without an ephemeral znode, and so without a live high-level consumer.
// Other consumers show themselves only by writing to it.
type IdleGroup struct {
	Path   string        // includes the chroot
	Znodes int           // includes the directory
	Idle   time.Duration // since the last write, or since the last consumer may have left
}

// IdleGroups returns the longest idle group first. It leaves out those that are partly unreadable.
func (c *Cluster) IdleGroups(tree *zkclient.Tree, now time.Time) (idle []IdleGroup) {
	type activity struct {
		znodes int
		lastMs int64
	}
	parent := c.Chroot + "/consumers/"
	groupOf := func(absolute string) (name string, ok bool) {
		rest, ok := strings.CutPrefix(absolute, parent)
		name, _, _ = strings.Cut(rest, "/")
		return name, ok
	}
	groups := map[string]activity{}
	mayBeLive := map[string]bool{}
	for absolute, n := range tree.Nodes {
		name, ok := groupOf(absolute)
		if !ok {
			continue
		}
		a := groups[name]
		groups[name] = activity{a.znodes + 1, max(a.lastMs, n.Mtime, c.ChildDeletedMs[absolute[len(c.Chroot):]])}
		if n.Ephemeral {
			mayBeLive[name] = true
		}
	}
	for _, absolute := range tree.Unreadable {
		if name, ok := groupOf(absolute); ok {
			mayBeLive[name] = true
		}
	}
	for name, a := range groups {
		if !mayBeLive[name] {
			idle = append(idle, IdleGroup{parent + name, a.znodes, time.Duration(max(0, now.UnixMilli()-a.lastMs)) * time.Millisecond})
		}
	}
	slices.SortFunc(idle, func(a, b IdleGroup) int { return cmp.Or(cmp.Compare(b.Idle, a.Idle), strings.Compare(a.Path, b.Path)) })
	return idle
}
