package kafkameta

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/setting"
)

// No reassignment continues in Kafka, so the throttle of one would only slow down every replica that catches up.
// The settings do not record who made them, but their form does. A throttled move sets a rate on each broker and
// lists single replicas, so such values return to what Kafka had. It never sets the list "*". Kafka ignores a
// cluster-wide rate, so a new one is not planned at all.

var (
	throttleRates = []string{setting.LeaderReplicationThrottledRate.Name, setting.FollowerReplicationThrottledRate.Name}
	throttleLists = []string{setting.LeaderReplicationThrottledReplicas.Name, setting.FollowerReplicationThrottledReplicas.Name}
)

// removeThrottles takes the throttles of moves out of the planned settings of all topics and brokers.
func (p *planner) removeThrottles() error {
	for at, n := range p.Znodes {
		inChroot := strings.TrimPrefix(at, p.Chroot)
		typ, name, isConfig := configAt(inChroot)
		if !isConfig || !bytes.Contains(n.Data, []byte(".throttled.")) {
			continue
		}
		var doc configDoc
		if err := json.Unmarshal(n.Data, &doc); err != nil {
			return fmt.Errorf("%s: %w", at, err)
		}
		p.removeThrottlesOf(typ, name, doc.Config)
		p.putJSON(inChroot, doc)
	}
	return nil
}

// removeThrottlesOf edits the values of one entity. It reports the throttles that it removes, and those that remain.
func (p *planner) removeThrottlesOf(typ, name string, values map[string]string) {
	for _, key := range slices.Concat(throttleRates, throttleLists) {
		value, isSet := values[key]
		if !isSet {
			continue
		}
		before := p.Source.Config(typ, name)[key]
		kept := throttleWithoutMoves(key, value, before)
		values[key] = kept
		if kept == "" {
			delete(values, key)
		}
		describe := func(value string) string {
			if slices.Contains(throttleLists, key) {
				return "the throttled replicas of topic " + name
			}
			return settingName(typ, name, key+"="+value)
		}
		if kept != value {
			p.warn("replication throttles like those of a move return to what Kafka had before the switch, so that they do not slow its recovery",
				"if you want one, set it with kafka-configs.sh after the rollback", describe(value))
		}
		if kept != "" {
			p.warn("Kafka keeps these replication throttles, because it had them or no move sets them",
				"they can slow every replica that catches up, so remove those that you do not want with kafka-configs.sh after the rollback",
				describe(kept))
		}
	}
}

// throttleWithoutMoves returns the value of a throttle setting without what a move may have set, or "" if nothing
// remains. before is the value that Kafka had.
func throttleWithoutMoves(key, value, before string) string {
	isRate := slices.Contains(throttleRates, key)
	switch {
	case value == before:
		return value
	case isRate:
		return before
	}
	isNewReplica := func(item string) bool {
		return strings.Contains(item, ":") && !slices.Contains(setting.ListItems(before), item)
	}
	return strings.Join(slices.DeleteFunc(setting.ListItems(value), isNewReplica), ",")
}
