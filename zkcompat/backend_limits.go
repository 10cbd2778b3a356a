package zkcompat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// This file has the policies and limits that a broker applies to a write before it proposes it.

const (
	// countingShare limits one broker's clients to 1/countingShare of the state machine's time for
	// the initial usage counts of quotas.
	countingShare = 10
	// maxQuotaPause caps the pause after a count, which may have been slow for unrelated reasons.
	maxQuotaPause = 10 * time.Second
)

// throttleQuotaCreation waits for a permit if any of ws creates a quota, because counting the quota's
// subtree blocks every node's state machine. Call end after the write, even if its outcome is
// unknown.
func (b *Backend) throttleQuotaCreation(ctx context.Context, ws ...ztree.Write) (end func(), err error) {
	if !slices.ContainsFunc(ws, makesQuota) {
		return func() {}, nil
	}
	select {
	case b.quotaCreation <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	begun := time.Now()
	return func() {
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), maxQuotaPause)
			defer cancel()
			_, _ = b.proposeNoOp(ctx) // best effort: wait until the write has been applied
			time.AfterFunc(min((countingShare-1)*time.Since(begun), maxQuotaPause), func() { <-b.quotaCreation })
		}()
	}, nil
}

func makesQuota(w ztree.Write) bool {
	_, ok := state.CountedBy(w.Path)
	return ok && accesses[w.Op] == ztree.Create
}

// checkLengths rejects a write that adds a name or value that no Kafka response could carry. A znode that already
// has one can still be changed and deleted.
func checkLengths(t ztree.Tree, w *ztree.Write) error {
	if w.Op == jute.OpCreate {
		if err := state.CheckZnodeName(w.Path); err != nil {
			return err
		}
	}
	return state.CheckZnodeData(w.Path, w.Data, func() []byte {
		stored, _ := t.Node(w.Path, ztree.Observer{})
		return stored.Data
	})
}

// enforceQuotas marks a command for quota checks if they are enabled.
func (b *Backend) enforceQuotas(c *statepb.Command) {
	if !b.cfg.EnforceQuotas {
		return
	}
	switch body := c.GetBody().(type) {
	case *statepb.Command_CreateZnode:
		body.CreateZnode.Quota = true
	case *statepb.Command_SetZnode:
		body.SetZnode.Quota = true
	}
}

// policyError rejects topic deletion if it is disabled, and invalid configurations. In Kafka only the
// tools validate those; its brokers log the error and then fail to restart.
func (b *Backend) policyError(v *state.View, c *statepb.Command) (statepb.Code, string) {
	if b.cfg.CheckDeletion != nil && c.GetDeleteTopic() != nil {
		if err := b.cfg.CheckDeletion(); err != nil {
			return statepb.Code_NO_AUTH, err.Error()
		}
	}
	set := c.GetSetConfig()
	if len(set.GetEntries()) == 0 {
		return statepb.Code_OK, ""
	}
	changed := changedEntries(v, set)
	var wrong []error
	if b.cfg.CheckSetting != nil && set.Type == "topics" {
		for _, e := range changed {
			wrong = append(wrong, b.cfg.CheckSetting(e.Name, e.Value))
		}
	}
	err := errors.Join(wrong...)
	if err == nil && b.cfg.CheckConfig != nil {
		err = b.cfg.CheckConfig(v, set, changed)
	}
	if err != nil {
		return statepb.Code_INVALID, err.Error()
	}
	return statepb.Code_OK, ""
}

// changedEntries returns the entries that are not stored yet. Tools write back the whole configuration,
// so an invalid entry from a migration or an earlier release must not block other changes.
func changedEntries(v *state.View, set *statepb.SetConfig) []*statepb.ConfigEntry {
	row, ok := v.Config(set.Type, set.Name)
	if !ok {
		return set.Entries
	}
	stored := make(map[state.KV]bool, len(row.Entries))
	for _, kv := range row.Entries {
		stored[kv] = true
	}
	return slices.DeleteFunc(slices.Clone(set.Entries), func(e *statepb.ConfigEntry) bool {
		return stored[state.KV{Name: e.Name, Value: e.Value}]
	})
}

// znodeSpaceError returns an error message if the write would grow the znodes beyond MaxZnodeBytes, or else "".
func (b *Backend) znodeSpaceError(v *state.View, w *ztree.Write, c *statepb.Command) string {
	storesZnode := c.GetCreateZnode() != nil || c.GetSetZnode() != nil || c.GetSetAcl() != nil || c.GetClaimOwner() != nil
	if !storesZnode || b.cfg.MaxZnodeBytes == 0 {
		return ""
	}
	limit := v.SharedLimit(usage.ZnodesKey, b.cfg.MaxZnodeBytes)
	most := limit
	if ztree.Kafkas(w.Path) { // a write to Kafka's own znodes, such as a consumer's, may go up to twice the limit
		most *= 2
	}
	next := state.Znode{Data: w.Data}
	for _, a := range w.ACL {
		next.ACL = append(next.ACL, state.ACL(a))
	}
	free := most - v.ZnodeBytes()
	size := next.Size() + len(w.Path)
	if size > free {
		path := w.Path
		if w.Sequential { // the znode is charged by its final name, in which any counter is alike
			path += "0000000000"
		}
		free += v.ZnodeHeadroom(path, size, limit)
	}
	if size <= free { // fits even as a new znode
		return ""
	}
	// An existing znode needs space only for its growth, and may always shrink.
	if z, there := v.Znode(w.Path); there {
		switch w.Op {
		case jute.OpSetACL:
			next.Data = z.Data
		case jute.OpSetData:
			next.ACL = z.ACL
		}
		if next.Size()-z.Size() <= max(free, 0) {
			return ""
		}
	}
	return fmt.Sprintf("znodes use %d bytes, and zookeeper.max.bytes is %d: delete znodes or raise the limit on the brokers",
		v.ZnodeBytes(), limit)
}
