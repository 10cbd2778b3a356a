// Package zkimport copies a ZooKeeper tree into a barnabas cluster and can follow its changes until
// clients have switched over. An Import reads from a Source: Live for a running ensemble, or Files
// for a stopped server's data. It is an ordinary client of both sides, and shares only the wire
// format and the list of Kafka's paths with the server.
//
// Only differences are written, so an import can be repeated. Ephemeral znodes are neither copied
// nor deleted. Sequence counters, which number sequential znodes, are only ever raised.
// The target may serve its root under further paths, the root aliases, which roots.go explains.
//
// The target is the barnabas cluster. A Kafka path is one under which the target presents its Kafka metadata
// (kafka.go). A znode that is not copied is recorded in Import.left with a reason (leftovers.go), and does
// not stop the import. compare.go walks the tree, follow.go applies watch events, and both call copy
// (copy.go) for each znode, which decides what write.go writes.
//
// Compare, Follow and Settle use many goroutines and must not be called concurrently. Figures may be
// read at any time.
package zkimport

import (
	"context"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// Node is one znode.
type Node struct {
	Data      []byte // nil means null, as distinct from empty
	ACL       []jute.ACL
	Creates   int32 // sequence counter: the number of children ever created
	Children  int32
	Ephemeral bool
	// Container and TTL are set only by Files, because ZooKeeper does not expose them to clients.
	Container bool
	TTL       int64 // milliseconds

	// czxid is the zxid of the znode's creation. See isRootOrAlias.
	czxid int64
}

// Source is a tree to copy. Reads return a ZooKeeper result code, such as OK, NoNode or NoAuth.
type Source interface {
	node(ctx context.Context, path string) (Node, jute.Code, error)
	// children returns a consistent snapshot of a znode's child names and sequence counter.
	children(ctx context.Context, path string) (names []string, creates int32, code jute.Code, err error)
	// sync makes later reads see all earlier writes, even on a lagging server.
	sync(ctx context.Context) error
	// at prefixes path with the source's chroot.
	at(path string) string
}

// sameACL compares two ACLs, treating an empty one as the open ACL.
func sameACL(a, b []jute.ACL) bool {
	return slices.Equal(orOpen(a), orOpen(b))
}
