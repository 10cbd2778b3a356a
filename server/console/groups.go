package console

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/lagtime"
)

// This file builds the list of groups. A group's ZooKeeper-based consumers and its Kafka-protocol members are its two
// sides, and separate sides each have their own lag. A stall is a partition in which a group with members makes no progress.

var groupsPage = page{"GET /groups", "groups", limitConcurrency(showGroups)}

type groupRow struct {
	Name, Kind      string
	Severity, State string
	Members         int
	Lag             groupLag
	LagTimes        []lagtime.Age // of the sides in Lag
	Rebalanced      string        // how long ago; "": never
	Cause           string

	rebalancedAt int64
}

func (r *groupRow) rebalance() cell {
	if r.Rebalanced == "" {
		return textOr("", "never")
	}
	return text(r.Rebalanced + " ago").and(r.Cause)
}

func (r *groupRow) lagTime() cell {
	c := text(r.LagTimes[0].Format(display.Thousands))
	for _, age := range r.LagTimes[1:] {
		c = c.and(separateSide + ": " + age.Format(display.Thousands))
	}
	return c
}

// showGroups lists groups of all kinds, as `barnabas group list` does.
func showGroups(v *visit) (string, any, error) {
	states, err := groupStates(v)
	stalls := visibleStalls(v, "")
	var rows []groupRow
	v.view.Groups(func(g *state.Group) bool {
		st, listed := states[g.Name]
		separate := zooKeeperSideState(v.view, g.Name)
		fromMetadata := err != nil || separate != "" // the coordinator has failed, or does not know that side
		if !listed && (!fromMetadata || !v.may(acl.Describe, acl.Group, g.Name)) {
			return true
		}
		if separate != "" && len(g.Members) == 0 {
			st = separate
		}
		kinds := memberKinds(v.view, g)
		r := groupRow{Name: g.Name, Kind: groupKind(v.view, g, kinds), Members: len(kinds)}
		if g.Share {
			r.Kind = display.Share
		}
		r.Severity, r.State = groupState(st)
		r.Severity, r.State = stateDespiteStalls(r.Severity, r.State, stalls[g.Name])
		if events := admin.RebalanceEvents(v.view, g); len(events) > 0 {
			last := events[len(events)-1]
			r.rebalancedAt = last.Time.UnixMilli()
			r.Rebalanced, r.Cause = v.since(r.rebalancedAt), last.Cause
		}
		rows = append(rows, r)
		return true
	})
	order := v.URL.Query().Get("sort")
	byLag := order == "lag" || order == "seconds"
	if byLag {
		findLags(v, rows)
	}
	l := newList(v, "", "Groups", rows, func(r *groupRow) string { return r.Name + " " + r.Kind + " " + r.State }, []column[groupRow]{
		{name: "Group", render: func(r *groupRow) cell { return linked(r.Name, link("groups", r.Name)) }},
		{name: "State", render: func(r *groupRow) cell { return inState(r.Severity, r.State) }},
		{name: "Type", help: "Group protocol used by the members", class: "wide", render: func(r *groupRow) cell { return text(r.Kind) }},
		{
			name:   "Members",
			class:  "n",
			render: func(r *groupRow) cell { return text(number(r.Members)) },
			sort:   "members",
			by:     func(r *groupRow) int64 { return int64(r.Members) },
		},
		{
			name:   "Lag",
			class:  "n",
			render: func(r *groupRow) cell { return text(r.Lag.Number()) },
			sort:   "lag",
			by:     func(r *groupRow) int64 { return r.Lag.sum() },
		},
		{
			name:   "Lag in seconds",
			help:   "Time since the oldest record of the lag arrived",
			class:  "n",
			render: (*groupRow).lagTime,
			sort:   "seconds",
			by:     func(r *groupRow) int64 { return max(r.LagTimes[0].Seconds, r.LagTimes[len(r.LagTimes)-1].Seconds) },
		},
		{name: "About the lag", class: "wide remarks", render: func(r *groupRow) cell { return r.Lag.briefNotes() }},
		{
			name:   "Last rebalance",
			class:  "wide",
			render: (*groupRow).rebalance,
			sort:   "rebalance",
			by:     func(r *groupRow) int64 { return r.rebalancedAt },
		},
	})
	if !byLag {
		findLags(v, l.Rows)
	}
	return "Groups", l, nil
}

func findLags(v *visit, rows []groupRow) {
	var names []string
	for i := range rows {
		names = append(names, rows[i].Name)
	}
	var times map[string][]lagtime.Row
	var wg sync.WaitGroup // so that a silent broker costs only one timeout
	wg.Go(func() { times = v.node.GroupLagTimes(v.Context(), v.view, names) })
	logs := v.node.GroupLogs(v.Context(), v.view, names)
	wg.Wait()
	isHidden := func(r lagtime.Row) bool { return !v.may(acl.Describe, acl.Topic, r.Topic) }
	for i := range rows {
		r := &rows[i]
		sides, visible := visibleSides(v, r.Name, logs), slices.DeleteFunc(slices.Clone(times[r.Name]), isHidden)
		r.Lag = lagOf(sides)
		for _, s := range sides {
			r.LagTimes = append(r.LagTimes, lagtime.OfSide(visible, s.Kind == groupcoord.ZooKeeperSide))
		}
	}
}

// groupStates asks the coordinator for the states of all groups that the visitor may see.
func groupStates(v *visit) (map[string]string, error) {
	controller, _ := v.view.Controller()
	req := kmsg.NewPtrListGroupsRequest()
	req.SetVersion(5)
	resp, err := ask[*kmsg.ListGroupsResponse](v, controller, req)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, g := range resp.Groups {
		out[g.Group] = g.GroupState
	}
	return out, readError(resp.ErrorCode)
}

// groupState maps a Kafka group state to a severity and label.
func groupState(word string) (severity, text string) {
	switch word {
	case "Stable":
		return severityOK, word
	case "Empty", "Dead":
		return "", word
	case "":
		return severityWarning, "Unknown"
	}
	return severityWarning, "Rebalancing"
}

// memberKinds are the kinds of all members of a group.
func memberKinds(v *state.View, g *state.Group) (kinds []string) {
	for _, m := range g.Members {
		kinds = append(kinds, memberKind(m))
	}
	add := func(string, *state.Znode) bool { kinds = append(kinds, display.ZooKeeper); return true }
	v.Members(g.Name, add)
	v.SeparateMembers(g.Name, add)
	return kinds
}

func memberKind(m *state.Member) string {
	switch {
	case m.Share != nil:
		return display.Share
	case m.Streams != nil:
		return display.Streams
	case m.Classic():
		return display.Classic
	}
	return display.Consumer
}
