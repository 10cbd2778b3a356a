package zkcompat

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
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
	// Pzxid returns the zxid of the last change of the children of a node or implied directory, as o sees it.
	Pzxid(path string, o ztree.Observer) (zxid int64, ok bool)
	// ImpliedDir returns the Stat of a directory that can be listed although it is absent (implied.go).
	ImpliedDir(path string) (stat ztree.Stat, implied bool)
	// Gated reports whether o sees path through its group's published generation, and that
	// generation's zxid. If so, o's watches fire on ztree.Shown events instead of on changes to the
	// live znode.
	Gated(path string, o ztree.Observer) (since id.ZXID, gated bool)
	// Ephemerals returns the paths of a session's ephemeral znodes.
	Ephemerals(s id.SessionID) []string
	// Unlimited reports whether o is exempt from read throttling, which applies only to members of
	// groups with state.GateLoad on.
	Unlimited(o ztree.Observer) bool
	// Listing returns the generation that o sees if path is a group's ids directory, or else nil.
	Listing(path string, o ztree.Observer) *state.ZooKeeperGroup
	// State is the metadata that the tree shows.
	State() *state.View
	// Session returns a session's latest attach epoch, or false if it does not exist.
	Session(s id.SessionID) (attachEpoch uint64, ok bool)
}

// Update is one applied log entry, or several.
type Update struct {
	Tree   Tree
	Events []ztree.Event
	// Sessions lists the sessions that ended or were reattached. Tree has their new state.
	Sessions []id.SessionID
	// Reset means that Tree comes from a snapshot, so Events and Sessions are unknown.
	Reset bool
}

// Caller identifies the session behind a request. AttachEpoch increases with each reconnection,
// which fences requests from the session's earlier connections.
type Caller struct {
	Session     id.SessionID
	AttachEpoch uint64
}

func (c Caller) origin() *statepb.Origin {
	return &statepb.Origin{Session: int64(c.Session), AttachEpoch: c.AttachEpoch}
}

// Session is the result of opening or resuming a session.
type Session struct {
	Caller
	Password []byte
	Timeout  time.Duration
	Index    id.Index // must be applied locally before the connect response is sent
}

// Write is a create, delete, setData, setACL or raiseCounter, or a check within a multi. A Backend
// can assume that its path, ACL and flags are well-formed.
type Write struct {
	Op                    jute.Op
	Path                  string
	Data                  []byte // nil is null
	ACL                   []jute.ACL
	Version               int32
	Ephemeral, Sequential bool
	Container             bool            // deleted after its last child
	Timed                 bool            // deleted once unmodified for TTL
	TTL                   int64           // milliseconds
	NoEphemeral           bool            // for a delete: fail if the znode is ephemeral
	Judged                *statepb.Judged // the znode ACL that authorized it, if any
	Principal             string          // the authorized client

	root string // the chroot of the client's path, or "/"; empty if the server has no chroots
}

// Result is the outcome of a write. Path and Stat are valid only if Code is OK.
type Result struct {
	Code   jute.Code
	Path   string      // of a created node
	Stat   *ztree.Stat // of the written znode; nil: read it from the tree
	Index  id.Index
	Reason string // why the write was not applied, if worth logging
	// Stale means that nothing was written because the authorizing ACL has changed. The caller must
	// authorize the write again.
	Stale bool

	zxid id.ZXID // for the reply header; 0: that of the published tree
}

// ErrSessionGone means that a session does not exist, or its password differs.
var ErrSessionGone = errors.New("zkcompat: unknown session or wrong session password")

// Backend stores the znodes and sessions of a Server. Blocking calls return when their context
// ends. Any error but ErrSessionGone means that the outcome is unknown, which the server signals by
// closing the client's connection.
type Backend interface {
	// Subscribe calls f once with the current tree (Reset) and then for every applied entry, in order, before the
	// proposer of any of its commands is answered. f must not block. cancel returns when f will not run again.
	Subscribe(f func(Update)) (cancel func())
	// OpenSession creates a session. AttachSession moves a live session to a new connection, with
	// the newly negotiated timeout. host is the client's address.
	OpenSession(ctx context.Context, timeout time.Duration, host string) (Session, error)
	AttachSession(ctx context.Context, s id.SessionID, password []byte, timeout time.Duration, host string) (Session, error)
	// CloseSession ends a session and its ephemerals.
	CloseSession(ctx context.Context, c Caller) (Result, error)
	// Write changes a znode. The group coordinator may hold it for a long time, which blocks the
	// connection's later requests.
	Write(ctx context.Context, c Caller, w Write) (Result, error)
	// Multi applies all writes or none. It calls examine for each write with the tree that the
	// preceding ones produce; a code other than OK fails the transaction. It returns one result per
	// write, up to the first failure. The group coordinator never holds it.
	Multi(ctx context.Context, c Caller, ws []Write, examine func(Tree, *Write) jute.Code) ([]Result, error)
	// AwaitPart waits as long as the group coordinator would hold w, without writing. A code other
	// than OK fails the transaction that contains w.
	AwaitPart(ctx context.Context, c Caller, w Write) (Result, error)
	// AwaitRead is called before getData below /consumers, and may be held like Write. The read
	// must be served from a tree at or after the returned index. After an error it proceeds without
	// waiting.
	AwaitRead(ctx context.Context, c Caller, path string) (id.Index, error)
	// Sync returns an index that covers every write acknowledged by any node before the call.
	Sync(ctx context.Context) (id.Index, error)
}
