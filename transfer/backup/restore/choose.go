package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// This file chooses the point to restore. Lists of points are ordered oldest first, and their entries
// (format.PointInfo) come from the points' names, without a download. Deletion is set on a point that lacks
// or excludes a topic of its predecessor, or that follows a loss of records. Round.Generation changes when
// the store is claimed again, possibly by a cluster with other topics.

// predecessorReads limits the points that are read only to warn about an earlier topic.
const predecessorReads = 20

// choice is a recovery point, and what the operator should know about restoring it.
type choice struct {
	point    *format.Point
	warnings []string
}

func (c *choice) warn(text string, args ...any) {
	c.warnings = append(c.warnings, fmt.Sprintf(text, args...))
}

func (c *choice) warnNewer(partial string) {
	c.warn("recovery point %s is newer, but some of its partitions are behind: to use it, pass %s", partial, shell.Option("--at", partial))
}

// chooseForCluster returns the point that by names, or else the newest matching one that is not partial.
func (s *Service) chooseForCluster(ctx context.Context, by backupapi.Selector) (c choice, err error) {
	points, err := format.ListPoints(ctx, s.Store)
	if err != nil {
		return c, err
	}
	info, err := format.Select(points, by)
	if err != nil {
		return c, err
	}
	points = matching(points, by)
	// Select skips partial points unless one is named, and matching does not, so a newer match is partial.
	if points[len(points)-1] != info {
		c.warnNewer(points[len(points)-1].Name())
	}
	c.point, err = format.ReadPoint(ctx, s.Store, info.Key())
	if err != nil || len(c.point.Topics) > 0 {
		return c, err
	}
	// A new cluster that was given an unused prefix has backed up its own empty state there.
	if c.point.ClusterID == s.View().ClusterID() && by.Point == "" {
		return c, fmt.Errorf("recovery point %s is this cluster's own and has no topics: check object.storage.url, including its prefix, "+
			"or pass --at with a name from `barnabas backup list`", info.Name())
	}
	c.warn("recovery point %s has no topics: see `barnabas backup list` for earlier ones", info.Name())
	return c, nil
}

// matching returns the points that a selector allows, partial or not.
func matching(points []format.PointInfo, by backupapi.Selector) []format.PointInfo {
	return slices.DeleteFunc(slices.Clone(points), func(p format.PointInfo) bool {
		return by.Point != "" && p.Name() != by.Point || !by.At.IsZero() && p.Time().After(by.At)
	})
}

// chooseForTopic finds the last point that has all of a topic. Other topics may be partial in it.
func (s *Service) chooseForTopic(ctx context.Context, name string, by backupapi.Selector) (c choice, err error) {
	all, err := format.ListPoints(ctx, s.Store)
	if err != nil {
		return c, err
	}
	points := matching(all, by)
	if len(points) == 0 {
		_, err := format.Select(all, by) // it explains why
		return c, err
	}
	// The search runs from the newest point backwards. partial names the newest point in which the topic is
	// partial. excluded means that a point already visited has the topic with backup.enable=false.
	partial, excluded := "", false
	for len(points) > 0 {
		if c.point, err = format.ReadPoint(ctx, s.Store, points[len(points)-1].Key()); err != nil {
			return c, err
		}
		switch t := topicNamed(c.point, name); {
		case t == nil:
			points = beforeDeletion(points)
		case t.Excluded:
			excluded, points = true, beforeDeletion(points)
		case excluded:
			// This point predates the exclusion and may be stale, so the operator must ask for it.
			return c, fmt.Errorf("topic %s is excluded from the backup by backup.enable=false: to restore it as it was before that, pass %s",
				name, shell.Option("--at", c.point.Name()))
		case isPartial(t) && by.Point == "":
			if partial == "" {
				partial = c.point.Name()
				c.warnNewer(partial)
			}
			points = points[:len(points)-1]
		default:
			s.warnPredecessor(ctx, &c, t, points)
			return c, nil
		}
	}
	if partial != "" {
		return c, fmt.Errorf("no recovery point has all of topic %s: to restore what was uploaded, pass %s", name, shell.Option("--at", partial))
	}
	if excluded {
		return c, fmt.Errorf("topic %s is excluded from the backup by backup.enable=false, and no matching recovery point has its records", name)
	}
	return c, fmt.Errorf("topic %s is in no matching recovery point: check the name and --at, and see `barnabas backup list`", name)
}

// beforeDeletion drops the last point, and those before it that cannot have any other topic. Within a
// generation, a topic disappears, or has its records excluded, only at a point that has Deletion set. What
// the last point lacks is therefore lacking in every point back to the latest such one, and those need not be
// downloaded.
func beforeDeletion(points []format.PointInfo) []format.PointInfo {
	i := len(points) - 1
	for i > 0 && !points[i].Deletion && points[i].Round.Generation == points[i-1].Round.Generation {
		i--
	}
	return points[:i]
}

// warnPredecessor mentions an earlier topic of the same name. Producers often recreate a deleted
// topic at once, and the operator then wants the earlier one.
func (s *Service) warnPredecessor(ctx context.Context, c *choice, t *format.Topic, points []format.PointInfo) {
	for range predecessorReads {
		points = beforeDeletion(points)
		if len(points) == 0 {
			return
		}
		p, err := format.ReadPoint(ctx, s.Store, points[len(points)-1].Key())
		if err != nil {
			return // the restore does not need this point
		}
		if earlier := topicNamed(p, t.Name); earlier != nil && earlier.ID != t.ID {
			c.warn("topic %s was deleted and created again: to restore the earlier topic, pass %s", t.Name, shell.Option("--at", p.Name()))
			return
		}
	}
}

func topicNamed(p *format.Point, name string) *format.Topic {
	if i := slices.IndexFunc(p.Topics, func(t format.Topic) bool { return t.Name == name }); i >= 0 {
		return &p.Topics[i]
	}
	return nil
}

func isPartial(t *format.Topic) bool {
	return slices.ContainsFunc(t.Partitions, func(c format.Chain) bool { return c.Partial })
}
