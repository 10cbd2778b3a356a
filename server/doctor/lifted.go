package doctor

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A mirror copies topics from another cluster, and a promotion makes such a copy an ordinary topic. Topic.LiftedLimits
// names the retention settings that the promotion set to -1, because the mirror could not read the source's.

// liftedLimits reports the topics that have had no retention limit since their promotion.
func (a *advice) liftedLimits() {
	var growing []string
	for t := range a.view.Topics {
		if len(t.LiftedLimits) > 0 && a.lacksItsLimits(t) {
			growing = append(growing, t.Name)
		}
	}
	if len(growing) > 0 {
		a.add(adminapi.SeverityWarning, "Topics", "%s without a retention limit, because the mirror could not read the source's: %s. "+
			"They grow until you set one, as with %s.", display.Count(len(growing), "promoted topic"), display.Abbreviate(growing),
			shell.Barnabas("config set topic", growing[0], "retention.ms=604800000").Code())
	}
}

// lacksItsLimits reports whether retention applies to a topic, and none of its lifted limits has been set again.
func (a *advice) lacksItsLimits(t *state.Topic) bool {
	config, _ := a.view.Config("topics", t.Name)
	if policy, _ := config.Get(setting.CleanupPolicy.Name); policy == "compact" {
		return false
	}
	return !slices.ContainsFunc(t.LiftedLimits, func(name string) bool {
		value, _ := config.Get(name)
		return value != "-1"
	})
}
