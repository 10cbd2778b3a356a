package console

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// recentUse is how long a client counts as active after it has last used a topic.
const recentUse = 5 * time.Minute

// addActiveClients adds a topic's active producers and consumers to a plan that deletes it.
func addActiveClients(v *visit, t *state.Topic, p *plan) error {
	if !v.mayDescribeCluster() {
		p.Notes = append(p.Notes, note{Text: "Its producers and consumers are not shown, because that needs Describe on the cluster."})
		return nil
	}
	use, err := collectTopicUse(v, topicuse.Query{Topics: []string{t.Name}})
	if err != nil {
		return err
	}
	active := map[topicuse.Role]map[string]bool{topicuse.Producer: {}, topicuse.Consumer: {}}
	var lastUse time.Time
	for _, r := range use.rows {
		if r.LastSeen.After(lastUse) {
			lastUse = r.LastSeen
		}
		if v.now.Sub(r.LastSeen) <= recentUse {
			active[r.Role][describeClient(&r)] = true
		}
	}
	for _, role := range []topicuse.Role{topicuse.Producer, topicuse.Consumer} {
		names := slices.Sorted(maps.Keys(active[role]))
		p.basis = append(p.basis, len(names) > 0)
		if len(names) > 0 {
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s used it in the last %s: %s.",
				display.Count(len(names), string(role)), formatDuration(recentUse), display.Abbreviate(names)))
		}
	}
	p.Warnings = append(p.Warnings, use.Gaps()...)
	switch {
	case lastUse.IsZero():
		p.Notes = append(p.Notes, note{Text: "No producer or consumer of it was seen. " + watched(v, &use.Coverage)})
	case v.now.Sub(lastUse) > recentUse:
		p.Notes = append(p.Notes, note{Text: "A producer or consumer was last seen " + v.since(lastUse.UnixMilli()) + " ago."})
	}
	return nil
}

func describeClient(r *topicuse.Row) string {
	text := state.Clip(r.Name())
	if text == "" {
		text = "a client without an ID"
	}
	if r.Host != "" {
		text += " at " + r.Host
	}
	if len(r.Groups) > 0 {
		text += " (group " + state.Clip(r.GroupText()) + ")"
	}
	return text
}
