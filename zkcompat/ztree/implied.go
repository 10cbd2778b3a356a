package ztree

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A group that commits to Kafka appears under /consumers, which it does not on Kafka. Old monitors list
// ids and owners of every group there, and fail if one is missing. Each that is not stored is therefore implied:
// listing its children returns none. For every other request it is absent, so that its first user creates
// it with the ACL that it would have in ZooKeeper.

// impliedNames are the children that a group's directory can imply.
var impliedNames = []string{"ids", "owners"}

// impliesDirs returns the stored directory of a group, and whether it implies the missing impliedNames.
func (tr Tree) impliesDirs(group string) (dir *state.Znode, implies bool) {
	path := state.GroupDir(group)
	dir, ok := tr.s.Znode(path)
	if !ok || tr.s.SidesSeparate(group) {
		return nil, false
	}
	// A deleted topic leaves the two directories that a commit has created together.
	offsets, ok := tr.s.Znode(path + "/offsets")
	if ok && offsets.Stat.Children == 0 && offsets.Stat.Czxid == dir.Stat.Czxid {
		return dir, true
	}
	tr.s.Offsets(group, func(_ string, o *state.Offset) bool {
		_, implies = tr.s.OffsetStores(group, o)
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

// ImpliedDir returns the Stat of the implied directory at path. Its Pzxid is that of the group's directory,
// so a child watch that is restored after the deletion of a stored directory fires.
func (tr Tree) ImpliedDir(path string) (stat Stat, implied bool) {
	parent, name := state.SplitPath(path)
	if !slices.Contains(impliedNames, name) {
		return Stat{}, false
	}
	group, ok := groupAt(parent)
	if !ok {
		return Stat{}, false
	}
	if _, stored := tr.s.Znode(path); stored {
		return Stat{}, false
	}
	dir, implies := tr.impliesDirs(group)
	if !implies {
		return Stat{}, false
	}
	return directoryStat(int64(dir.Stat.Czxid), int64(dir.Stat.Pzxid), dir.Stat.Ctime, 0), true
}

// ImpliedPaths returns the paths of the directories that the znode at path could imply.
func ImpliedPaths(path string) (paths []string) {
	if _, isGroup := groupAt(path); !isGroup {
		return nil
	}
	for _, name := range impliedNames {
		paths = append(paths, path+"/"+name)
	}
	return paths
}
