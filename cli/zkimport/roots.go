package zkimport

import (
	"context"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// A root alias is a path under which the target serves its whole tree a second time, for clients
// that use a chroot (zookeeper.chroots). With the alias /kafka, /app and /kafka/app are one znode at
// the target but two at the source. The canonical path of a znode is that without an alias: /app.
//
// The target's listings omit its aliases, so the import finds each only when it reads that path.

// isRootOrAlias reports whether a znode of the target is its root, the only one without a czxid.
func (n Node) isRootOrAlias() bool { return n.czxid == 0 }

// cutRoot splits the target's path into a root alias ("" if none) and the canonical path.
func (im *Import) cutRoot(path string) (root, at string) {
	at = im.To.Chroot + path
	for name := range im.roots.Range {
		if root := name.(string); within(at, root) {
			return root, at[len(root):]
		}
	}
	return "", at
}

// isShadowed reports whether the target's znode at path is copied from a different source path. Each
// top-level subtree is copied from the first alias, in sorted order, under which the source has it.
func (im *Import) isShadowed(ctx context.Context, path string) (bool, error) {
	own, at := im.cutRoot(path)
	roots := []string{""}
	for name := range im.roots.Range {
		roots = append(roots, name.(string))
	}
	hasAliases := len(roots) > 1
	if at == "" || !hasAliases {
		return false, nil
	}
	slices.Sort(roots)
	child, _, _ := strings.Cut(at[1:], "/")
	for _, root := range roots {
		if !within(root, im.To.Chroot) {
			continue
		}
		_, code, err := im.From.node(ctx, root[len(im.To.Chroot):]+"/"+child)
		if err != nil || code != jute.NoNode {
			return root != own, err
		}
	}
	return false, nil
}
