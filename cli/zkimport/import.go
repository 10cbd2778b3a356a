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

	"github.com/barnabas-mq/barnabas/internal/zkclient"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

const connections = 32 // to the target: a server carries out the writes of one after another

// Config is what to copy where.
type Config struct {
	From   Source
	To     Servers
	Path   string // what is copied: this node and all below it
	Delete bool   // what is only at the target goes
	DryRun bool
	// KafkaSettings are copied too: those of topics, quotas, passwords and Kafka's access control lists.
	KafkaSettings bool
	// Planned is told what DryRun leaves undone, one thing at a time.
	Planned func(what, path string)
}

// Import copies a tree. Each comparison goes through all of it and writes what differs, so it can be ended at any moment and begun again.
type Import struct {
	Config
	to        [connections]*ensemble
	anonymous *ensemble     // at the target too, without a login
	next      atomic.Uint32 // of them
	seen      *sync.Map     // paths that the source has had, while it is followed; nil: it is not
	roots     sync.Map      // paths at the target that are other names of its root
	Figures   Figures
	left      leftovers

	batcher createBatcher

	planning sync.Mutex
}

// Figures count what was done.
type Figures struct {
	Compared, Created, Changed, Deleted, Counters atomic.Int64
}

func (f *Figures) changes() int64 {
	return f.Created.Load() + f.Changed.Load() + f.Deleted.Load() + f.Counters.Load()
}

func (f *Figures) String() string {
	return fmt.Sprintf("%d nodes compared, %d created, %d changed, %d deleted, %d counters raised", f.Compared.Load(), f.Created.Load(), f.Changed.Load(),
		f.Deleted.Load(), f.Counters.Load())
}

// New prepares an import and asks nothing yet. Close it.
func New(c Config) *Import {
	im := &Import{Config: c, anonymous: newEnsemble(c.To.withoutLogin(), 0, nil)}
	for i := range im.to {
		im.to[i] = newEnsemble(c.To, i, nil)
	}
	return im
}

// plan tells what DryRun leaves undone.
func (im *Import) plan(what, path string) {
	if im.DryRun && im.Planned != nil {
		im.planning.Lock()
		defer im.planning.Unlock()
		im.Planned(what, path)
	}
}

// Reach returns when the target answers, or none of its servers is there.
func (im *Import) Reach(ctx context.Context) error { return im.to[0].sync(ctx) }

// Close ends the sessions at the target.
func (im *Import) Close() {
	im.anonymous.client.Close()
	for _, e := range im.to {
		e.client.Close()
	}
}

// target is the connection whose turn it is.
func (im *Import) target() *ensemble { return im.to[im.next.Add(1)%connections] }

// catchUp has all connections show what was written by any.
func (im *Import) catchUp(ctx context.Context) error {
	return zkclient.Each(ctx, im.to[:], func(ctx context.Context, e *ensemble) error { return e.sync(ctx) })
}

// write asks the target for a change of a node. A request that the server would not read is answered here.
func (im *Import) write(ctx context.Context, op jute.Op, r zkclient.Request) (jute.Code, error) {
	if len(r.Append(nil))+8 > jute.MaxFrame {
		return tooLarge, nil
	}
	a, err := im.target().client.Call(ctx, op, r)
	return a.Code, err
}

// tooLarge is no code of a server's.
const tooLarge jute.Code = -1000

// directory is a node with children, on one side at least.
type directory struct {
	path          string
	names         []string // at the source
	atTarget      map[string]bool
	extras        []string     // paths that only the target has
	creates       int32        // there, when it had these names
	targetCreates int32        // creates at the target before
	made          atomic.Int32 // by us since
}

// entry is a node that is to be compared.
type entry struct {
	path    string
	in      *directory // nil: nobody counts
	missing bool       // the target had no such node a moment ago
}

// Compare goes through the whole tree once and makes the target as the source is.
func (im *Import) Compare(ctx context.Context) error {
	im.left.clear()
	if err := im.From.sync(ctx); err != nil {
		return err
	}
	if err := im.catchUp(ctx); err != nil {
		return err
	}
	if err := im.prepare(ctx); err != nil {
		return err
	}
	var mu sync.Mutex
	extras := map[string]string{} // one name for each node
	for level := []string{im.Path}; len(level) > 0; {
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
		if err != nil {
			return err
		}
		var nodes []entry
		for _, d := range dirs {
			for _, p := range d.extras {
				_, at := im.cutRoot(p)
				extras[at] = p
			}
			for _, name := range d.names {
				_, here := d.atTarget[name]
				nodes = append(nodes, entry{path.Join(d.path, name), d, !here})
			}
		}
		level = nil
		err = zkclient.Each(ctx, nodes, func(ctx context.Context, e entry) error {
			is, err := im.copy(ctx, e)
			if is == branch {
				mu.Lock()
				level = append(level, e.path)
				mu.Unlock()
			}
			return err
		})
		if err != nil {
			return err
		}
		// Only now are all children made that the source had counted: a number that is raised before would be too high after them.
		err = zkclient.Each(ctx, dirs, func(ctx context.Context, d *directory) error {
			return im.raiseCounter(ctx, d.path, d.creates, d.targetCreates+d.made.Load())
		})
		if err != nil {
			return err
		}
	}
	return zkclient.Each(ctx, slices.Collect(maps.Values(extras)), im.handleTargetOnly) // last: only now are all names of the root known
}

// prepare makes what is above the tree, and its topmost node.
func (im *Import) prepare(ctx context.Context) error {
	above := strings.Split(strings.Trim(im.To.Chroot, "/"), "/")
	for i := range above {
		p := "/" + strings.Join(above[:i+1], "/")
		if im.To.Chroot == "" || im.DryRun {
			break
		}
		if code, err := im.write(ctx, jute.OpCreate, &jute.CreateRequest{Path: p, ACL: jute.OpenACL}); err != nil {
			return err
		} else if code != jute.OK && code != jute.NodeExists {
			return fmt.Errorf("cannot create the chroot %s: %v", p, code)
		}
	}
	if im.To.Chroot != "" {
		if have, code, err := im.target().node(ctx, "/"); err != nil {
			return err
		} else if code == jute.OK && have.czxid == 0 {
			im.roots.Store(im.To.Chroot, true)
		}
	}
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
	names := strings.Split(im.Path[1:], "/")
	for i := range names {
		p := "/" + strings.Join(names[:i+1], "/")
		if p != im.Path {
			if _, code, err := im.target().node(ctx, p); err != nil {
				return err
			} else if code == jute.OK {
				continue
			}
		}
		if _, err := im.copy(ctx, entry{path: p}); err != nil {
			return err
		}
	}
	return nil
}

// list returns what is below a path; nil if there is nothing to compare.
func (im *Import) list(ctx context.Context, dir string) (*directory, error) {
	names, creates, code, err := im.From.children(ctx, dir)
	if err != nil {
		return nil, err
	}
	switch code {
	case jute.OK:
	case jute.NoNode:
		return nil, nil // it has gone meanwhile, and its parent is told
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
		if _, there := slices.BinarySearch(names, name); !there && im.exclusion(p) == 0 {
			d.extras = append(d.extras, p)
		}
	}
	return d, nil
}

// extra is a node that only the target has. Nobody knows whose it is, unless the source has had it a moment ago.
func (im *Import) handleTargetOnly(ctx context.Context, path string) error {
	if other, err := im.isShadowed(ctx, path); err != nil || other {
		return err
	}
	if im.Delete || im.seenAtSource(path) {
		return im.remove(ctx, path)
	}
	im.left.add(targetOnly, path)
	return nil
}

// had tells whether the source has had a node since it is followed.
func (im *Import) seenAtSource(path string) bool {
	if im.seen == nil {
		return false
	}
	_, ok := im.seen.Load(path)
	return ok
}

// kept is why a path is none to copy; 0 if it is one.
func (im *Import) exclusion(path string) reason {
	if within(im.From.at(path), "/zookeeper") {
		return zooKeeperInternal
	}
	switch _, at := im.cutRoot(path); {
	case within(at, "/zookeeper"):
		return zooKeeperInternal
	case im.isKafkaPath(path) && !(im.KafkaSettings && isSettingPath(at)):
		return kafkaMetadata
	}
	return 0
}

func within(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

// shape is what is below a node.
type shape int

const (
	leaf   shape = iota // nothing, or nothing to copy
	branch              // on one side at least there is something
	gone                // the source has not even the node
)

// copy makes one node at the target as it is at the source.
func (im *Import) copy(ctx context.Context, e entry) (is shape, err error) {
	if why := im.exclusion(e.path); why != 0 {
		im.left.add(why, e.path)
		return leaf, nil
	}
	n, code, err := im.From.node(ctx, e.path)
	if im.isKafkaPath(e.path) {
		if shown, err := im.wouldExpose(ctx, e.path, n.ACL); err != nil {
			return leaf, err
		} else if shown {
			im.left.add(exposed, e.path)
			return leaf, nil
		}
		n.ACL = nil
	}
	switch {
	case err != nil || code == jute.NoNode:
		return gone, err
	case code != jute.OK:
		im.left.add(unreadable, e.path)
		return leaf, nil
	case n.Ephemeral:
		if im.seenAtSource(e.path) { // another node, that did not end with a session
			err = im.remove(ctx, e.path)
		}
		im.left.add(ephemeral, e.path)
		return leaf, err
	case slices.ContainsFunc(n.ACL, func(a jute.ACL) bool { return a.Scheme == "digest" && strings.HasSuffix(a.ID, ":x") }):
		im.left.add(hidden, e.path)
		return leaf, nil
	}
	if root, _ := im.cutRoot(e.path); root != "" {
		if other, err := im.isShadowed(ctx, e.path); err != nil {
			return leaf, err
		} else if other {
			im.left.add(aliasConflict, e.path)
			return leaf, nil
		}
	}
	im.Figures.Compared.Add(1)
	if im.seen != nil {
		im.seen.Store(e.path, true)
	}
	here, why, err := im.put(ctx, e, n)
	if err != nil {
		return leaf, err
	}
	if why != 0 {
		im.left.add(why, e.path)
		return leaf, nil
	}
	im.left.forget(e.path)
	if n.Children == 0 && here.Children == 0 {
		return leaf, im.raiseCounter(ctx, e.path, n.Creates, here.Creates)
	}
	return branch, nil
}
