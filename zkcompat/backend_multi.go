package zkcompat

import (
	"context"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// How Backend turns a transaction (a multi request, see multi.go) into one metadata command. It plans
// each write in a dry run on the local view (rehearse), proposes the resulting subcommands together, and
// maps their results back to the writes (settle). If the metadata changed in between, it plans again.

// maxQuotaMultiOps limits a transaction that creates a quota. It suffices for the quota's path,
// limits and stats znodes.
const maxQuotaMultiOps = 10

// Multi applies all writes or none. It calls examine for each write with the tree that the preceding ones
// produce; a code other than OK fails the transaction. It returns one result per write, up to the first
// failure. The group coordinator never holds it.
//
// It proposes even if an operation fails in the dry run, because concurrent writes may change that outcome.
func (b *Backend) Multi(ctx context.Context, c Caller, ws []ztree.Write, examine func(ztree.Tree, *ztree.Write) jute.Code) ([]Result, error) {
	if len(ws) > maxQuotaMultiOps && slices.ContainsFunc(ws, makesQuota) {
		reason := fmt.Sprintf("a transaction that creates a quota is limited to %d operations: split it", maxQuotaMultiOps)
		return []Result{{Code: jute.BadArguments, Index: b.view.Load().Index(), Reason: reason}}, nil
	}
	end, err := b.throttleQuotaCreation(ctx, ws...)
	if err != nil {
		return nil, err
	}
	defer end()
	for try := range maxReplans {
		t := b.rehearse(c, ws, examine)
		// The dry run alone has decided something if there is nothing to propose, if a write has a result but
		// no subcommand, or if a plan omits what the local view does not call for.
		decidedLocally := len(t.command.Parts) == 0 || len(t.parts) < len(t.results) || t.needsCurrentTree
		if decidedLocally && try == 0 { // a local decision must reflect all acknowledged writes
			if _, err := b.Sync(ctx); err != nil {
				return nil, err
			}
			continue
		}
		if len(t.command.Parts) == 0 {
			return t.results, nil
		}
		r, err := b.propose(ctx, &statepb.Command{
			Origin: c.origin(),
			Body:   &statepb.Command_Multi{Multi: &t.command},
		})
		if err != nil {
			return nil, err
		}
		if t.settle(ws, r) {
			return t.results, nil
		}
	}
	return nil, fmt.Errorf("zkcompat: transaction of %d operations keeps conflicting with concurrent changes", len(ws))
}

// transaction is the plan for a multi.
type transaction struct {
	command          statepb.Multi
	parts            []part   // parallel to command.Parts
	results          []Result // one per write; the last may be a failure
	repeats          []int    // indexes of writes that repeat an earlier write's topic assignment
	needsCurrentTree bool     // some plan is ztree.Plan.NeedsCurrentTree
}

// part links a subcommand to the index of its write.
type part struct {
	write int
	plan  ztree.Plan
	then  bool // the subcommand is plan.Then, whose result is not reported
}

// maxTopics limits the topics that one transaction creates or deletes. Each requires a scan of all
// groups, during which every node's state machine is blocked.
const maxTopics = 100

// maxMultiACLBytes limits the total size of a transaction's ACLs after "auth" entries are expanded.
const maxMultiACLBytes = 4 << 20

// rehearse plans a transaction by a dry run, in which each write sees the effects of earlier ones.
//
// A write's ztree.Plan usually has one Command. Without one, its Code is the result, and Unchanged the Stat of a
// write that changes nothing. Then is a second command that must follow the first, and ToleratedError a code that
// counts as success. Judged names the version of the znode ACL that authorized the write.
func (b *Backend) rehearse(c Caller, ws []ztree.Write, examine func(ztree.Tree, *ztree.Write) jute.Code) *transaction {
	before := b.view.Load() // never older than what the session has seen
	dryRun := before.Rehearse()
	aclChecked := map[string]bool{} // znodes whose ACL an earlier part already has the state machine recheck
	t := &transaction{}
	refuse := func(r Result) *transaction {
		r.Index = before.Index()
		t.results = append(t.results, r)
		t.command.Parts = nil
		return t
	}
	topics, totalACLBytes := 0, 0
	for i, w := range ws {
		now := ztree.New(dryRun.View())
		if code := examine(now, &w); code != jute.OK {
			return refuse(Result{Code: code})
		}
		totalACLBytes += aclBytes(w.ACL...)
		if totalACLBytes > maxMultiACLBytes {
			return refuse(Result{
				Code:   jute.BadArguments,
				Reason: fmt.Sprintf("the ACLs in a transaction are limited to %d bytes: split it", maxMultiACLBytes),
			})
		}
		plan := b.plan(now, &w)
		t.needsCurrentTree = t.needsCurrentTree || plan.NeedsCurrentTree
		if plan.Command == nil {
			if res := result(plan, &statepb.Result{Code: plan.Code, Text: plan.Text}); res.Code != jute.OK {
				return refuse(res)
			}
			t.results = append(t.results, Result{Path: plan.Path, Stat: plan.Unchanged, Index: before.Index()})
			if plan.Unchanged != nil && plan.Unchanged.Mzxid > int64(before.ZXID()) { // this Stat exists only in the dry run
				t.results[i].Stat = nil
				t.repeats = append(t.repeats, i)
			}
			continue
		}
		if plan.Command.GetCreateTopic() != nil || plan.Command.GetDeleteTopic() != nil {
			topics++
			if topics > maxTopics {
				return refuse(Result{
					Code:   jute.BadArguments,
					Reason: fmt.Sprintf("a transaction can create or delete at most %d topics: split it", maxTopics),
				})
			}
		}
		t.results = append(t.results, Result{Path: plan.Path, Index: before.Index()})
		r := dryRun.Do(int64(c.Session), plan.Command)
		// The error counts as success, as for the deletion of a missing topic. The subcommand is omitted,
		// because it would fail the whole command.
		if r.Code == plan.ToleratedError && r.Code != statepb.Code_OK {
			continue
		}
		if w.Judged != nil && !aclChecked[w.Judged.Path] {
			plan.Command.Judged = before.Judged(w.Judged.Path)
			aclChecked[w.Judged.Path] = true
		}
		t.command.Parts = append(t.command.Parts, plan.Command)
		t.parts = append(t.parts, part{write: i, plan: plan})
		if r.Code != statepb.Code_OK {
			// The later writes are not planned. If this one succeeds after all, the command is STALE.
			t.command.Unfinished = i < len(ws)-1
			break
		}
		if plan.Then != nil {
			dryRun.Do(int64(c.Session), plan.Then)
			t.command.Parts = append(t.command.Parts, plan.Then)
			t.parts = append(t.parts, part{write: i, then: true})
		}
	}
	return t
}

// fillRepeatStats gives each repeated write the Stat of the previous write to the same znode.
func (t *transaction) fillRepeatStats(ws []ztree.Write) {
	last, left := map[string]*ztree.Stat{}, t.repeats
	for i := 0; len(left) > 0; i++ {
		if res := &t.results[i]; i == left[0] {
			res.Stat, left = last[ws[i].Path], left[1:]
		} else if res.Stat != nil {
			last[ws[i].Path] = res.Stat
		}
	}
}

// settle fills t.results from the command's result. It returns false if the transaction must be
// replanned.
func (t *transaction) settle(ws []ztree.Write, r *statepb.Result) bool {
	switch r.Code {
	case statepb.Code_STALE:
		return false
	case statepb.Code_SESSION_EXPIRED, statepb.Code_SESSION_MOVED:
		t.results = []Result{{Code: codeOf(r.Code), Index: id.Index(r.Index)}}
		return true
	case statepb.Code_OK:
		for i, p := range t.parts {
			if p.then {
				continue
			}
			t.results[p.write] = result(p.plan, r.Parts[i])
			t.results[p.write].Index = id.Index(r.Index)
		}
		t.fillRepeatStats(ws)
		t.results[len(t.results)-1].zxid = id.ZXID(r.Zxid)
		return true
	}
	// r.Value is the index of the subcommand that failed. If its error counts as success, the metadata has
	// changed since the dry run, and the next plan omits it.
	refused := t.parts[r.Value]
	if r.Code == refused.plan.ToleratedError {
		return false
	}
	t.results = append(t.results[:refused.write], result(refused.plan, r))
	return true
}
