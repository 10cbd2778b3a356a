package pages

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/console/internal/history"
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/request"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var groupsPage = page{"GET /groups", "groups", limitConcurrency(showGroups)}

type groupRow struct {
	Name, Kind  string
	Mood, State string
	Members     int
	Lag         total
	Rebalanced  string // how long ago; "": never
	Cause       string

	rebalancedAt int64
}

func (r *groupRow) rebalance() cell {
	if r.Rebalanced == "" {
		return textOr("", "never")
	}
	return text(r.Rebalanced + " ago").and(r.Cause)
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
		r.Mood, r.State = groupState(st)
		r.Mood, r.State = stateDespiteStalls(r.Mood, r.State, stalls[g.Name])
		if events := history.Events(v.view, g); len(events) > 0 {
			last := events[len(events)-1]
			r.rebalancedAt = last.Time.UnixMilli()
			r.Rebalanced, r.Cause = v.since(r.rebalancedAt), last.Cause
		}
		rows = append(rows, r)
		return true
	})
	byLag := v.URL.Query().Get("sort") == "lag"
	if byLag {
		findLags(v, rows)
	}
	l := newList(v, "", "Groups", rows, func(r *groupRow) string { return r.Name + " " + r.Kind + " " + r.State }, []column[groupRow]{
		{name: "Group", render: func(r *groupRow) cell { return linked(r.Name, link("groups", r.Name)) }},
		{name: "State", render: func(r *groupRow) cell { return inState(r.Mood, r.State) }},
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
			by:     func(r *groupRow) int64 { return r.Lag.sum },
		},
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
	ends := endsFor(v, names...)
	for i := range rows {
		rows[i].Lag = lagOf(v, positions(v, rows[i].Name, ends))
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
func groupState(word string) (mood, text string) {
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

// position is a group's progress in one partition.
type position struct {
	state.Position
	End    id.Offset // -1: not known
	Reader string

	separate bool // of a separate ZooKeeper side
}

// Lag is how many records the group has not read; -1: not known.
func (p *position) Lag() int64 {
	if p.End < 0 {
		return -1
	}
	return p.Behind(p.End)
}

// positions returns a group's positions in the topics that the user may describe.
func positions(v *visit, group string, ends map[id.TopicPartition]id.Offset) (out []position) {
	may := map[string]bool{}
	EachPosition(v.view, group, func(p state.Position, separate bool) {
		if _, asked := may[p.Topic]; !asked {
			may[p.Topic] = v.may(acl.Describe, acl.Topic, p.Topic)
		}
		end, known := ends[p.TopicPartition]
		if !known {
			end = -1
		}
		if may[p.Topic] {
			out = append(out, position{Position: p, End: end, separate: separate})
		}
	})
	return out
}

// Lags returns each group's total lag over the partitions in ends.
func Lags(v *state.View, ends map[id.TopicPartition]id.Offset) map[Subject]Reading {
	out := map[Subject]Reading{}
	v.Groups(func(g *state.Group) bool {
		if g.Name == "" { // it has no page, and would be taken for the whole node
			return true
		}
		var r Reading
		EachPosition(v, g.Name, func(p state.Position, _ bool) {
			r.Lag += p.Behind(ends[p.TopicPartition]) // 0, and so no lag, where another node leads
		})
		out[Subject{Group: g.Name}] = r
		return true
	})
	return out
}

// endsFor fetches the end offsets of the partitions that the groups consume.
func endsFor(v *visit, groups ...string) map[id.TopicPartition]id.Offset {
	of := map[id.TopicPartition]bool{}
	for _, g := range groups {
		for _, p := range positions(v, g, nil) {
			of[p.TopicPartition] = true
		}
	}
	return offsetsAt(v, slices.Collect(maps.Keys(of)), request.Latest)
}

func lagOf(v *visit, of []position) (lag total) {
	for i := range of {
		if _, ok := v.view.Partition(of[i].Topic, of[i].Partition); ok { // offsets may outlive their partition
			lag.add(of[i].Lag())
		}
	}
	return lag
}
