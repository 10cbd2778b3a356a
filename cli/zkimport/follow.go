package zkimport

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// Live is a running ZooKeeper to copy from.
type Live struct {
	ensemble
	notify chan struct{} // signalled when events are queued

	mu     sync.Mutex
	events []jute.Event
}

var _ Source = (*Live)(nil)

// NewLive returns a source that connects on first use. The caller must close it.
func NewLive(s Servers) *Live {
	l := &Live{notify: make(chan struct{}, 1)}
	l.ensemble = *newEnsemble(s, 0, func(e jute.Event) { l.add(e) })
	return l
}

func (l *Live) add(events ...jute.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, events...)
	select {
	case l.notify <- struct{}{}:
	default:
	}
}

// requeueCreates puts the NodeCreated events back on the queue.
func (l *Live) requeueCreates(events []jute.Event) {
	for _, e := range events {
		if e.Type == jute.NodeCreated {
			l.add(e)
		}
	}
}

// Reach checks that a server of the source responds.
func (l *Live) Reach(ctx context.Context) error { return l.sync(ctx) }

// Close ends the session at the source.
func (l *Live) Close() { l.client.Close() }

// take drains the event queue.
func (l *Live) take() []jute.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := l.events
	l.events = nil
	return out
}

// recursive is the mode of a persistent recursive watch (ZooDefs.AddWatchModes).
const recursive = 1

// watch sets a persistent recursive watch, which lasts as long as the returned connection. It
// returns nil, nil if the server rejects the watch, as versions before 3.6 do.
func (l *Live) watch(ctx context.Context, path string) (*zkclient.Conn, error) {
	r := &jute.PathKind{Path: l.at(path), Kind: recursive}
	for {
		a, err := l.client.Call(ctx, jute.OpAddWatch, r) // its retry limit also bounds this loop
		if err != nil || a.Code != jute.OK {
			return nil, err
		}
		c, err := l.client.Conn(ctx)
		if err != nil {
			continue
		}
		if a, err := c.Call(ctx, jute.OpAddWatch, r); err == nil && a.Code == jute.OK { // c may be newer than the first call
			return c, nil
		}
	}
}

const (
	settleDelay            = time.Second     // minimum delay before equality is reported again
	watchedCompareInterval = time.Minute     // minimum between full comparisons; ACL changes fire no watch
	pollInterval           = 2 * time.Second // minimum between full comparisons without a watch
	idleFactor             = 10              // minimum pause after a comparison, as a multiple of its duration
)

// Follow copies the tree and then its changes until ctx ends. It calls equal each time the trees
// become equal.
//
// Each pass of its loop sets the watch and compares the whole tree. It then applies events until the watch is
// lost or the next comparison is due. If the source has no persistent watches, it only repeats the
// comparison, and the trees count as equal after one that changed nothing.
func (im *Import) Follow(ctx context.Context, equal func()) error {
	from, ok := im.From.(*Live)
	if !ok {
		return errors.New("only a running ZooKeeper can be followed")
	}
	im.seen = &sync.Map{}
	reported := false // whether equal has been called since the last change
	for {
		watched, err := from.watch(ctx, im.Path)
		if err != nil {
			return err
		}
		from.take()
		// The events just discarded are older than this comparison, which covers them.
		begun := time.Now()
		before := im.Figures.changes()
		if err := im.Compare(ctx); err != nil {
			return err
		}
		took := time.Since(begun)
		if watched == nil {
			if changed := im.Figures.changes() != before; changed {
				reported = false
			} else if !reported {
				reported = true
				equal()
			}
			if !clock.Sleep(ctx, max(pollInterval, idleFactor*took)) {
				return ctx.Err()
			}
			continue
		}
		reported = reported && im.Figures.changes() == before
		again := time.After(max(watchedCompareInterval, idleFactor*took))
		reported, err = im.followEvents(ctx, from, watched, again, reported, equal)
		if err != nil {
			return err
		}
	}
}

// Settle repeats Compare until it finds no difference. It fails if the source keeps changing.
func (im *Import) Settle(ctx context.Context) error {
	for range 5 {
		before := im.Figures.changes()
		if err := im.Compare(ctx); err != nil || im.Figures.changes() == before {
			return err
		}
	}
	return errors.New("the source is still changing, so the trees are not equal: stop its clients first")
}

// followEvents applies watch events until the watch's connection ends or again signals the next full
// comparison. reported, whose new value it returns, is whether equal has been called since the
// last change.
func (im *Import) followEvents(ctx context.Context, from *Live, watched *zkclient.Conn, again <-chan time.Time, reported bool, equal func()) (bool, error) {
	settled := time.NewTimer(settleDelay)
	defer settled.Stop()
	for {
		select {
		case <-ctx.Done():
			return reported, ctx.Err()
		case <-watched.Ended():
			return false, nil
		case <-again:
			return reported, nil
		case <-settled.C:
			if len(from.notify) > 0 { // recheck soon, because writers may never pause for long
				settled.Reset(settleDelay / 100)
				continue
			}
			select {
			case <-watched.Ended():
				return false, nil // events may have been missed
			default:
			}
			if !reported {
				reported = true
				equal()
			}
		case <-from.notify:
			before := im.Figures.changes()
			if err := im.apply(ctx, from, watched); err != nil {
				return reported, err
			}
			if reported && im.Figures.changes() != before {
				reported = false
				settled.Reset(settleDelay)
			}
		}
	}
}

// apply copies the current state of the znodes named by the queued events.
func (im *Import) apply(ctx context.Context, from *Live, watched *zkclient.Conn) error {
	// Read the parents' sequence counters first, on the watch's connection. The events of all
	// counted children arrive before the response, so those children are created before the target's
	// counter is raised.
	events := from.take()
	creates := map[string]int32{}
	for _, e := range events {
		p, ok := im.eventPath(e.Path)
		if up := path.Dir(p); ok && e.Type == jute.NodeCreated && p != im.Path {
			creates[up] = 0
		}
	}
	parents := slices.Collect(maps.Keys(creates))
	var mu sync.Mutex
	err := zkclient.Each(ctx, parents, func(ctx context.Context, p string) error {
		n, err := from.client.Creates(ctx, watched.Call, p)
		mu.Lock()
		defer mu.Unlock()
		creates[p] = n
		return err
	})
	select {
	case <-watched.Ended(): // a full comparison follows
		return nil
	default:
	}
	if err != nil {
		return err
	}
	if err := im.catchUp(ctx); err != nil {
		return err
	}
	more := from.take()
	from.requeueCreates(more) // their parents' counters have not been read yet
	depths := map[int]map[string]bool{}
	for _, e := range append(events, more...) {
		if p, ok := im.eventPath(e.Path); ok {
			depth := strings.Count(p, "/")
			if depths[depth] == nil {
				depths[depth] = map[string]bool{}
			}
			depths[depth][p] = true
		}
	}
	for _, depth := range slices.Sorted(maps.Keys(depths)) { // parents first
		if err := zkclient.Each(ctx, slices.Collect(maps.Keys(depths[depth])), im.syncNode); err != nil {
			return err
		}
	}
	return zkclient.Each(ctx, parents, func(ctx context.Context, p string) error {
		to := im.target()
		here, err := to.client.Creates(ctx, to.client.Call, p)
		if err != nil {
			return err
		}
		return im.raiseCounter(ctx, p, creates[p], here)
	})
}

// eventPath strips the source's chroot from an event's path and reports whether to copy it.
func (im *Import) eventPath(path string) (string, bool) {
	path = strings.TrimPrefix(path, im.From.at("/"))
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	return path, path != "/" && im.exclusion(path) == 0
}

// syncNode copies one znode, or handles its deletion at the source.
func (im *Import) syncNode(ctx context.Context, path string) error {
	is, err := im.copy(ctx, entry{path: path})
	if err != nil || is != gone {
		return err
	}
	im.left.forget(path)
	if _, code, err := im.target().node(ctx, path); err != nil || code == jute.NoNode {
		return err
	}
	return im.handleTargetOnly(ctx, path)
}
