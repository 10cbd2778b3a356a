package zkimport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// put creates or updates the target's znode to match n, and returns its previous state. why is 0 unless the
// target's znode is left different for a reason that must be reported. The root and its aliases are never
// written: put adds such a path to im.roots instead.
func (im *Import) put(ctx context.Context, e entry, n Node) (here Node, why reason, err error) {
	for {
		here, code := Node{}, jute.NoNode
		// Listings omit root aliases (see roots.go), and a dry run gets no NodeExists to reveal them.
		if !e.missing || im.DryRun {
			if here, code, err = im.target().node(ctx, e.path); err != nil {
				return here, 0, err
			}
		}
		e.missing = false
		switch {
		case code == jute.NoNode:
			code, err = im.create(ctx, e, n)
			if err == nil && code == jute.NodeExists {
				continue // a retry after a connection loss, or a concurrent create
			}
			return Node{}, reasonFor(code), err
		case code != jute.OK:
			return here, reasonFor(code), nil
		case here.isRootOrAlias():
			im.roots.Store(im.To.Chroot+e.path, true)
			return here, 0, nil
		case here.Ephemeral:
			return here, occupied, nil
		case im.isKafkaPath(e.path) && sameSetting(n.Data, here.Data):
			return here, 0, nil
		}
		if !sameData(here.Data, n.Data) {
			set := &jute.SetDataRequest{Path: im.To.at(e.path), Data: n.Data, Version: -1}
			code, err = im.change(ctx, "data", e.path, jute.OpSetData, set)
		}
		// The ACL comes last, because the new one may deny further writes.
		if err == nil && code == jute.OK && !sameACL(here.ACL, n.ACL) {
			set := &jute.SetACLRequest{Path: im.To.at(e.path), ACL: orOpen(n.ACL), Version: -1}
			code, err = im.change(ctx, "ACL", e.path, jute.OpSetACL, set)
		}
		// A client of the target has deleted the znode since the read, so the next pass creates it.
		if err == nil && code == jute.NoNode {
			continue
		}
		return here, reasonFor(code), err
	}
}

// sameData distinguishes null from empty data, as ZooKeeper does.
func sameData(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }

// orOpen replaces an empty ACL with the open ACL that it stands for.
func orOpen(acl []jute.ACL) []jute.ACL {
	if len(acl) == 0 {
		return jute.OpenACL
	}
	return acl
}

func (im *Import) create(ctx context.Context, e entry, n Node) (jute.Code, error) {
	im.plan("create", e.path)
	if im.DryRun {
		im.created(e)
		return jute.OK, nil
	}
	part := jute.Part{Op: jute.OpCreate}
	c := jute.CreateRequest{Path: im.To.at(e.path), Data: n.Data, ACL: orOpen(n.ACL)}
	switch {
	case n.Container:
		c.Flags = jute.FlagContainer
		part = jute.Part{Op: jute.OpContainer, Record: &c}
	case n.TTL > 0:
		c.Flags = jute.FlagTTL
		part = jute.Part{Op: jute.OpCreateTTL, Record: &jute.CreateTTLRequest{CreateRequest: c, TTL: n.TTL}}
	default:
		part.Record = &c
	}
	code, err := im.createBatched(ctx, part)
	if err == nil && code == jute.OK {
		im.created(e)
	}
	return code, err
}

// created counts a create. It has also advanced the parent's sequence counter at the target, which
// copyChildren learns from made.
func (im *Import) created(e entry) {
	im.Figures.Created.Add(1)
	if e.in != nil {
		e.in.made.Add(1)
	}
}

func (im *Import) change(ctx context.Context, what, path string, op jute.Op, r zkclient.Request) (jute.Code, error) {
	im.plan("change the "+what+" of", path)
	code := jute.OK
	if !im.DryRun {
		var err error
		if code, err = im.write(ctx, op, r); err != nil {
			return code, err
		}
	}
	if code == jute.OK {
		im.Figures.Changed.Add(1)
	}
	return code, nil
}

// raiseCounter raises the target's sequence counter (here) to the source's (creates), so that
// sequential znodes continue the source's numbering.
func (im *Import) raiseCounter(ctx context.Context, path string, creates, here int32) error {
	if creates <= here || im.isKafkaPath(path) {
		return nil
	}
	im.plan(fmt.Sprintf("raise the counter to %d of", creates), path)
	if !im.DryRun {
		code, err := im.write(ctx, jute.OpRaiseCounter, &jute.PathVersion{Path: im.To.at(path), Version: creates})
		switch {
		case err != nil:
			return err
		case code == jute.NoNode:
			return nil
		case code == jute.Unimplemented:
			return errNoCounters
		case code != jute.OK:
			im.left.add(counterRejected, path)
			return nil
		}
	}
	im.Figures.Counters.Add(1)
	return nil
}

var errNoCounters = errors.New("the target cannot import sequence counters, so locks and queues would break: " +
	"it must be barnabas")

// remove deletes a subtree at the target, except for ephemeral znodes and their ancestors.
func (im *Import) remove(ctx context.Context, dir string) error {
	if im.survivesDelete(dir) {
		return nil
	}
	n, code, err := im.target().node(ctx, dir)
	switch {
	case err != nil:
		return err
	case code == jute.NoNode:
		im.left.forget(dir)
		return nil
	case code == jute.OK && n.Ephemeral:
		im.left.add(targetOnly, dir)
		return nil
	}
	names, _, _, err := im.target().children(ctx, dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := im.remove(ctx, path.Join(dir, name)); err != nil {
			return err
		}
	}
	im.plan("delete", dir)
	code = jute.OK
	if !im.DryRun {
		code, err = im.write(ctx, jute.OpDelete, &jute.PathVersion{Path: im.To.at(dir), Version: -1})
		if err != nil {
			return err
		}
	}
	switch code {
	case jute.OK, jute.NoNode:
	case jute.NotEmpty: // a descendant was kept
		im.left.add(targetOnly, dir)
		return nil
	default:
		im.left.add(reasonFor(code), dir)
		return nil
	}
	im.Figures.Deleted.Add(1)
	im.left.forget(dir)
	if im.seen != nil {
		im.seen.Delete(dir)
	}
	return nil
}
