package zkimport

import (
	"context"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

// The target's root may have other names (zookeeper.chroots). Then /app and /kafka/app are one node there, and two at the source.

// cutRoot is the name of the root that a path is below at the target, "" for its own, and the path that is meant there.
func (im *Import) cutRoot(path string) (root, at string) {
	at = im.To.Chroot + path
	for name := range im.roots.Range {
		if root := name.(string); within(at, root) {
			return root, at[len(root):]
		}
	}
	return "", at
}

// ofAnother tells whether the target's node at a path stands for another path of the source. Each child of the root, with all below it, stands for the
// first of its names that the source has.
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
