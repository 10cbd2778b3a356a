// Package zkimport copies the tree of a ZooKeeper into the one of a cluster, and follows it until the clients have moved. It is a client like any
// other on both sides; of the server's code it has the wire format, and the list of Kafka's own paths.
package zkimport

import (
	"context"
	"slices"

	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

// Node is one znode.
type Node struct {
	Data      []byte // nil is null, which is not empty
	ACL       []jute.ACL
	Creates   int32 // children that there ever were: the number of the next sequential one
	Children  int32
	Ephemeral bool
	// Of a node that goes by itself. Only files tell: clients are not told by a ZooKeeper.
	Container bool
	TTL       int64 // milliseconds

	czxid int64
}

// Source is a tree to copy. The codes are OK, NoNode, NoAuth, or another refusal of a server.
type Source interface {
	node(ctx context.Context, path string) (Node, jute.Code, error)
	// children returns the names below a path and how many there ever were, both of one moment.
	children(ctx context.Context, path string) (names []string, creates int32, code jute.Code, err error)
	// sync has later answers show all that was written before it: a server may lag behind the others.
	sync(ctx context.Context) error
	// at is the path in the whole tree of the source.
	at(path string) string
}

// sameList compares access lists. An open one may be empty.
func sameACL(a, b []jute.ACL) bool {
	if len(a) == 0 {
		a = jute.OpenACL
	}
	if len(b) == 0 {
		b = jute.OpenACL
	}
	return slices.Equal(a, b)
}
