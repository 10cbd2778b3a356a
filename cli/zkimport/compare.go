package zkimport

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// directory is a znode that has children at the source, the target or both.
type directory struct {
	path          string
	names         []string        // children at the source
	atTarget      map[string]bool // children at the target; nil if it could not be listed
	extras        []string        // paths that only the target has
	creates       int32           // the source's sequence counter when names was read
	targetCreates int32           // the target's sequence counter when it was listed
	made          atomic.Int32    // children that the import has created since
}

// entry is a znode to compare.
type entry struct {
	path    string
	in      *directory // the parent, for counting creates; may be nil
	missing bool       // absent from the target's listing of the parent
}

// Compare walks the tree once, breadth first, and updates the target to match the source.
func (im *Import) Compare(ctx context.Context) error {
	im.left.clear()
	if err := im.From.sync(ctx); err != nil {
		return err
	}
	if err := im.catchUp(ctx); err != nil {
		return err
	}
	if err := im.prepareChroot(ctx); err != nil {
		return err
	}
	if err := im.copyTop(ctx); err != nil {
		return err
	}
	// The keys are canonical paths, because the walk meets a znode once more under each root alias
	// (see roots.go).
	extras := map[string]string{}
	for level := []string{im.Path}; len(level) > 0; {
		dirs, err := im.listAll(ctx, level)
		if err != nil {
			return err
		}
		for _, d := range dirs {
			for _, p := range d.extras {
				_, canonical := im.cutRoot(p)
				extras[canonical] = p
			}
		}
		level, err = im.copyChildren(ctx, dirs)
		if err != nil {
			return err
		}
	}
	// Deletions come last. Until all root aliases are known, a znode that was copied under one of
	// them would seem to exist only at the target.
	return zkclient.Each(ctx, slices.Collect(maps.Values(extras)), im.handleTargetOnly)
}

// listAll lists the znodes of one level concurrently.
func (im *Import) listAll(ctx context.Context, level []string) ([]*directory, error) {
	var mu sync.Mutex
	dirs := make([]*directory, 0, len(level))
	err := zkclient.Each(ctx, level, func(ctx context.Context, path string) error {
		d, err := im.list(ctx, path)
		if d != nil {
			mu.Lock()
			dirs = append(dirs, d)
			mu.Unlock()
		}
		return err
	})
	return dirs, err
}

// copyChildren copies the children of dirs concurrently, and returns those that have children.
func (im *Import) copyChildren(ctx context.Context, dirs []*directory) (branches []string, err error) {
	var children []entry
	for _, d := range dirs {
		for _, name := range d.names {
			children = append(children, entry{path: path.Join(d.path, name), in: d, missing: !d.atTarget[name]})
		}
	}
	var mu sync.Mutex
	err = zkclient.Each(ctx, children, func(ctx context.Context, e entry) error {
		is, err := im.copy(ctx, e)
		if is == branch {
			mu.Lock()
			branches = append(branches, e.path)
			mu.Unlock()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	// Raise the counters only after creating the children, because each create increments them.
	err = zkclient.Each(ctx, dirs, func(ctx context.Context, d *directory) error {
		return im.raiseCounter(ctx, d.path, d.creates, d.targetCreates+d.made.Load())
	})
	return branches, err
}

// prepareChroot creates the target's chroot, if it has one, and notes whether that is a root alias.
func (im *Import) prepareChroot(ctx context.Context) error {
	if im.To.Chroot == "" {
		return nil
	}
	if !im.DryRun {
		for _, p := range pathsDownTo(strings.Trim(im.To.Chroot, "/")) {
			code, err := im.write(ctx, jute.OpCreate, &jute.CreateRequest{Path: p, ACL: jute.OpenACL})
			if err != nil {
				return err
			}
			if code != jute.OK && code != jute.NodeExists {
				return fmt.Errorf("cannot create the chroot %s: %v", p, code)
			}
		}
	}
	chroot, code, err := im.target().node(ctx, "/")
	if err != nil {
		return err
	}
	if code == jute.OK && chroot.isRootOrAlias() {
		im.roots.Store(im.To.Chroot, true)
	}
	return nil
}

// copyTop copies Path itself, and those of its ancestors that the target lacks.
func (im *Import) copyTop(ctx context.Context) error {
	n, code, err := im.From.node(ctx, im.Path)
	switch {
	case err != nil:
		return err
	case code != jute.OK:
		return fmt.Errorf("%s cannot be read at the source: %v", im.From.at(im.Path), code)
	case im.Path == "/":
		if len(n.Data) > 0 || !sameACL(n.ACL, nil) {
			im.left.add(root, "/")
		}
		return nil
	}
	for _, p := range pathsDownTo(im.Path[1:]) {
		if p != im.Path {
			_, code, err := im.target().node(ctx, p)
			if err != nil {
				return err
			}
			if code == jute.OK {
				continue
			}
		}
		if _, err := im.copy(ctx, entry{path: p}); err != nil {
			return err
		}
	}
	return nil
}

// pathsDownTo returns /a, /a/b and /a/b/c for a/b/c.
func pathsDownTo(relative string) (paths []string) {
	p := ""
	for name := range strings.SplitSeq(relative, "/") {
		p += "/" + name
		paths = append(paths, p)
	}
	return paths
}

// list reads the children of dir on both sides. It returns nil if there is nothing to compare.
func (im *Import) list(ctx context.Context, dir string) (*directory, error) {
	names, creates, code, err := im.From.children(ctx, dir)
	if err != nil {
		return nil, err
	}
	switch code {
	case jute.OK:
	case jute.NoNode:
		return nil, nil // deleted concurrently; handled through its parent
	default:
		im.left.add(unreadable, dir)
		return nil, nil
	}
	d := &directory{path: dir, names: names, creates: creates}
	here, had, code, err := im.target().children(ctx, dir)
	d.targetCreates = had
	if err != nil || code != jute.OK {
		return d, err
	}
	slices.Sort(names)
	d.atTarget = make(map[string]bool, len(here))
	for _, name := range here {
		d.atTarget[name] = true
		p := path.Join(dir, name)
		_, atSource := slices.BinarySearch(names, name)
		if !atSource && im.exclusion(p) == 0 {
			d.extras = append(d.extras, p)
		}
	}
	return d, nil
}

// handleTargetOnly deletes a znode that exists only at the target if Delete is set or the source had
// it earlier. Otherwise its origin is unknown, so it is kept and reported.
func (im *Import) handleTargetOnly(ctx context.Context, path string) error {
	if shadowed, err := im.isShadowed(ctx, path); err != nil || shadowed {
		return err
	}
	if im.Delete || im.seenAtSource(path) {
		return im.remove(ctx, path)
	}
	im.left.add(targetOnly, path)
	return nil
}

// seenAtSource reports whether the source has had path since Follow began.
func (im *Import) seenAtSource(path string) bool {
	if im.seen == nil {
		return false
	}
	_, ok := im.seen.Load(path)
	return ok
}
