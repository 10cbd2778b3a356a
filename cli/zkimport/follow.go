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

	"github.com/barnabas-mq/barnabas/internal/zkclient"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

// Live is a running ZooKeeper to copy from.
type Live struct {
	ensemble
	notify chan struct{} // has one when there are events

	mu     sync.Mutex
	events []jute.Event
}

var _ Source = (*Live)(nil)

// NewLive asks nothing yet. Close it.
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

// again gives back the events of new nodes.
func (l *Live) requeueCreates(events []jute.Event) {
	for _, e := range events {
		if e.Type == jute.NodeCreated {
			l.add(e)
		}
	}
}

// Reach returns when the source answers, or none of its servers is there.
func (l *Live) Reach(ctx context.Context) error { return l.sync(ctx) }

// Close ends the session at the source.
func (l *Live) Close() { l.client.Close() }

// take returns the events that nobody has taken.
func (l *Live) take() []jute.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := l.events
	l.events = nil
	return out
}

// recursive is the mode of a watch that stays and tells of all that is below its path (ZooDefs.AddWatchModes).
const recursive = 1

// watch asks to be told of all changes, until the connection that it returns ends. nil: servers before 3.6 have no such watch.
func (l *Live) watch(ctx context.Context, path string) (*zkclient.Conn, error) {
	r := &jute.PathKind{Path: l.at(path), Kind: recursive}
	for {
		a, err := l.client.Call(ctx, jute.OpAddWatch, r) // it says when to give up
		if err != nil || a.Code != jute.OK {
			return nil, err
		}
		c, err := l.client.Conn(ctx)
		if err != nil {
			continue
		}
		if a, err := c.Call(ctx, jute.OpAddWatch, r); err == nil && a.Code == jute.OK { // this one certainly has it
			return c, nil
		}
	}
}

const (
	settleDelay            = time.Second     // at least, until the trees are said to be equal again
	watchedCompareInterval = time.Minute     // at least between comparisons where events tell of changes: they do not tell of access lists
	pollInterval           = 2 * time.Second // where nothing does
	idleFactor             = 10              // a comparison takes at most one part in so many of the time
)

// Follow copies the tree, and then what changes in it, until ctx ends. equal is called whenever both trees have come to be equal.
func (im *Import) Follow(ctx context.Context, equal func()) error {
	from, ok := im.From.(*Live)
	if !ok {
		return errors.New("only a running ZooKeeper can be followed")
	}
	im.seen = &sync.Map{}
	for said := false; ; {
		watched, err := from.watch(ctx, im.Path)
		if err != nil {
			return err
		}
		from.take()
		begun, before := time.Now(), im.Figures.changes()
		if err := im.Compare(ctx); err != nil {
			return err
		}
		took := time.Since(begun)
		if watched == nil {
			if changed := im.Figures.changes() != before; changed {
				said = false
			} else if !said {
				said = true
				equal()
			}
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(max(pollInterval, idleFactor*took)):
			}
			continue
		}
		said = said && im.Figures.changes() == before
		if said, err = im.followEvents(ctx, from, watched, time.After(max(watchedCompareInterval, idleFactor*took)), said, equal); err != nil {
			return err
		}
	}
}

// Settle compares until nothing differs any more. It fails when the source goes on changing.
func (im *Import) Settle(ctx context.Context) error {
	for range 5 {
		before := im.Figures.changes()
		if err := im.Compare(ctx); err != nil || im.Figures.changes() == before {
			return err
		}
	}
	return errors.New("the source is still changing, so the trees are not equal: stop its clients first")
}

// attend copies what events tell of, until some are missed or it is time to compare all again.
func (im *Import) followEvents(ctx context.Context, from *Live, watched *zkclient.Conn, again <-chan time.Time, said bool, equal func()) (bool, error) {
	settled := time.NewTimer(settleDelay)
	defer settled.Stop()
	for {
		select {
		case <-ctx.Done():
			return said, ctx.Err()
		case <-watched.Ended():
			return false, nil
		case <-again:
			return said, nil
		case <-settled.C:
			if len(from.notify) > 0 { // not at this moment: writers may go on for ever
				settled.Reset(settleDelay / 100)
				continue
			}
			select {
			case <-watched.Ended():
				return false, nil // with events that nobody has looked at
			default:
			}
			if !said {
				said = true
				equal()
			}
		case <-from.notify:
			before := im.Figures.changes()
			if err := im.apply(ctx, from, watched); err != nil {
				return said, err
			}
			if said && im.Figures.changes() != before {
				said = false
				settled.Reset(settleDelay)
			}
		}
	}
}

// apply copies the nodes that events name as they are now.
func (im *Import) apply(ctx context.Context, from *Live, watched *zkclient.Conn) error {
	// How many children there were is asked first, on the connection that has the watch. Then the events of all of them have come, and they are made
	// before the counter is raised.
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
	case <-watched.Ended(): // all is to be compared again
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
	from.requeueCreates(more) // their parents' counters have not been asked for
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

// below is the path that an event names, if it is one to copy.
func (im *Import) eventPath(path string) (string, bool) {
	path = strings.TrimPrefix(path, im.From.at("/"))
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	return path, path != "/" && im.exclusion(path) == 0
}

// renew copies one node, or deletes it.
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
