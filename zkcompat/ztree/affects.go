package ztree

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file predicts which znodes a command changes, before it is applied. The server uses that to delay a read
// while this node has received a write to the same znode, but has yet to apply it.

// MayChange reports whether applying c may change the data, Stat, ACL or child list of the znode at
// path. It covers the commands behind znode writes, closeSession, and the Kafka requests that change
// topics, configurations and offsets. It is false for others, such as those of the controller.
func (tr Tree) MayChange(c *statepb.Command, path string) bool {
	return tr.anyWritten(c, func(w written) bool { return w.changes(path) })
}

// MayChangeSubtree is MayChange for path and all its descendants.
func (tr Tree) MayChangeSubtree(c *statepb.Command, path string) bool {
	return tr.anyWritten(c, func(w written) bool { return within(w.path, path) || w.changes(path) })
}

// written is a part of the tree that a command writes.
type written struct {
	path   string
	extent extent
}

type extent uint8

const (
	onlyZnode extent = iota
	subtree          // the znode and its descendants
	linked           // subtree, and the parent's child list
	numbered         // linked, for a path that lacks its sequence number
)

func (w written) changes(path string) bool {
	if path == "" {
		path = "/"
	}
	switch w.extent {
	case onlyZnode:
		return path == w.path
	case subtree:
		return within(path, w.path)
	case linked:
		return within(path, w.path) || path == Parent(w.path)
	}
	return strings.HasPrefix(path, w.path) || path == Parent(w.path+"0")
}

// within reports whether path is root or a descendant of it.
func within(path, root string) bool {
	rest, ok := strings.CutPrefix(path, root)
	return ok && (rest == "" || rest[0] == '/' || root == "/")
}

// anyWritten reports whether match is true for a part of the tree that c writes.
func (tr Tree) anyWritten(c *statepb.Command, match func(written) bool) bool {
	topic := func(name string) bool {
		return match(written{topicsDir + name, linked}) || match(written{configZnode("topics", name), linked})
	}
	partitions := func(topicID []byte) bool {
		if len(topicID) != len(id.TopicID{}) {
			return false
		}
		t, ok := tr.s.TopicByID(id.TopicID(topicID))
		return ok && match(written{topicsDir + t.Name, subtree})
	}
	switch body := c.GetBody().(type) {
	case *statepb.Command_CreateZnode:
		if body.CreateZnode.Sequential {
			return match(written{body.CreateZnode.Path, numbered})
		}
		return match(written{body.CreateZnode.Path, linked})
	case *statepb.Command_DeleteZnode:
		return match(written{body.DeleteZnode.Path, linked})
	case *statepb.Command_SetZnode:
		return match(written{body.SetZnode.Path, onlyZnode})
	case *statepb.Command_SetAcl:
		return match(written{body.SetAcl.Path, onlyZnode})
	case *statepb.Command_RaiseCounter:
		return match(written{body.RaiseCounter.Path, onlyZnode})
	case *statepb.Command_ClaimOwner:
		claim := body.ClaimOwner
		return match(written{state.GroupDir(claim.Group) + "/owners/" + claim.Topic + "/" + claim.Name, linked})
	case *statepb.Command_CommitOffsets:
		return slices.ContainsFunc(body.CommitOffsets.Items, func(item *statepb.OffsetItem) bool {
			path := fmt.Sprintf("%s/offsets/%s/%d", state.GroupDir(body.CommitOffsets.Group), item.Topic, item.Partition)
			return match(written{path, linked})
		})
	case *statepb.Command_ResetOffsets:
		return match(written{state.GroupDir(body.ResetOffsets.Group) + "/offsets", linked})
	case *statepb.Command_CloseSession:
		return slices.ContainsFunc(tr.s.Ephemerals(id.SessionID(body.CloseSession.Session)), func(path string) bool {
			return match(written{path, linked})
		})
	case *statepb.Command_SetConfig:
		path := configZnode(body.SetConfig.Type, body.SetConfig.Name)
		if body.SetConfig.Type == state.UserClientConfigs { // it may create the user too
			path = Parent(Parent(path))
		}
		return path != "" && match(written{path, linked})
	case *statepb.Command_CreateTopic:
		return topic(body.CreateTopic.Name)
	case *statepb.Command_DeleteTopic: // with its offsets and reassignments
		return topic(body.DeleteTopic.Name) || match(written{"/consumers", subtree}) || match(written{reassignPath, linked})
	case *statepb.Command_CreatePartitions:
		return match(written{topicsDir + body.CreatePartitions.Name, subtree})
	case *statepb.Command_ReassignPartitions:
		return match(written{reassignPath, linked}) ||
			slices.ContainsFunc(body.ReassignPartitions.Reassignments, func(r *statepb.Reassignment) bool {
				return partitions(r.TopicId)
			})
	case *statepb.Command_ElectLeaders:
		return slices.ContainsFunc(body.ElectLeaders.Elections, func(e *statepb.Election) bool { return partitions(e.TopicId) })
	case *statepb.Command_Multi:
		return slices.ContainsFunc(body.Multi.Parts, func(part *statepb.Command) bool { return tr.anyWritten(part, match) }) ||
			slices.ContainsFunc(body.Multi.Pipeline, func(step *statepb.PipelineStep) bool {
				return tr.anyWritten(step.Command, match)
			})
	}
	return false
}
