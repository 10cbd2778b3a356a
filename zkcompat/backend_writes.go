package zkcompat

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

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

// maxReplans limits the attempts of a write that conflicts with concurrent metadata changes.
const maxReplans = 10

// Write changes a znode. The group coordinator may hold it for a long time, which blocks the connection's
// later requests. Subscribe must have been called.
//
// It plans the write against the local view, which may lag. A plan without a command, or one with
// NeedsCurrentTree, is decided by that view alone, so it is made again after a Sync. The state machine
// returns STALE if something that the command relied on has changed. If the plan says that it depends on such
// metadata (ReplanIfStale, NeedsCurrentTree), Write plans again. Otherwise the cause is the znode ACL in w.Judged,
// and the caller must authorize the write again.
func (b *Backend) Write(ctx context.Context, c Caller, w ztree.Write) (Result, error) {
	end, err := b.throttleQuotaCreation(ctx, w)
	if err != nil {
		return Result{}, err
	}
	defer end()
	for try := range maxReplans {
		t := ztree.New(b.view.Load()) // never older than what the session has seen
		plan := b.plan(t, &w)
		decidedLocally := plan.Command == nil || plan.NeedsCurrentTree
		if decidedLocally && try == 0 { // a local decision must reflect all acknowledged writes
			if _, err := b.Sync(ctx); err != nil {
				return Result{}, err
			}
			continue
		}
		r := &statepb.Result{Code: plan.Code, Text: plan.Text, Index: uint64(t.Index())}
		if plan.Command != nil {
			// The state machine rejects the command if the ACL that authorized it has changed.
			plan.Command.Judged = w.Judged
			var err error
			if r, err = b.submit(ctx, c, plan); err != nil {
				return Result{}, err
			}
			switch stale := r.Code == statepb.Code_STALE; {
			case stale && plan.ReplanIfStale, plan.NeedsCurrentTree && slices.ContainsFunc(r.Parts, isStale):
				continue
			case stale && w.Judged != nil:
				return Result{Index: id.Index(r.Index), Stale: true}, nil
			}
			b.count(t.State(), plan, r)
		}
		return result(plan, r), nil
	}
	return Result{}, fmt.Errorf("zkcompat: write to %s keeps conflicting with concurrent changes", w.Path)
}

func isStale(r *statepb.Result) bool { return r.Code == statepb.Code_STALE }

// plan turns a write into a command or a rejection, applying this broker's policies and limits.
func (b *Backend) plan(t ztree.Tree, w *ztree.Write) ztree.Plan {
	plan := t.Plan(*w, newTopicID())
	if code, why := b.policyError(t.State(), plan.Command); code != statepb.Code_OK {
		return ztree.Plan{Code: code, Text: why}
	}
	if err := checkLengths(t, w); err != nil {
		return ztree.Plan{Code: statepb.Code_INVALID, Text: err.Error()}
	}
	b.enforceQuotas(plan.Command)
	recordRoot(plan.Command, w.Root)
	if why := cmp.Or(b.znodeSpaceError(t.State(), w, plan.Command), t.State().Full(plan.Command, b.cfg.MaxMetadataBytes())); why != "" {
		return ztree.Plan{Code: statepb.Code_INVALID, Text: why}
	}
	return plan
}

// newTopicID runs for every write. Topic IDs are not secret, and crypto/rand would add 3% to the
// cost of a create.
func newTopicID() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 16), mathrand.Uint64()), mathrand.Uint64())
}

// recordRoot makes the creation of a top-level znode store its state.Znode.Root.
//
// That is the chroot under which the client created the znode, or "/". root is empty if the server has no chroots.
func recordRoot(c *statepb.Command, root string) {
	create := c.GetCreateZnode()
	isTopLevel := create != nil && strings.LastIndexByte(create.Path, '/') == 0
	if isTopLevel && root != "" {
		create.Root = root
	}
}

// submit sends a planned command to the metadata log, directly or through the group coordinator.
func (b *Backend) submit(ctx context.Context, c Caller, plan ztree.Plan) (*statepb.Result, error) {
	cmd := plan.Command
	if plan.Then != nil {
		both := &statepb.Multi{Parts: []*statepb.Command{cmd, plan.Then}}
		r, err := b.propose(ctx, &statepb.Command{
			Origin: c.origin(),
			Body:   &statepb.Command_Multi{Multi: both},
		})
		if err != nil || r.Code != statepb.Code_OK {
			return r, err
		}
		return &statepb.Result{Index: r.Index, Zxid: r.Zxid, Stat: r.Parts[0].Stat}, nil
	}
	cmd.Origin = c.origin()
	if !plan.Coordinator || b.cfg.Coordinator == nil {
		return b.propose(ctx, cmd)
	}
	cmd.Version = state.CommandVersion
	cmd.Level = max(cmd.Level, state.MinLevel)
	r, err := b.cfg.Coordinator.Do(ctx, cmd)
	if err != nil {
		return nil, fmt.Errorf("group coordinator: %w", err)
	}
	return checkEnvelope(r)
}

// result converts the result of a planned command to that of the ZooKeeper request.
func result(plan ztree.Plan, r *statepb.Result) Result {
	res := Result{Code: codeOf(r.Code), Index: id.Index(r.Index), Path: r.Path, Stat: plan.Stat(r)}
	if !plan.Coordinator { // a held write uses the tree's zxid, which covers what it waited for
		res.zxid = id.ZXID(r.Zxid)
	}
	// The zero value of ToleratedError is OK.
	if r.Code == plan.ToleratedError {
		res.Code = jute.OK
	}
	if res.Path == "" {
		res.Path = plan.Path
	}
	switch {
	case res.Code == jute.NoAuth, res.Code == jute.BadArguments, res.Code == jute.SystemError:
		res.Reason = r.Text
	case r.Code == statepb.Code_OK:
		res.Reason = r.Text // only logged; it explains a dropped write
	}
	return res
}

// codeOf maps a command's result code to ZooKeeper's.
func codeOf(c statepb.Code) jute.Code {
	switch c {
	case statepb.Code_OK:
		return jute.OK
	case statepb.Code_NO_NODE, statepb.Code_UNKNOWN_TOPIC, statepb.Code_UNKNOWN_PARTITION:
		return jute.NoNode
	case statepb.Code_NODE_EXISTS, statepb.Code_TOPIC_EXISTS:
		return jute.NodeExists
	case statepb.Code_BAD_VERSION:
		return jute.BadVersion
	case statepb.Code_NOT_EMPTY:
		return jute.NotEmpty
	case statepb.Code_NO_CHILDREN_FOR_EPHEMERALS:
		return jute.NoChildrenForEphemerals
	case statepb.Code_SESSION_EXPIRED:
		return jute.SessionExpired
	case statepb.Code_SESSION_MOVED:
		return jute.SessionMoved
	case statepb.Code_NO_AUTH:
		return jute.NoAuth
	case statepb.Code_QUOTA_EXCEEDED:
		return jute.QuotaExceeded
	case statepb.Code_INVALID, statepb.Code_UNKNOWN_BROKER, statepb.Code_TOO_MANY_PARTITIONS:
		return jute.BadArguments
	}
	return jute.SystemError
}
