package limits

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// A cleanup (`barnabas cluster cleanup`) selects from one view the objects that match the request and have
// been idle for IdleMs, and then deletes them in waves. Only znodes need several waves, one for each height
// in the tree. A client may use an object in between, so each remove function checks again. Apply is the
// state machine's execution of a committed command, which repeats that check.

const (
	// cleanupFor is how long one request deletes. It is below the admin port's timeout.
	cleanupFor = 15 * time.Second
	// dateWait is how long a request waits for a confirmed date.
	dateWait = 5 * time.Second
	// concurrentDeletions bounds the commands that other clients' commands wait behind.
	concurrentDeletions = 64
)

// Cleaner deletes unused metadata with the commands that expiry and clients use.
type Cleaner struct {
	View func() *state.View
	Date *date.Clock
	// Propose submits a command to the metadata log, and Coordinate to the group coordinator.
	Propose, Coordinate func(context.Context, *statepb.Command) (*statepb.Result, error)
}

// selection is the plan of a cleanup.
type selection struct {
	waves [][]string // names to delete; each wave must be gone before the next
	kept  int        // objects that match the request, but are not to be deleted
	// remove deletes one object, unless it has been used since it was selected.
	remove func(ctx context.Context, name string) (deleted bool, err error)
}

func (s *selection) add(wave int, name string, unused bool) {
	if !unused {
		s.kept++
		return
	}
	for len(s.waves) <= wave {
		s.waves = append(s.waves, nil)
	}
	s.waves[wave] = append(s.waves[wave], name)
}

// dateConfirmed reports whether the date of the last entry, from which Apply computes the ages of
// znodes, has been reached. It waits for a node that has only just joined.
func (c Cleaner) dateConfirmed(ctx context.Context, v *state.View) bool {
	ctx, cancel := context.WithTimeout(ctx, dateWait)
	defer cancel()
	for {
		if now, confirmed := c.Date.Confirmed(); confirmed {
			return v.WallMs() <= now.Add(date.Tolerance).UnixMilli()
		}
		if !clock.Sleep(ctx, dateWait/50) {
			return false
		}
	}
}

// Cleanup serves a valid request. v must include all that was committed before the request.
func (c Cleaner) Cleanup(ctx context.Context, v *state.View, req usage.Cleanup) (done usage.Cleaned, err error) {
	// Transactional IDs age only by the cluster clock (ClockMs). The other ages can depend on the date.
	if agesByDate := req.Kind != usage.TransactionalIDs; agesByDate && !c.dateConfirmed(ctx, v) {
		return done, errors.New("ages cannot be determined, because a majority of the voters does not confirm the controller's clock, " +
			"or it has jumped within the last hour: see `barnabas cluster doctor`")
	}
	var s selection
	switch req.Kind {
	case usage.TransactionalIDs:
		s = c.transactionalIDs(v, req)
	case usage.Groups:
		s = c.groups(v, req)
	case usage.Znodes:
		if s, err = c.znodes(v, req); err != nil {
			return done, err
		}
	}
	done.Kept, done.Examples = s.kept, []string{}
	begun := time.Now()
	for _, wave := range s.waves {
		done.Examples = append(done.Examples, wave[:min(len(wave), usage.Listed-len(done.Examples))]...)
		if req.DryRun {
			done.Deleted += len(wave)
			continue
		}
		for names := range slices.Chunk(wave, concurrentDeletions) {
			done.More = time.Since(begun) > cleanupFor
			if done.More {
				return done, nil
			}
			deleted, err := s.removeAll(ctx, names)
			done.Deleted += deleted
			done.Kept += len(names) - deleted
			if err != nil {
				return done, fmt.Errorf("stopped after %d deletions, and can be repeated: %w", done.Deleted, err)
			}
		}
	}
	return done, nil
}

func (s *selection) removeAll(ctx context.Context, names []string) (int, error) {
	var count atomic.Int64
	err := parallel.For(ctx, len(names), len(names), func(ctx context.Context, i int) error {
		deleted, err := s.remove(ctx, names[i])
		if deleted {
			count.Add(1)
		}
		return err
	})
	return int(count.Load()), err
}

func applied(r *statepb.Result, err error) (bool, error) {
	return err == nil && r.Code == statepb.Code_OK, err
}

func (c Cleaner) transactionalIDs(v *state.View, req usage.Cleanup) (s selection) {
	v.Transactions(func(t *state.Transaction) bool {
		if usage.Selects(req.Match, t.ID) {
			s.add(0, t.ID, !t.Unfinished() && t.UsedMs <= v.ClockMs()-req.IdleMs)
		}
		return true
	})
	s.remove = func(ctx context.Context, name string) (bool, error) {
		t, _ := v.Transaction(name)
		forget := &statepb.ForgetTransactionalIds{Ids: []*statepb.ForgottenId{{Id: name, UsedMs: t.UsedMs}}}
		_, err := c.Propose(ctx, &statepb.Command{
			Body: &statepb.Command_ForgetTransactionalIds{ForgetTransactionalIds: forget}})
		_, exists := c.View().Transaction(name) // Apply skips an ID whose UsedMs has changed
		return !exists, err
	}
	return s
}

// groups also selects the positions that are kept with deleted topics, since their groups are charged
// for them.
func (c Cleaner) groups(v *state.View, req usage.Cleanup) (s selection) {
	unused := map[string]bool{}            // by group
	deletedTopics := map[string][][]byte{} // IDs of the deleted topics that keep a group's positions
	v.Groups(func(g *state.Group) bool {
		if usage.Selects(req.Match, g.Name) {
			unused[g.Name] = v.GroupIdle(g.Name, req.IdleMs)
		}
		return true
	})
	v.DeletedPositions(req.IdleMs, func(group string, topic id.TopicID, idle bool) {
		if usage.Selects(req.Match, group) {
			soFar, seen := unused[group]
			unused[group] = idle && (soFar || !seen)
			deletedTopics[group] = append(deletedTopics[group], topic[:])
		}
	})
	for _, name := range slices.Sorted(maps.Keys(unused)) {
		s.add(0, name, unused[name])
	}
	s.remove = func(ctx context.Context, name string) (deleted bool, err error) {
		if _, exists := c.View().Group(name); exists {
			if deleted, err = c.deleteGroup(ctx, name, req.IdleMs); !deleted {
				return false, err
			}
		}
		if len(deletedTopics[name]) == 0 {
			return deleted, nil
		}
		forget := &statepb.ForgetDeletedTopics{TopicIds: deletedTopics[name], Group: name}
		return applied(c.Propose(ctx, &statepb.Command{
			Body: &statepb.Command_ForgetDeletedTopics{ForgetDeletedTopics: forget}}))
	}
	return s
}

func (c Cleaner) deleteGroup(ctx context.Context, name string, idleMs int64) (bool, error) {
	v := c.View()
	if !v.GroupIdle(name, idleMs) {
		return false, nil
	}
	body := &statepb.Command_DeleteGroup{DeleteGroup: &statepb.DeleteGroup{Group: name, IdleMs: idleMs}}
	return applied(c.Coordinate(ctx, &statepb.Command{Version: state.CommandVersion, Level: state.MinLevel, Body: body}))
}

// znodes selects descendants of req.Match, children before their parents.
func (c Cleaner) znodes(v *state.View, req usage.Cleanup) (s selection, err error) {
	if why := state.ValidPath(req.Match); why != "" {
		return s, fmt.Errorf("invalid path %q: %s", req.Match, why)
	}
	if ztree.Kafkas(req.Match) || strings.HasPrefix(req.Match+"/", "/zookeeper/") {
		return s, fmt.Errorf("%s holds the cluster's own znodes: name an application's path, or clean up groups to free /consumers", req.Match)
	}
	root, ok := v.Znode(req.Match)
	if !ok {
		return s, fmt.Errorf("znode %s does not exist: see `barnabas zk ls`", req.Match)
	}
	// visit returns the height of a znode's subtree, and whether all its descendants are selected.
	var visit func(path string, parent *state.Znode) (height int, emptied bool)
	visit = func(path string, parent *state.Znode) (height int, emptied bool) {
		emptied = true
		v.ZnodeChildren(path, func(name string, z *state.Znode) bool {
			child := path + "/" + name
			wave, childless := visit(child, z)
			// The admin port has no ZooKeeper identity, so it deletes only what any client could.
			unused := parent.ACL == nil && childless && v.ZnodeIdle(z, req.IdleMs)
			s.add(wave, child, unused)
			height = max(height, wave+1)
			emptied = emptied && unused
			return true
		})
		return height, emptied
	}
	visit(req.Match, root)
	s.remove = func(ctx context.Context, path string) (bool, error) {
		z, _ := v.Znode(path)
		// The version in the command does not suffice: a recreated znode can have the same one.
		if now, ok := c.View().Znode(path); !ok || now.Stat.Mzxid != z.Stat.Mzxid {
			return false, nil
		}
		body := &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{
			Path:    path,
			Version: z.Stat.Version,
			IdleMs:  req.IdleMs,
		}}
		return applied(c.Propose(ctx, &statepb.Command{Body: body}))
	}
	return s, nil
}
