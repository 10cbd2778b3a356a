package lagwatch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/lagtime"
)

// groupAge is a group's lag in seconds in those partitions of a topic that one broker leads.
type groupAge struct {
	Group []byte // a name need not be valid UTF-8
	lagtime.Row
}

// LagTimes implements lagtime.Lookup.
func (s *Service) LagTimes(ctx context.Context, v *state.View, groups []string) map[string][]lagtime.Row {
	return askAges(ctx, v, groups, s.ask)
}

func askAges(ctx context.Context, v *state.View, groups []string, ask askFunc) map[string][]lagtime.Row {
	var mu sync.Mutex
	var wg sync.WaitGroup
	rows, reported := map[string][]lagtime.Row{}, map[id.BrokerID]bool{}
	for leader, requests := range requestsFor(v, groups, true) {
		wg.Go(func() {
			var ages []groupAge
			for _, req := range requests {
				resp := askBriefly(ctx, leader, request{Groups: req.Groups, OnlyAges: true}, ask)
				if !resp.HasAges {
					return
				}
				ages = append(ages, resp.Ages...)
			}
			mu.Lock()
			defer mu.Unlock()
			reported[leader] = true
			for _, a := range ages {
				rows[string(a.Group)] = append(rows[string(a.Group)], a.Row)
			}
		})
	}
	wg.Wait()
	isUnreported := func(p groupcoord.LagPartition) bool {
		row, exists := v.Partition(p.Topic, p.Partition)
		return exists && !reported[row.Leader]
	}
	for _, group := range groups {
		for _, side := range groupcoord.MeasureLag(v, group, nil) {
			for topic, partitions := range side.EachTopic {
				if slices.ContainsFunc(partitions, isUnreported) {
					rows[group] = append(rows[group], lagtime.Row{Topic: topic, ZooKeeper: side.Kind == groupcoord.ZooKeeperSide, Age: lagtime.Unknown})
				}
			}
		}
	}
	return rows
}

// ages describes some groups in the partitions that are led here. It omits the topics without lag.
func (t *tracker) ages(m *moment, groups [][]byte) (all []groupAge) {
	for _, group := range groups {
		for _, side := range groupcoord.MeasureLag(m.view, string(group), nil) {
			all = t.appendAges(all, m, &side)
		}
	}
	return all
}

func (t *tracker) appendAges(all []groupAge, m *moment, side *groupcoord.LagSide) []groupAge {
	t.mu.Lock()
	defer t.mu.Unlock()
	lastCommit := m.lastCommit(side)
	for topic, partitions := range side.EachTopic {
		row := lagtime.Row{Topic: topic, ZooKeeper: side.Kind == groupcoord.ZooKeeperSide}
		for age, isLowerBound := range t.eachAge(m, side, partitions, lastCommit) {
			row.Age = row.With(lagtime.Age{Seconds: int64(age / time.Second), IsLowerBound: isLowerBound})
		}
		if row.Age != (lagtime.Age{}) {
			all = append(all, groupAge{[]byte(side.Group.Name), row})
		}
	}
	return all
}
