package kafkameta

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// No reassignment continues in Kafka, so the throttle of one would only slow down every replica that catches up.
// The settings do not record who made them, so this file goes by their form. A throttled move sets a rate on each
// broker and lists single replicas. It never sets the list "*". A wrong guess must neither lower a rate, nor take
// the rates from a list that stays. Kafka ignores a cluster-wide rate, so a new one is not planned at all.

var (
	throttleRates = []string{setting.LeaderReplicationThrottledRate.Name, setting.FollowerReplicationThrottledRate.Name}
	throttleLists = []string{setting.LeaderReplicationThrottledReplicas.Name, setting.FollowerReplicationThrottledReplicas.Name}
)

// removeThrottles takes the throttles of moves out of the planned settings of all topics and brokers.
func (p *planner) removeThrottles() error {
	docs := map[entity]configDoc{}
	for at, n := range p.Znodes {
		typ, name, isConfig := configAt(strings.TrimPrefix(at, p.Chroot))
		if !isConfig || !bytes.Contains(n.Data, []byte(".throttled.")) {
			continue
		}
		var doc configDoc
		if err := json.Unmarshal(n.Data, &doc); err != nil {
			return fmt.Errorf("%s: %w", at, err)
		}
		docs[entity{typ, name}] = doc
	}
	var lists listChanges
	for e, doc := range docs {
		for _, key := range throttleLists {
			listed := len(setting.ListItems(doc.Config[key]))
			p.reviseThrottle(e, doc.Config, key, listWithoutMoves)
			kept := len(setting.ListItems(doc.Config[key]))
			lists.someRemoved = lists.someRemoved || kept < listed
			lists.someKept = lists.someKept || kept > 0
		}
	}
	for e, doc := range docs {
		for _, key := range throttleRates {
			p.reviseThrottle(e, doc.Config, key, lists.rateWithoutMoves)
		}
		p.putJSON(configPath(e.typ, e.name), doc)
	}
	return nil
}

// reviseThrottle edits one of an entity's values, unless the operator has overridden it, and reports the outcome.
// withoutMoves gets the value and the one that Kafka had, and returns "" if nothing remains.
func (p *planner) reviseThrottle(e entity, values map[string]string, key string, withoutMoves func(value, before string) string) {
	value, isSet := values[key]
	if !isSet || p.isOverridden(e, key) {
		return
	}
	kept := value
	if before := p.Source.Config(e.typ, e.name)[key]; value != before {
		kept = withoutMoves(value, before)
	}
	values[key] = kept
	if kept == "" {
		delete(values, key)
	}
	describe := func(value string) string {
		if slices.Contains(throttleLists, key) {
			return "the throttled replicas of topic " + e.name
		}
		return settingName(e.typ, e.name, key+"="+value)
	}
	if kept != value {
		p.warn("replication throttles like those of a move return to what Kafka had before the switch, so that they do not slow its recovery",
			"if you want one, pass it with "+SetConfigFlag+", or set it with kafka-configs.sh after the rollback", describe(value))
	}
	if kept != "" {
		p.warn("Kafka keeps these replication throttles, because it had them or they may be yours",
			"they can slow every replica that catches up, so remove those that you do not want with kafka-configs.sh after the rollback",
			describe(kept))
	}
}

// listWithoutMoves removes the single replicas that Kafka did not list.
func listWithoutMoves(value, before string) string {
	isNewReplica := func(item string) bool {
		return strings.Contains(item, ":") && !slices.Contains(setting.ListItems(before), item)
	}
	return strings.Join(slices.DeleteFunc(setting.ListItems(value), isNewReplica), ",")
}

// listChanges describes what has become of the items in the lists of all topics.
type listChanges struct{ someRemoved, someKept bool }

// rateWithoutMoves chooses between a broker's rate and the one that Kafka had.
func (l listChanges) rateWithoutMoves(value, before string) string {
	hadRate := before != ""
	switch rate := setting.LeaderReplicationThrottledRate; {
	case hadRate && numberOr(before, rate) < numberOr(value, rate):
		return value
	case !l.someKept: // the rate limits nothing
		return before
	case hadRate && l.someRemoved: // a move has replaced the operator's rate
		return before
	}
	return value
}
