package node

import (
	"log/slog"
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// logIgnoredSettings warns of the dynamic settings that do not take effect on this broker. Migrations,
// znode writes and earlier versions can store them.
func logIgnoredSettings(log *slog.Logger, v *state.View, self id.BrokerID) {
	const message = "a dynamic setting is not in force"
	for i, name := range []string{strconv.Itoa(int(self)), state.AllBrokers} {
		row, ok := v.Config("brokers", name)
		if !ok {
			continue
		}
		in := []setting.Source{setting.FromBroker, setting.FromCluster}[i]
		for _, kv := range row.Entries {
			if why := setting.WhyNotInForce(in, kv.Name, kv.Value); why != "" {
				log.Warn(message, "broker", name, "key", kv.Name, "reason", why)
			}
		}
	}
	type finding struct {
		why, example string
		topics       int
	}
	byKey := map[string]*finding{} // one line for each key, however many topics set it
	v.Configs("topics", func(row *state.Config) bool {
		for _, kv := range row.Entries {
			if why := setting.WhyNotInForce(setting.FromTopic, kv.Name, kv.Value); why != "" {
				if byKey[kv.Name] == nil {
					byKey[kv.Name] = &finding{why: why, example: row.Name}
				}
				byKey[kv.Name].topics++
			}
		}
		return true
	})
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		f := byKey[key]
		log.Warn(message, "topic", f.example, "topics", f.topics, "key", key, "reason", f.why)
	}
}
