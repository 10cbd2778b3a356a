package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	keys "github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// throttleGrace is how long after a change of the throttles their command is assumed to be between two batches of moves.
const throttleGrace = 5 * time.Second

// throttles reports the replication throttles that a reassignment has left behind. Tools set a rate on
// each broker and list single replicas. A cluster-wide rate and the list "*" are an owner's choice.
func (a *advice) throttles() {
	var brokers, topics []string
	justChanged := false
	noteChange := func(row *state.Config) {
		justChanged = justChanged || a.begun.Sub(time.UnixMilli(row.Stat.Mtime)).Abs() < throttleGrace
	}
	for _, b := range a.view.LiveBrokers() {
		if row, _ := a.view.Config("brokers", fmt.Sprint(b.ID)); hasThrottleRate(row) {
			noteChange(row)
			brokers = append(brokers, fmt.Sprint(b.ID))
		}
	}
	moving := false
	a.view.Topics(func(t *state.Topic) bool {
		row, _ := a.view.Config("topics", t.Name)
		if row != nil { // the lists of a finished batch are empty
			noteChange(row)
		}
		if listsThrottledReplicas(row) {
			topics = append(topics, t.Name)
		}
		a.view.Partitions(t.Name, func(_ int32, p *state.Partition) bool {
			moving = moving || p.Reassigned()
			return !moving
		})
		return !moving
	})
	clusterWide, _ := a.view.Config("brokers", state.AllBrokers)
	const remedy = "Unless a command with --throttle is still running, list the settings with `barnabas cluster unthrottle`, and remove them with --yes."
	switch {
	case moving || justChanged:
	case len(topics) > 0 && (len(brokers) > 0 || hasThrottleRate(clusterWide)):
		a.add(adminapi.SeverityWarning, "Throttles", "No reassignment is in progress, but replicas of %s are throttled, "+
			"so they catch up slowly after a restart. %s", display.Abbreviate(topics), remedy)
	case len(brokers) > 0:
		a.add(adminapi.SeverityNote, "Throttles", "No reassignment is in progress, but these brokers have their own throttle rate: %s. %s",
			display.Abbreviate(brokers), remedy)
	}
}

func hasThrottleRate(broker *state.Config) bool {
	_, leader := broker.Get(keys.LeaderReplicationThrottledRate.Name)
	_, follower := broker.Get(keys.FollowerReplicationThrottledRate.Name)
	return leader || follower
}

func listsThrottledReplicas(topic *state.Config) bool {
	lists := []string{keys.LeaderReplicationThrottledReplicas.Name, keys.FollowerReplicationThrottledReplicas.Name}
	return slices.ContainsFunc(lists, func(name string) bool {
		list, _ := topic.Get(name)
		// A single replica is written as partition:broker, unlike "*".
		return strings.Contains(list, ":")
	})
}
