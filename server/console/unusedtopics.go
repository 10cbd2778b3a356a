package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// listUnusedTopics serves `barnabas topic unused`. Brokers forget their clients when they stop, so it also
// looks for traces that last: a recent write or commit that no known client explains makes a topic's use unknown.
func listUnusedTopics(v *visit) (*topicuse.UnusedTopics, error) {
	start, err := periodStart(v)
	if err != nil {
		return nil, err
	}
	u, err := collectTopicUse(v, topicuse.Query{LastWrites: true})
	if err != nil {
		return nil, err
	}
	used, traces := map[string]bool{}, u.traces(v)
	for _, r := range u.rows {
		used[r.Topic] = used[r.Topic] || isApplicationSince(&r, start)
	}
	out := &topicuse.UnusedTopics{Coverage: u.Coverage, Unused: []topicuse.IdleTopic{}, Unknown: []topicuse.IdleTopic{}}
	v.view.Topics(func(t *state.Topic) bool {
		if u.topics[t.Name] == nil || used[t.Name] || state.InternalTopic(t.Name) {
			return true
		}
		doubts := traces[t.Name].unexplained(t, start)
		if !u.Complete {
			doubts = append(doubts, "not all brokers have reported")
		}
		idle := topicuse.IdleTopic{Topic: t.Name, Notes: append(doubts, traces[t.Name].notes(t)...)}
		if len(doubts) > 0 {
			out.Unknown = append(out.Unknown, idle)
		} else {
			out.Unused = append(out.Unused, idle)
		}
		return true
	})
	return out, nil
}

// unusedBody is the part of the Topics page that lists the unused ones.
type unusedBody struct {
	Since, Watched, Command string
	Gaps                    []string
	Topics                  *list[idleRow]
}

type idleRow struct{ topic, state, notes string }

// showUnusedTopics shows the result of listUnusedTopics as a page or as CSV.
func showUnusedTopics(v *visit) (string, any, error) {
	report, err := listUnusedTopics(v)
	if err != nil {
		return "", nil, err
	}
	var rows []idleRow
	add := func(state string, topics []topicuse.IdleTopic) {
		for _, t := range topics {
			rows = append(rows, idleRow{t.Topic, state, strings.Join(t.Notes, "; ")})
		}
	}
	add("unused", report.Unused)
	add("unknown", report.Unknown)
	if v.URL.Query().Has("download") {
		lines := [][]string{{"topic", "state", "notes"}}
		for _, r := range rows {
			lines = append(lines, []string{r.topic, r.state, r.notes})
		}
		return "", csvFile("unused-topics", missingBrokers(&report.Coverage), &report.Coverage, lines), nil
	}
	v.minPause = 10 // each broker sends its whole history, and looks at its logs
	since := cmp.Or(v.URL.Query().Get("since"), "90d")
	return "Unused topics", &topicsBody{Unused: &unusedBody{
		Since:   since,
		Watched: watched(v, &report.Coverage),
		Command: shell.Barnabas("topic unused").With("--since", since).String(),
		Gaps:    report.Gaps(),
		Topics: newList(v, "", "Unused topics", rows, func(r *idleRow) string { return r.topic + " " + r.state }, []column[idleRow]{
			{name: "Topic", render: func(r *idleRow) cell { return linked(r.topic, link("topics", r.topic)) }},
			{name: "State", render: func(r *idleRow) cell { return text(r.state) }},
			{name: "Notes", render: func(r *idleRow) cell { return text(r.notes) }},
		}),
	}}, nil
}

func isApplicationSince(r *topicuse.Row, start time.Time) bool {
	return !r.Tool && !r.LastSeen.Before(start)
}

// topicTraces is the evidence about a topic that no application was seen to use. Times are Unix milliseconds, or 0.
type topicTraces struct {
	write, commit         int64 // the latest, from the logs and the metadata
	toolWrite, toolCommit int64 // the latest requests of barnabas's tools
	tools                 []string
}

func (u *topicUse) traces(v *visit) map[string]*topicTraces {
	all := map[string]*topicTraces{}
	for name := range u.topics {
		all[name] = &topicTraces{}
	}
	for _, report := range u.reports {
		for name, written := range report.LastWrites {
			if t := all[name]; t != nil {
				t.write = max(t.write, written)
			}
		}
		for _, use := range report.Uses {
			if use.Role == topicuse.GroupOffsets && topicuse.IsTool(use.Client) && u.covers(&use) {
				all[use.Topic].toolCommit = max(all[use.Topic].toolCommit, use.Last)
			}
		}
	}
	for _, r := range u.rows {
		t := all[r.Topic]
		if r.Tool && r.Role == topicuse.Producer {
			t.toolWrite = max(t.toolWrite, r.LastSeen.UnixMilli())
		}
		if r.Tool && !slices.Contains(t.tools, r.Name()) {
			t.tools = append(t.tools, r.Name())
		}
	}
	v.view.Groups(func(g *state.Group) bool {
		committed := func(topic string, o *state.Offset) {
			if t := all[topic]; t != nil {
				t.commit = max(t.commit, v.now.UnixMilli()-v.view.OffsetAgeMs(o))
			}
		}
		v.view.Offsets(g.Name, func(topic string, o *state.Offset) bool { committed(topic, o); return true })
		v.view.SeparateOffsets(g.Name, committed)
		return true
	})
	return all
}

// unexplained describes the traces since start that neither a tool nor a mirror has left.
func (t *topicTraces) unexplained(topic *state.Topic, start time.Time) (doubts []string) {
	if topic.Mirror != "" { // the mirror copies both records and offsets
		return nil
	}
	const slackMs = 60_000 // between a tool's request and the time of its trace
	if t.write >= start.UnixMilli() && t.write > t.toolWrite+slackMs {
		doubts = append(doubts, "its log was written at "+timestamp(time.UnixMilli(t.write)))
	}
	if t.commit >= start.UnixMilli() && t.commit > t.toolCommit+slackMs {
		doubts = append(doubts, "a group committed an offset at "+timestamp(time.UnixMilli(t.commit)))
	}
	return doubts
}

func (t *topicTraces) notes(topic *state.Topic) (notes []string) {
	if topic.Mirror != "" {
		notes = append(notes, "filled by mirror "+topic.Mirror)
	}
	if len(t.tools) > 0 {
		notes = append(notes, fmt.Sprintf("used by %s: %s", display.Count(len(t.tools), "barnabas tool"), display.Abbreviate(t.tools)))
	}
	return notes
}
