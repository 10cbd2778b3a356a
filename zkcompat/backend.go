package zkcompat

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Tree is an immutable view of all nodes and sessions at one index. All methods may be called from any goroutine.
type Tree interface {
	// Index is the last applied log entry, Zxid the last change.
	Index() id.Index
	Zxid() id.ZXID
	// Node returns the node at path as o sees it. Path "" is the root, as in ZooKeeper.
	Node(path string, o ztree.Observer) (ztree.Node, bool)
	// Children appends the names below path to names, in any order, and returns the node's stat too.
	Children(path string, o ztree.Observer, names []string) ([]string, ztree.Stat, bool)
	// Gated tells whether o is shown the node at path as a generation of its group published it, and by which change. What
	// happens to the node itself is then no event for o: an Event of type Shown says when o is shown something else.
	Gated(path string, o ztree.Observer) (since id.ZXID, gated bool)
	// Ephemerals are the paths of a session's nodes.
	Ephemerals(s id.SessionID) []string
	// Unlimited tells whether o may read as fast as it likes: it is no member of a group, or the load gate of its group is off.
	Unlimited(o ztree.Observer) bool
	// Listing returns the generation that o is shown when path is the list of a group's members; else nil.
	Listing(path string, o ztree.Observer) *state.Legacy
	// State is the metadata that the tree shows.
	State() *state.View
	// Session tells whether a session lives and which attachment is its newest.
	Session(s id.SessionID) (attachEpoch uint64, ok bool)
}

// Update is one applied log entry, or several.
type Update struct {
	Tree   Tree
	Events []ztree.Event
	// Sessions that ended or were attached anew; what became of each is in Tree.
	Sessions []id.SessionID
	// Reset: the tree does not follow from the one before (a received snapshot); Events and Sessions are unknown.
	Reset bool
}

// Caller is the session that asks, at the attachment that this connection is.
type Caller struct {
	Session     id.SessionID
	AttachEpoch uint64
}

func (c Caller) origin() *statepb.Origin {
	return &statepb.Origin{Session: int64(c.Session), AttachEpoch: c.AttachEpoch}
}

// Session is what opening or attaching one gave.
type Session struct {
	Caller
	Password []byte
	Timeout  time.Duration
	Index    id.Index // the view must have reached it before the client is answered
}

// Write is a client's create, delete, setData, setACL or raiseCounter, or in a multi a check. Path, ACL and flags have been checked for form.
type Write struct {
	Op                    jute.Op
	Path                  string
	Data                  []byte // nil is null
	ACL                   []jute.ACL
	Version               int32
	Ephemeral, Sequential bool
	Container             bool            // goes when it had children and has none
	Timed                 bool            // goes when nobody has written it for TTL
	TTL                   int64           // milliseconds
	NoEphemeral           bool            // of a delete: one that ends with a session is not deleted
	Judged                *statepb.Judged // the list of a znode that allows it; nil: it does not depend on one
	Principal             string          // who was allowed to make it
}

// Result is what became of a write. With a Code the other fields but Index mean nothing.
type Result struct {
	Code   jute.Code
	Path   string      // of a created node
	Stat   *ztree.Stat // of the node written; nil: as the tree shows it
	Index  id.Index
	Reason string // of a refusal that is worth a log line
	// Stale: nothing was written, since the list has changed that the write was judged by. It is to be judged again.
	Stale bool

	zxid id.ZXID // for the reply header; 0: that of the published tree
}

// ErrSessionGone means that a session does not exist, or its password differs.
var ErrSessionGone = errors.New("zkcompat: unknown session or wrong session password")

// Backend is what a Server serves. Calls that wait end with their context; an error other than ErrSessionGone means
// that the outcome is not known, and the client is told so by closing its connection.
type Backend interface {
	// Subscribe calls f once with the current tree (Reset) and then for every applied entry, in order, before the
	// proposer of any of its commands is answered. f must not block. cancel returns when f will not run again.
	Subscribe(f func(Update)) (cancel func())
	// OpenSession makes a session; AttachSession takes over a living one from wherever it is attached, with the timeout that its
	// new connection negotiated. host is the client's address.
	OpenSession(ctx context.Context, timeout time.Duration, host string) (Session, error)
	AttachSession(ctx context.Context, s id.SessionID, password []byte, timeout time.Duration, host string) (Session, error)
	// CloseSession ends a session and its ephemerals.
	CloseSession(ctx context.Context, c Caller) (Result, error)
	// Write changes a node. It may be held for long: the queue's head is parked until it returns.
	Write(ctx context.Context, c Caller, w Write) (Result, error)
	// Multi makes all changes, or none. examine is asked about each, with the tree as the ones before it leave it: a code other than OK refuses it. There
	// is a result for each change, up to the first that was refused. It is never held.
	Multi(ctx context.Context, c Caller, ws []Write, examine func(Tree, *Write) jute.Code) ([]Result, error)
	// AwaitPart is held for as long as Write would be, and writes nothing. A code other than OK refuses the transaction that w is a part of.
	AwaitPart(ctx context.Context, c Caller, w Write) (Result, error)
	// AwaitRead is called before a client reads the data of a node below /consumers. It may be held for long, as Write; the read is
	// answered from a tree that has the index. An error means only that there is nothing to wait for.
	AwaitRead(ctx context.Context, c Caller, path string) (id.Index, error)
	// Sync returns an index that covers every write answered anywhere before the call.
	Sync(ctx context.Context) (id.Index, error)
}
