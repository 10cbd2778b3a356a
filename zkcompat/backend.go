package zkcompat

import (
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Update is one applied log entry, or several.
type Update struct {
	Tree   ztree.Tree
	Events []ztree.Event
	// Sessions lists the sessions that ended or were reattached. Tree has their new state.
	Sessions []id.SessionID
	// Reset means that Tree comes from a snapshot, so Events and Sessions are unknown.
	Reset bool
}

// Caller identifies the session behind a request. AttachEpoch increases with each reconnection,
// so that requests from the session's earlier connections are rejected.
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
