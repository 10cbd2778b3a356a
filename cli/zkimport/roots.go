package zkimport

import (
	"context"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

// The target's root may have aliases (zookeeper.chroots). /app and /kafka/app are then one znode at
// the target but two at the source.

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
	if at == "" || len(roots) == 1 {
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
