package zkimport

import (
	"context"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// shape classifies a copied znode for the tree walk.
type shape int

const (
	leaf   shape = iota // has no children to copy
	branch              // has children on at least one side
	gone                // does not exist at the source
)

// copy updates one znode at the target to match the source, or records why it was skipped. A skipped
// znode counts as a leaf, so the walk skips its descendants too.
func (im *Import) copy(ctx context.Context, e entry) (shape, error) {
	skip := func(why reason) (shape, error) {
		im.left.add(why, e.path)
		return leaf, nil
	}
	if why := im.exclusion(e.path); why != 0 {
		return skip(why)
	}
	n, code, err := im.From.node(ctx, e.path)
	if err != nil {
		return gone, err
	}
	if im.isKafkaPath(e.path) {
		why, err := im.lostProtection(ctx, e.path, n)
		if err != nil {
			return leaf, err
		}
		if why != 0 {
			return skip(why)
		}
		// The source's ACL of a Kafka path is not copied.
		n.ACL = nil
	}
	switch {
	case code == jute.NoNode:
		return gone, nil
	case code != jute.OK:
		return skip(unreadable)
	case n.Ephemeral:
		if im.seenAtSource(e.path) { // it replaced a persistent znode that was already copied
			err = im.remove(ctx, e.path)
		}
		im.left.add(ephemeral, e.path)
		return leaf, err
	case slices.ContainsFunc(n.ACL, isMaskedDigest):
		return skip(hidden)
	}
	if alias, _ := im.cutRoot(e.path); alias != "" {
		shadowed, err := im.isShadowed(ctx, e.path)
		if err != nil {
			return leaf, err
		}
		if shadowed {
			return skip(aliasConflict)
		}
	}
	im.Figures.Compared.Add(1)
	if im.seen != nil {
		im.seen.Store(e.path, true)
	}
	previous, why, err := im.put(ctx, e, n)
	if err != nil {
		return leaf, err
	}
	if why != 0 {
		return skip(why)
	}
	im.left.forget(e.path)
	if n.Children == 0 && previous.Children == 0 {
		return leaf, im.raiseCounter(ctx, e.path, n.Creates, previous.Creates)
	}
	return branch, nil
}

// isMaskedDigest reports whether ZooKeeper has replaced the password hash of an ACL entry with "x",
// as it does for a client without ADMIN permission. Nobody could authenticate against a copy.
func isMaskedDigest(a jute.ACL) bool {
	return a.Scheme == "digest" && strings.HasSuffix(a.ID, ":x")
}

// exclusion returns the reason why path is excluded from the import, or 0 if it is not.
func (im *Import) exclusion(path string) reason {
	if within(im.From.at(path), "/zookeeper") {
		return zooKeeperInternal
	}
	_, canonical := im.cutRoot(path)
	isRequestedSetting := im.KafkaSettings && isSettingPath(canonical)
	switch {
	case within(canonical, "/zookeeper"):
		return zooKeeperInternal
	case im.isKafkaPath(path) && !isRequestedSetting:
		return kafkaMetadata
	}
	return 0
}

func within(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }
