package zkimport

import (
	"context"
	"fmt"
	"maps"
	"net"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/zkclient"
)

const connections = 32 // to the target, which serializes the writes of each connection

// Config specifies the source, target and scope of an import.
type Config struct {
	From   Source
	To     Servers
	Path   string // root of the subtree to copy
	Delete bool   // delete znodes that exist only at the target
	DryRun bool
	// KafkaSettings also copies topic configurations, quotas, SCRAM credentials and Kafka ACLs.
	KafkaSettings bool
	// Planned is called for each change that DryRun skips. Calls are serialized.
	Planned func(what, path string)
	// DialAnonymous connects to the target without SASL or a client certificate, to check what
	// unauthenticated clients may read. The default is plain TCP.
	DialAnonymous func(ctx context.Context, addr string) (net.Conn, error)
}

// Import copies a tree. Each comparison walks the whole tree and writes only the differences, so an
// import can be interrupted and restarted at any point.
type Import struct {
	Config
	to        [connections]*ensemble
	anonymous *ensemble     // unauthenticated session at the target
	next      atomic.Uint32 // round-robin index into to
	seen      *sync.Map     // paths seen at the source since Follow began; nil before
	roots     sync.Map      // paths at the target that are aliases of its root
	Figures   Figures
	left      leftovers

	batcher createBatcher

	planning sync.Mutex
}

// Figures counts the znodes compared and written, and the sequence counters raised.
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

// New returns an import that connects on first use. The caller must close it.
func New(c Config) *Import {
	if c.DialAnonymous == nil {
		c.DialAnonymous = zkclient.Dial
	}
	im := &Import{Config: c, anonymous: newEnsemble(Servers{Addrs: c.To.Addrs, Chroot: c.To.Chroot, Dial: c.DialAnonymous}, 0, nil)}
	for i := range im.to {
		im.to[i] = newEnsemble(c.To, i, nil)
	}
	return im
}

// plan reports a change to Planned during a dry run.
func (im *Import) plan(what, path string) {
	if im.DryRun && im.Planned != nil {
		im.planning.Lock()
		defer im.planning.Unlock()
		im.Planned(what, path)
	}
}

// Reach checks that a server of the target responds.
func (im *Import) Reach(ctx context.Context) error { return im.to[0].sync(ctx) }

// Close ends the sessions at the target.
func (im *Import) Close() {
	im.anonymous.client.Close()
	for _, e := range im.to {
		e.client.Close()
	}
}

// target returns the next target connection in round-robin order.
func (im *Import) target() *ensemble { return im.to[im.next.Add(1)%connections] }

// catchUp syncs all target connections, so that each sees the writes of the others.
func (im *Import) catchUp(ctx context.Context) error {
	return zkclient.Each(ctx, im.to[:], func(ctx context.Context, e *ensemble) error { return e.sync(ctx) })
}

// write sends a write to the target. It returns tooLarge for a request above the frame limit,
// without sending it.
func (im *Import) write(ctx context.Context, op jute.Op, r zkclient.Request) (jute.Code, error) {
	if len(r.Append(nil))+8 > jute.MaxFrame {
		return tooLarge, nil
	}
	a, err := im.target().client.Call(ctx, op, r)
	return a.Code, err
}

// tooLarge is a local error code that no server returns.
const tooLarge jute.Code = -1000

// directory is a znode that has children at the source, the target or both.
type directory struct {
	path          string
	names         []string // children at the source
	atTarget      map[string]bool
	extras        []string     // paths that only the target has
	creates       int32        // the source's sequence counter when names was read
	targetCreates int32        // the target's sequence counter when it was listed
	made          atomic.Int32 // children that the import has created since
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
	if err := im.prepare(ctx); err != nil {
		return err
	}
	var mu sync.Mutex
	extras := map[string]string{} // target-only paths, keyed by canonical path to merge aliases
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
		// Raise the counters only after creating the children, because each create increments them.
		err = zkclient.Each(ctx, dirs, func(ctx context.Context, d *directory) error {
			return im.raiseCounter(ctx, d.path, d.creates, d.targetCreates+d.made.Load())
		})
		if err != nil {
			return err
		}
	}
	return zkclient.Each(ctx, slices.Collect(maps.Values(extras)), im.handleTargetOnly) // last, when all root aliases are known
}

// prepare creates the target's chroot and the missing ancestors of Path, and copies Path itself.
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
		if _, there := slices.BinarySearch(names, name); !there && im.exclusion(p) == 0 {
			d.extras = append(d.extras, p)
		}
	}
	return d, nil
}

// handleTargetOnly deletes a znode that exists only at the target if Delete is set or the source had
// it earlier. Otherwise its origin is unknown, so it is kept and reported.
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

// seenAtSource reports whether the source has had path since Follow began.
func (im *Import) seenAtSource(path string) bool {
	if im.seen == nil {
		return false
	}
	_, ok := im.seen.Load(path)
	return ok
}

// exclusion returns the reason why path is excluded from the import, or 0 if it is not.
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

// shape classifies a copied znode for the tree walk.
type shape int

const (
	leaf   shape = iota // has no children to copy
	branch              // has children on at least one side
	gone                // does not exist at the source
)

// copy updates one znode at the target to match the source, or records why it was skipped.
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
		if im.seenAtSource(e.path) { // it replaced a persistent znode that was already copied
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
