// Package ztree maps the cluster metadata to a ZooKeeper tree. Tree reads znodes, Tree.May
// authorizes access, Tree.Plan turns writes into metadata commands, and Events turns metadata
// changes into watch events.
//
// Ordinary znodes are stored in the metadata. Those of brokers, topics, configurations and offsets
// are rendered from their tables on each read. Members of a consumer group see the group's members and topics
// as of a snapshot that the group coordinator has published (generation.go), which may differ for each member
// (memberview.go). Some directories of a group can be listed although they are absent (implied.go).
//
// The package does no I/O, and a Tree is immutable and safe for concurrent use. It follows Kafka
// 0.8 to 1.1 and org.apache.zookeeper.server.DataTree 3.9.5.
package ztree

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Stat is a node's metadata as clients see it (zookeeper.data.Stat).
type Stat struct {
	Czxid, Mzxid   int64
	Ctime, Mtime   int64 // milliseconds since 1970; informational
	Version        int32
	Cversion       int32 // 2 x creates - children
	Aversion       int32
	EphemeralOwner int64 // session ID; from a reserved range for /brokers/ids/* and /controller
	DataLength     int32
	NumChildren    int32
	Pzxid          int64
}

// Node is one znode.
type Node struct {
	Data []byte // nil is null, which is not empty
	Stat Stat
	ACL  []jute.ACL // empty: world:anyone may do all
}

// Observer identifies the reader. A group member may see an older state of its group than other
// clients. The zero Observer sees the live tree.
type Observer struct {
	Session id.SessionID
	// Listed is the generation from which the session last listed the members (Tree.Listing), or
	// nil. Their registrations stay readable, because old consumers fetch them one by one and fail
	// if one has vanished.
	Listed *state.ZooKeeperGroup
}

// EventType is what happened to a node.
type EventType uint8

// Event types. Created and Deleted imply a child event on the parent.
const (
	Created EventType = iota + 1
	Deleted
	Changed // data was set; ACL changes fire no event
	Shown   // a new generation changed what the members of Group see at Path
	Left    // Session left its group and now sees the live tree
)

// Event is one change of one node, as watches see it.
type Event struct {
	Path    string
	Type    EventType
	Group   string       // of Shown
	Session id.SessionID // of Left
}

// Parent is the path of the node above; of "/" it is "".
func Parent(path string) string {
	for i := len(path) - 1; i >= 0; i-- {
		if path[i] == '/' {
			if i == 0 && len(path) > 1 {
				return "/"
			}
			return path[:i]
		}
	}
	return ""
}
