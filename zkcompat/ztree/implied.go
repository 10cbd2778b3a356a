package ztree

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A group that commits to Kafka appears under /consumers, which it does not on Kafka. Old monitors expect
// ids and owners in every group there, so the tree implies an empty directory for each that is not stored.
// They are rendered rather than stored because a stored one is evidence of ZooKeeper-based consumers, and
// keeps a group from expiring. The server stores one when a client first writes to it (DirToStore).

// impliedNames are the children that a group's directory can imply.
var impliedNames = []string{"ids", "owners"}

// impliesDirs returns the stored directory of a group, and whether it implies the missing impliedNames.
func (v View) impliesDirs(group string) (dir *state.Znode, implies bool) {
	path := state.GroupDir(group)
	dir, ok := v.s.Znode(path)
	if !ok || v.s.SidesSeparate(group) {
		return nil, false
	}
	// A deleted topic leaves the two directories that a commit has created together.
	offsets, ok := v.s.Znode(path + "/offsets")
	if ok && offsets.Stat.Children == 0 && offsets.Stat.Czxid == dir.Stat.Czxid {
		return dir, true
	}
	// Such an offset outlasts its znode, so the directories do not vanish in the middle of a recursive delete.
	v.s.Offsets(group, func(_ string, o *state.Offset) bool {
		_, implies = v.s.OffsetStores(group, o)
		return !implies
	})
	return dir, implies
}

// groupAt returns the group whose directory is at path.
func groupAt(path string) (group string, ok bool) {
	name, ok := strings.CutPrefix(path, groupsDir)
	if !ok || strings.Contains(name, "/") {
		return "", false
	}
	return state.GroupNamed(name)
}

// impliedDir returns the implied directory at path.
func (v View) impliedDir(path string) (Node, bool) {
	parent, name := state.SplitPath(path)
	if !slices.Contains(impliedNames, name) {
		return Node{}, false
	}
	group, ok := groupAt(parent)
	if !ok {
		return Node{}, false
	}
	if _, stored := v.s.Znode(path); stored {
		return Node{}, false
	}
	dir, implies := v.impliesDirs(group)
	if !implies {
		return Node{}, false
	}
	return Node{Stat: directoryStat(int64(dir.Stat.Czxid), int64(dir.Stat.Czxid), dir.Stat.Ctime, 0)}, true
}

func (v View) isImplied(path string) bool {
	_, implied := v.impliedDir(path)
	return implied
}

// appendImplied appends the names of the implied children of the znode at path.
func (v View) appendImplied(path string, names []string) []string {
	if _, isGroup := groupAt(path); !isGroup {
		return names
	}
	for _, name := range impliedNames {
		if v.isImplied(path + "/" + name) {
			names = append(names, name)
		}
	}
	return names
}

// DirToStore returns the implied directory that must be created before w can apply: the one in which w creates
// a znode, or the one that it changes.
func (v View) DirToStore(w Write) (path string, needed bool) {
	switch {
	case !strings.HasPrefix(w.Path, groupsDir), w.Op == OpDelete, w.Op == OpCheck:
		return "", false
	case w.Op == OpCreate:
		path, _ = state.SplitPath(w.Path)
	default:
		path = w.Path
	}
	return path, v.isImplied(path)
}

// planImplied plans a delete or a version check of an implied directory. A delete has no effect, but must
// succeed for a recursive one to continue. The state machine protects the rest of a running group.
func (v View) planImplied(w Write) Plan {
	if w.Version != -1 && w.Version != 0 {
		return v.planReadOnly(w)
	}
	if w.Op == OpCheck {
		return v.planCheck(Write{Op: OpCheck, Path: Parent(w.Path), Version: -1})
	}
	return Plan{Code: statepb.Code_OK}
}

// AddImpliedEvents adds the events of implied directories to those of a log entry (see Events). before and
// after are the views around the entry.
func AddImpliedEvents(before, after *state.View, changes []state.Change, events []Event) []Event {
	var deleted []Event
	for _, group := range groupsThatMayChange(before, after, changes) {
		for _, name := range impliedNames {
			path := state.GroupDir(group) + "/" + name
			was, had := New(before).impliedDir(path)
			is, has := New(after).impliedDir(path)
			if had == has && was.Stat == is.Stat {
				continue
			}
			if _, stored := after.Znode(path); had && !stored {
				deleted = append(deleted, Event{Path: path, Type: Deleted})
			}
			if has {
				events = append(events, Event{Path: path, Type: Created})
			}
		}
	}
	return slices.Insert(events, 0, deleted...) // children go before their parent
}

// groupsThatMayChange returns the groups whose implied directories an entry may have changed. It leaves out
// those that have only committed again, which is most of a busy log.
func groupsThatMayChange(before, after *state.View, changes []state.Change) (groups []string) {
	steady := "" // a group that has an offset in Kafka's store in both views
	for i := range changes {
		switch c := &changes[i]; c.Kind {
		case state.ZnodeCreated, state.ZnodeDeleted:
			if !strings.HasPrefix(c.Path, groupsDir) {
				continue
			}
			if p := state.ParsePath(c.Path); p.Kind == state.PathGroupDir {
				groups = append(groups, p.Group)
			}
		case state.OffsetCreated, state.OffsetDeleted:
			groups = append(groups, c.Group)
		case state.OffsetChanged:
			if c.Group == steady {
				continue
			}
			was, is := isInKafka(before, c), isInKafka(after, c)
			if was != is {
				groups = append(groups, c.Group)
			} else if is {
				steady = c.Group
			}
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// isInKafka reports whether Kafka would keep the offset that c names in __consumer_offsets.
func isInKafka(v *state.View, c *state.Change) (kafka bool) {
	if o, ok := v.Offset(c.Group, c.Topic, c.Partition); ok {
		_, kafka = v.OffsetStores(c.Group, o)
	}
	return kafka
}
