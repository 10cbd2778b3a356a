package adminops

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/lagwatch"
)

// maxMeasurements limits the groups that one node measures at a time, because each keeps all its samples.
const maxMeasurements = 16

var _ lag.Explainer = (*Pages)(nil)

// GroupStalls implements console.Node.
func (pg *Pages) GroupStalls(ctx context.Context, group string) (all []display.Stall, silent []id.BrokerID) {
	return pg.Lags.Stalls(ctx, group)
}

// ExplainLag samples a group until its lag can be explained.
// It takes a sample every lag.SampleInterval, for at most lag.LongestWindow. A group whose ZooKeeper-based members
// share no partitions with its Kafka-protocol members has two sides, which are measured separately. may
// limits the report to the topics that the caller may describe.
func (pg *Pages) ExplainLag(ctx context.Context, group string, may lag.Access) (*lag.Report, error) {
	defer pg.measurements.Add(-1)
	if pg.measurements.Add(1) > maxMeasurements {
		return nil, errors.New("this node is measuring too many groups: try again in a few seconds")
	}
	sides := map[bool]lag.Measurement{} // true: the separate ZooKeeper side
	var begun time.Duration
	hides := false
	for {
		var at time.Duration
		var sample []lagwatch.Side
		if len(sides) == 0 {
			sample, begun = pg.firstSample(ctx, group)
		} else {
			at = pg.Clock.Boot() - begun
			sample = pg.Lags.SampleGroup(ctx, group, lag.Detail{Inspect: inspects(at)})
		}
		sampled, complete := map[bool]lag.Measurement{}, true
		for _, s := range sample {
			s.Sample.At = at
			hides = s.Sample.Restrict(may) || hides
			m := lag.Measurement{Samples: append(sides[s.ZooKeeper].Samples, s.Sample), NoController: pg.Raft.Leader().ID == ""}
			if !s.ZooKeeper { // the rebalances of a separate side are not recorded
				m.Rebalances = rebalancesOf(pg.View(), group)
			}
			sampled[s.ZooKeeper] = m
			complete = complete && lag.IsComplete(m)
		}
		sides = sampled
		if complete {
			break
		}
		next := (at + lag.SampleInterval).Truncate(lag.SampleInterval)
		if !clock.Sleep(ctx, max(begun+next-pg.Clock.Boot(), 0)) {
			return nil, context.Cause(ctx)
		}
	}
	report := &lag.Report{Findings: []lag.Finding{}}
	if m, ok := sides[false]; ok {
		report = lag.Diagnose(m)
	}
	if m, ok := sides[true]; ok {
		report.ZooKeeperSide = lag.Diagnose(m)
	}
	if len(sides) == 0 {
		report.Findings = []lag.Finding{{Cause: lag.Unproven, Evidence: "Share groups and deleted groups are not measured.",
			Remedy: "`barnabas group describe` shows the lag of a share group."}}
	}
	if hides {
		first := report.Sides()[0]
		first.Notes = append(first.Notes, "The numbers and findings omit the topics that you may not describe.")
	}
	return report, nil
}

// firstSample returns a sample with the history, and its time. A partition that it lacks is not measured at all, so
// a leader that is busy gets a second chance.
func (pg *Pages) firstSample(ctx context.Context, group string) (sides []lagwatch.Side, at time.Duration) {
	const attempts = 2
	for range attempts {
		at = pg.Clock.Boot()
		sides = pg.Lags.SampleGroup(ctx, group, lag.Detail{Inspect: true, History: true})
		if !slices.ContainsFunc(sides, func(s lagwatch.Side) bool { return s.Sample.Missing() > 0 }) {
			break
		}
	}
	return sides, at
}

// inspects reports whether a later sample reads the logs. The last does, and the one that usually ends the
// measurement of a group that keeps up.
func inspects(at time.Duration) bool {
	n := at / lag.SampleInterval
	return n == 2 || at >= lag.Window
}

func rebalancesOf(v *state.View, group string) (rebalances []lag.Rebalance) {
	g, exists := v.Group(group)
	if !exists {
		return nil
	}
	for _, r := range g.Rebalances {
		if r.IsRefusal() {
			continue
		}
		waited := time.Duration(r.WaitedMs) * time.Millisecond
		ago := time.Since(time.UnixMilli(r.WallMs))
		if r.Kind == state.KindZooKeeper { // it has the time of its beginning
			ago -= waited
		}
		// In a mixed group, one kind of member also rebalances when the other kind does. That is no further event.
		rebalances = append(rebalances, lag.Rebalance{Ago: max(ago, 0), Waited: waited, Routine: r.After > r.Before || r.IsReaction(),
			Cause: r.Cause, Why: r.Text, Joined: r.Joined, Left: r.Left, Emptied: r.After == 0,
			PollTimedOut: strings.Contains(r.Text, "poll timeout has expired")}) // the reason that Java consumers give (KIP-800)
	}
	return rebalances
}
