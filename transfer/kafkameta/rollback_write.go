package kafkameta

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// This file writes a planned Rollback to the ZooKeeper ensemble that was adopted. Applications and other
// Kafka clusters may have kept using that ensemble, so each znode is treated by its owner:
//
//   - Kafka's own znodes, inside the chroot, become what the plan says. Those through which brokers
//     coordinate stay, except for requests to delete a topic.
//   - Foreign znodes were not adopted, and are not deleted. They belong to another cluster or to a topic that
//     the adoption excluded, or are shadowed: they lie outside the chroot, under a top-level name that also
//     exists inside. The step protectExcluded edits the ISRs and settings of excluded topics, so that a broker
//     that returns without logs cannot lead them (rollback_excluded.go).
//   - The subtrees in Servers.Omitted were left in ZooKeeper. They are not read, so they are not deleted, and
//     they are not written.
//   - Another application's znode is merged. FirstZxid follows the last zxid that was adopted, so on either side a
//     zxid of at least FirstZxid shows a change since. If both sides have written the data, the later write
//     wins. A write of the data beats a deletion, whichever came first. The ACL is taken from barnabas if its
//     version is higher there, or if barnabas has created the znode since the adoption.
//
// Every step can be repeated. The marker at rollbackPath is written last, and ends all later calls early.
// ACLs that would lock the writer out are completed just before it (rollback_acls.go).

// registrationWait exceeds ZooKeeper's default maximum session timeout: a restarted ensemble
// revives the sessions of killed brokers.
const registrationWait = 45 * time.Second

// Write makes a running ZooKeeper match the plan and returns the number of changes. Kafka must be
// stopped. Write can be interrupted and repeated; once it is complete it changes nothing more.
// Outside Kafka's znodes it keeps what applications have written to ZooKeeper since the adoption.
func (r *Rollback) Write(ctx context.Context, servers zkclient.Servers) (changes int, err error) {
	if err := blockers(r.Findings); err != nil {
		return 0, err
	}
	servers.Chroot = ""
	w := &writer{Rollback: r}
	w.connect(ctx, servers)
	defer w.zk.Close()
	marker := r.Chroot + rollbackPath
	stored, _, err := w.zk.Node(ctx, marker)
	if err != nil {
		return 0, err
	}
	if bytes.Equal(stored.Data, r.Znodes[marker].Data) { // complete, and Kafka may have run since
		return 0, nil
	}
	steps := []func(context.Context) error{w.awaitBrokers, w.read, w.deleteObsolete, w.putAll, w.protectExcluded, w.markWritten, w.removeKeys}
	if bytes.Equal(stored.Data, w.writtenMarker()) { // the znodes may be unreadable already
		steps = []func(context.Context) error{w.removeKeys}
		w.found = map[string]zkclient.Node{marker: stored}
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return int(w.changes.Load()), err
		}
	}
	err = w.put(ctx, marker)
	return int(w.changes.Load()), err
}

// writer has the state of one call of Write. Its steps run one after another, and read sets source and found.
// The requests of a step may run in parallel, and then modify no field but the atomic counter.
type writer struct {
	*Rollback
	zk      *zkclient.Ensemble
	source  *Cluster                 // as ZooKeeper has it now
	found   map[string]zkclient.Node // before the first change, by absolute path
	key     []jute.ACL               // admits this writer; nil unless a znode needs it
	changes atomic.Int64
}

func (w *writer) awaitBrokers(ctx context.Context) error {
	for deadline := time.Now().Add(registrationWait); ; {
		ids, _, _, err := w.zk.Children(ctx, w.Chroot+"/brokers/ids")
		if err != nil || len(ids) == 0 {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("brokers are registered in ZooKeeper (%s): stop Kafka and barnabas on all hosts, and run only ZooKeeper", listSorted(ids))
		}
		if !clock.Sleep(ctx, 250*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (w *writer) read(ctx context.Context) error {
	tree, err := w.zk.Tree(ctx)
	if err != nil {
		return err
	}
	c, err := Parse(tree, w.Chroot)
	if err != nil {
		return err
	}
	if c.ID() != w.ClusterID {
		return wrongEnsemble(c.ID(), w.ClusterID)
	}
	w.source = c
	w.found = tree.Nodes
	for _, hidden := range tree.Unreadable {
		if _, own := w.kafkaPath(hidden); own && !w.foreign(hidden) {
			return refused("read", hidden, jute.NoAuth)
		}
		w.found[hidden] = zkclient.Node{Ephemeral: true} // so it is never deleted, and writing it fails
	}
	return nil
}

// foreign reports whether a znode was not adopted, and must stay as it is.
func (w *writer) foreign(at string) bool {
	inside, own := w.kafkaPath(at)
	if w.source.ofOtherCluster(at) || w.source.shadowed(at) {
		return true
	}
	return own && ofTopics(inside, w.Excluded)
}

// kafkaPath returns the path inside the chroot, if the znode is one of Kafka's.
func (r *Rollback) kafkaPath(absolute string) (string, bool) {
	at := strings.TrimPrefix(absolute, r.Chroot)
	return at, below(absolute, r.Chroot) && (ztree.Kafkas(at) || at == rollbackPath)
}

// addWithParents adds a path and its ancestors to a set.
func addWithParents(set map[string]bool, at string) {
	for ; at != "/" && !set[at]; at = path.Dir(at) {
		set[at] = true
	}
}

// byDepth groups paths by depth, so that each level can be changed in parallel.
func byDepth(set map[string]bool) (levels [][]string) {
	for at := range set {
		depth := strings.Count(at, "/")
		for len(levels) <= depth {
			levels = append(levels, nil)
		}
		levels[depth] = append(levels[depth], at)
	}
	return levels
}

// deleteObsolete deletes the znodes that were deleted in barnabas.
func (w *writer) deleteObsolete(ctx context.Context) error {
	kept, obsolete := map[string]bool{"/": true}, map[string]bool{}
	for at := range w.Znodes {
		addWithParents(kept, at)
	}
	for at, n := range w.found {
		if w.survives(at, n) {
			addWithParents(kept, at)
		}
		obsolete[at] = true
	}
	maps.DeleteFunc(obsolete, func(at string, _ bool) bool { return kept[at] })
	for _, level := range slices.Backward(byDepth(obsolete)) {
		err := zkclient.Each(ctx, level, func(ctx context.Context, at string) error {
			_, err := w.call(ctx, "delete", at, jute.OpDelete, &jute.PathVersion{Path: at, Version: -1}, jute.NoNode)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// survives reports whether a znode that is found in ZooKeeper stays even if the plan lacks it.
func (w *writer) survives(at string, n zkclient.Node) bool {
	inside, own := w.kafkaPath(at)
	switch {
	case w.foreign(at):
		return true
	case own && below(inside, "/admin/delete_topics"):
		return false // it would delete a topic that was created since
	case n.Ephemeral:
		return true // it belongs to a live session, or is unreadable
	case at == state.ServersPath:
		return true // ZooKeeper's own list of its servers
	case own:
		return isCoordination(inside) || state.IsRoot(inside) // the plan does not cover these
	case n.Mzxid >= w.FirstZxid:
		return true // its application has written it to ZooKeeper since the adoption
	}
	return ztree.Kafkas(at) // outside the chroot, such a name was not adopted
}

// putAll writes parents before children, and then raises the sequence counters.
func (w *writer) putAll(ctx context.Context) error {
	wanted := map[string]bool{}
	var counters []string
	for at, n := range w.Znodes {
		// The other foreign znodes need no check. The plan puts a shadowed name inside the chroot, and a topic
		// that barnabas has created does not count as excluded.
		if w.source.ofOtherCluster(at) || w.zk.Omits(at) {
			continue
		}
		_, own := w.kafkaPath(at)
		old, exists := w.found[at]
		unchangedInBarnabas := !own && n.Mzxid < w.FirstZxid
		goneFromZooKeeper := !exists || old.Ephemeral // deleted, replaced by a session's znode, or unreadable
		if unchangedInBarnabas && goneFromZooKeeper {
			continue
		}
		addWithParents(wanted, at)
		ofApplication := !own && !within(at, "/zookeeper")
		// A counter with a larger gap stays as it is. The plan has warned of it (copyZnode).
		counterCanCatchUp := n.Creates > old.Creates && n.Creates-old.Creates <= maxCounterGap
		if ofApplication && counterCanCatchUp {
			counters = append(counters, at)
		}
	}
	delete(wanted, w.Chroot+rollbackPath)
	for _, level := range byDepth(wanted) {
		if err := zkclient.Each(ctx, level, w.put); err != nil {
			return err
		}
	}
	return zkclient.Each(ctx, counters, w.raiseCounter)
}

// put creates or updates a planned znode, or creates an empty parent of one.
func (w *writer) put(ctx context.Context, at string) (err error) {
	n, planned := w.Znodes[at]
	old, exists := w.found[at]
	_, own := w.kafkaPath(at)
	switch {
	case !exists:
		return w.create(ctx, at, n)
	case old.Ephemeral:
		return fmt.Errorf("the znode %s is ephemeral or unreadable in ZooKeeper: stop its client or supply credentials, then run the rollback again", at)
	case !planned:
		return nil
	}
	changedInBarnabas := n.Mzxid >= w.FirstZxid
	changedLaterInZooKeeper := old.Mzxid >= w.FirstZxid && old.Mtime > n.Mtime
	planWins := own || (changedInBarnabas && !changedLaterInZooKeeper)
	dataDiffers := !bytes.Equal(old.Data, n.Data) || (old.Data == nil) != (n.Data == nil) // null is not empty
	if planWins && dataDiffers {
		_, err = w.call(ctx, "write", at, jute.OpSetData, &jute.SetDataRequest{Path: at, Data: n.Data, Version: -1})
	}
	recreated := !own && n.Czxid >= w.FirstZxid
	aclSetInBarnabas := n.Aversion > old.Aversion || recreated // a new znode's ACL version starts again at 0
	if err == nil && aclSetInBarnabas && !slices.Equal(w.withoutKey(old.ACL), n.ACL) {
		_, err = w.call(ctx, "set the ACL of", at, jute.OpSetACL, &jute.SetACLRequest{Path: at, ACL: orOpen(w.withKey(n)), Version: -1})
	}
	return err
}

func orOpen(list []jute.ACL) []jute.ACL {
	if len(list) == 0 {
		return jute.OpenACL
	}
	return list
}

// kafkaACL is the ACL that Kafka would give a new znode: that of its topics, without public access
// to credentials. /consumers is always open.
func (w *writer) kafkaACL(at string) []jute.ACL {
	inside, own := w.kafkaPath(at)
	if !own || within(inside, "/consumers") {
		return nil
	}
	list := slices.Clone(w.found[w.Chroot+topicsPath].ACL)
	if ztree.Protected(ztree.Read, inside) {
		list = slices.DeleteFunc(list, func(a jute.ACL) bool { return a.Scheme == "world" })
	}
	return list
}

func (w *writer) create(ctx context.Context, at string, n zkclient.Node) error {
	n.ACL = w.withKey(n)
	if len(n.ACL) == 0 {
		n.ACL = w.kafkaACL(at)
	}
	plain := jute.CreateRequest{Path: at, Data: n.Data, ACL: orOpen(n.ACL)}
	special := plain
	code := jute.Unimplemented // until a container or TTL znode is created
	var err error
	if n.Container {
		special.Flags = jute.FlagContainer
		code, err = w.call(ctx, "create", at, jute.OpContainer, &special, jute.NodeExists, jute.Unimplemented)
	} else if n.TTL > 0 {
		special.Flags = jute.FlagTTL
		code, err = w.call(ctx, "create", at, jute.OpCreateTTL, &jute.CreateTTLRequest{CreateRequest: special, TTL: n.TTL}, jute.NodeExists, jute.Unimplemented)
	}
	if err == nil && code == jute.Unimplemented { // also where the server lacks these types
		_, err = w.call(ctx, "create", at, jute.OpCreate, &plain, jute.NodeExists)
	}
	return err
}

// raiseCounter creates and deletes a child until sequential names continue above barnabas's.
func (w *writer) raiseCounter(ctx context.Context, at string) error {
	child := at + rollbackPath
	pair := createAndDelete(child)
	for last := int32(-1); ; {
		n, code, err := w.zk.Node(ctx, at)
		gap := int(w.Znodes[at].Creates - n.Creates)
		if err != nil {
			return err
		}
		if code == jute.NoNode || gap <= 0 { // its application has deleted it, or it has caught up
			return nil
		}
		if n.Creates <= last { // the multi's parts were refused
			return refused("raise the sequence counter of", at, jute.NoAuth)
		}
		last = n.Creates
		// This keeps a multi far below ZooKeeper's request limit.
		pairs := min(gap, 1+maxZnodeBytes/16/(len(child)+50))
		if _, err := w.call(ctx, "raise the sequence counter of", at, jute.OpMulti, &jute.Multi{Parts: slices.Repeat(pair, pairs)}); err != nil {
			return err
		}
	}
}

// call makes one change. Requests are repeated after a lost connection, so some error codes mean success.
func (w *writer) call(ctx context.Context, action, at string, op jute.Op, r zkclient.Request, accepted ...jute.Code) (jute.Code, error) {
	reply, err := w.zk.Call(ctx, op, r)
	switch {
	case err != nil:
		return 0, fmt.Errorf("cannot %s the znode %s: %w", action, at, err)
	case reply.Code == jute.OK:
		w.changes.Add(1)
	case !slices.Contains(accepted, reply.Code):
		return 0, refused(action, at, reply.Code)
	}
	return reply.Code, nil
}

func refused(action, at string, code jute.Code) error {
	remedy := "check ZooKeeper's log"
	if code == jute.NoAuth {
		remedy = "supply credentials that its ACL allows, or those of ZooKeeper's superuser"
	}
	return fmt.Errorf("cannot %s the znode %s (%v): %s, then run the rollback again", action, at, code, remedy)
}
