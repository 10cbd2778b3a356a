package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// These rules define what `cluster cleanup` may delete. From CheckedCleanupLevel, Apply checks them again,
// so a write that precedes the deletion in the log always prevents it.

// ZnodeIdle reports whether z is persistent, and for idleMs has not been written or lost a child.
func (v *View) ZnodeIdle(z *Znode, idleMs int64) bool {
	return z.Stat.EphemeralOwner == 0 && max(z.Stat.Mtime, z.ChildDeletedMs) <= v.WallMs()-idleMs
}

// OffsetAgeMs returns the time since an offset was committed, also if that was before its import.
func (v *View) OffsetAgeMs(o *Offset) int64 {
	if imported := o.CommittedMs == 0 && o.Mtime > 0; imported {
		return max(v.ClockMs(), v.WallMs()-o.Mtime)
	}
	return v.ClockMs() - o.CommittedMs
}

// GroupIdle reports whether a group exists, and for idleMs has had no member, no commit and no write
// to any of its znodes. A group with offsets in an open transaction is never idle. Consumers that
// assign partitions themselves are not members, and may keep their positions in znodes of any layout.
func (v *View) GroupIdle(name string, idleMs int64) bool {
	g, ok := v.Group(name)
	if !ok || len(g.Members) > 0 || v.HasConsumers(name) {
		return false
	}
	sinceMs := v.ClockMs() - idleMs
	idle := g.EmptySinceMs <= sinceMs
	// The cluster clock began at 0 with the import, so an imported offset has its age only by the wall clock.
	emptySinceImport := g.EmptySinceMs < 0
	v.Offsets(name, func(_ string, o *Offset) bool {
		idle = idle && (o.CommittedMs <= sinceMs || emptySinceImport && v.OffsetAgeMs(o) >= idleMs)
		return idle
	})
	v.StagedOffsets(name, func(string, int32, *Transaction) bool {
		idle = false
		return false
	})
	if dir, ok := v.Znode(GroupDir(name)); ok && idle {
		return v.groupZnodesIdle(GroupDir(name), dir, idleMs)
	}
	return idle
}

// groupZnodesIdle also keeps an application's own znodes whose parent has an ACL, as a cleanup of
// znodes does. Consumers put ACLs on the standard directories, where they protect nothing.
func (v *View) groupZnodesIdle(path string, z *Znode, idleMs int64) bool {
	idle := v.ZnodeIdle(z, idleMs)
	v.ZnodeChildren(path, func(name string, child *Znode) bool {
		protected := z.ACL != nil && ParsePath(path+"/"+name).Kind == Free
		idle = idle && !protected && v.groupZnodesIdle(path+"/"+name, child, idleMs)
		return idle
	})
	return idle
}

// DeletedPositions calls fn for each group and deleted topic in which the group has positions that an
// undelete would restore. idle reports that none of them has moved for idleMs.
func (v *View) DeletedPositions(idleMs int64, fn func(group string, topic id.TopicID, idle bool)) {
	for _, d := range v.DeletedTopics() {
		for i := range d.groups {
			at := &d.groups[i]
			idle := !v.undeleting(d) && (len(at.shares) == 0 || d.DeletedMs <= v.WallMs()-idleMs)
			for _, o := range at.offsets.rows {
				idle = idle && v.OffsetAgeMs(o) >= idleMs
			}
			fn(at.group, d.Topic.ID, idle)
		}
	}
}
