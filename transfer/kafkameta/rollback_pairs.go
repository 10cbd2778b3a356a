package kafkameta

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// This file has the rules for the pairs of settings that Kafka compares at its start, after it has resolved each from
// the broker's own values, the cluster's and the file. They run on the planned values, and include those that Kafka
// had at the switch, because the other one of a pair may have changed. No rule makes Kafka delete a record earlier
// than barnabas would.

// comparison is a pair of broker settings. Kafka exits, or discards all dynamic settings of the entity, if they conflict.
type comparison struct {
	subject, bound *setting.Definition
	since          Release
	conflict       func(subject, bound string) bool
	reason         string
	// replacement returns a value of subject that fits bound. If it is nil, subject is left out, and then bound if
	// necessary. That suffices, because Kafka also compares such a pair in the file alone.
	replacement func(bound string) string
}

const (
	// cleanerBytesPerThread is what Kafka requires a cleaner thread's share of the deduplication buffer to exceed.
	cleanerBytesPerThread = 1 << 20
	// localLikeTotal is the local limit that follows the total one.
	localLikeTotal = -2

	localLimitReason = "Kafka rejects a local limit above the total one, and applies none without tiered storage"
)

var comparisons = []comparison{
	{
		subject: setting.LogCleanerDedupeBufferSize, bound: setting.LogCleanerThreads, since: "1.1",
		conflict: func(buffer, threads string) bool {
			return integer(buffer)/max(integer(threads), 1) <= cleanerBytesPerThread
		},
		reason: "Kafka requires more than 1 MiB of deduplication buffer for each cleaner thread",
	},
	{
		subject: setting.MaxConnectionsPerIPOverrides, bound: setting.MaxConnectionsPerIP, since: "2.1",
		conflict: func(overrides, limit string) bool { return overrides == "" && integer(limit) == 0 },
		reason:   "Kafka requires overrides if it allows no connection for each IP address",
	},
	{
		subject: setting.MaxCompactionLagMs, bound: setting.MinCompactionLagMs, since: "2.3",
		conflict:    func(most, least string) bool { return integer(most) < integer(least) },
		reason:      "Kafka does not start with a maximum compaction lag below the minimum",
		replacement: func(least string) string { return least }, // the minimum prevails in barnabas too
	},
	localComparison(setting.LocalRetentionMs, setting.RetentionMs),
	localComparison(setting.LocalRetentionBytes, setting.RetentionBytes),
}

func localComparison(local, total *setting.Definition) comparison {
	return comparison{
		subject: local, bound: total, since: "3.6",
		conflict:    func(local, total string) bool { return integer(total) >= 0 && exceedsTotal(local, total) },
		reason:      localLimitReason,
		replacement: func(string) string { return strconv.Itoa(localLikeTotal) },
	}
}

// exceedsTotal compares a local limit with the total one as Kafka 3.0 to 3.5 do. They take an unlimited total for a number.
func exceedsTotal(localText, totalText string) bool {
	local, total := integer(localText), integer(totalText)
	if local == -1 {
		return total != -1
	}
	return local != localLikeTotal && local > total
}

// integer parses a value that Kafka or barnabas has validated.
func integer(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// resolve returns the value of a broker setting that Kafka applies at the level of e, on a broker with this file.
func (p *planner) resolve(e entity, file map[string]string, d *setting.Definition) string {
	key := e.keyOf(d)
	for _, values := range []map[string]string{p.configs[e], p.configs[allBrokers], file} {
		if value, isSet := values[key]; isSet {
			return strings.TrimSpace(value)
		}
	}
	for _, synonym := range d.File.Coarser {
		if value, isSet := file[synonym.Name]; isSet {
			unit := time.Hour
			if strings.HasSuffix(synonym.Name, ".minutes") {
				unit = time.Minute
			}
			return strconv.FormatInt(max(integer(strings.TrimSpace(value))*unit.Milliseconds(), -1), 10)
		}
	}
	return d.Default
}

// configuredBrokers returns the brokers that return to Kafka, and those that have dynamic settings.
func (p *planner) configuredBrokers() []id.BrokerID {
	ids := slices.AppendSeq(p.brokers(), maps.Keys(p.Files))
	for e := range p.configs {
		if e.typ == "brokers" && e != allBrokers {
			ids = append(ids, id.BrokerID(integer(e.name)))
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// reconcileBrokers ends the conflicts in p.configs: first at the level of the cluster, and then for each broker.
func (p *planner) reconcileBrokers() {
	for _, c := range comparisons {
		if p.Release.Before(c.since) {
			continue
		}
		// A new cluster-wide value would also replace the one in a file that has no conflict.
		_, clusterHasSubject := p.configs[allBrokers][allBrokers.keyOf(c.subject)]
		if c.replacement == nil || clusterHasSubject {
			for _, file := range p.distinctFiles() {
				p.reconcile(c, allBrokers, file)
			}
		}
		for _, b := range p.configuredBrokers() {
			p.reconcile(c, brokerEntity(b), p.fileOf(b))
		}
	}
}

// reconcile changes the planned values of e until a pair has no conflict on a broker with this file.
func (p *planner) reconcile(c comparison, e entity, file map[string]string) {
	conflicts := func() bool { return c.conflict(p.resolve(e, file, c.subject), p.resolve(e, file, c.bound)) }
	if c.replacement != nil {
		if conflicts() {
			p.replaceValue(e, e.keyOf(c.subject), c.replacement(p.resolve(e, file, c.bound)), c.reason)
		}
		return
	}
	keys := []string{e.keyOf(c.subject), e.keyOf(c.bound)}
	if p.isOverridden(e, keys[0]) { // the operator's choice yields last
		slices.Reverse(keys)
	}
	for _, key := range keys {
		if _, isSet := p.configs[e][key]; isSet && conflicts() {
			delete(p.configs[e], key)
			p.report(e, key, leaveOut(c.reason), p.isOverridden(e, key))
		}
	}
}

// replaceValue plans another value for a broker setting, unless the operator has chosen the present one.
func (p *planner) replaceValue(e entity, key, value, reason string) {
	if p.configs[e] == nil {
		p.configs[e] = map[string]string{}
	}
	_, isSet := p.configs[e][key]
	p.configs[e][key] = value
	if isSet && p.isOverridden(e, key) {
		p.report(e, key, leaveOut(reason), true)
		return
	}
	p.warn("these settings get another value, because "+reason,
		fmt.Sprintf("to choose the values yourself, pass %s", SetConfigFlag), settingName(e.typ, e.name, key+"="+value))
}

// reconcileLocalLimits leaves out the local limits with which Kafka 3.0 to 3.5 could not load a topic. Later releases
// compare them only for tiered topics, and earlier ones get none. values are the settings of the topic in Kafka.
func (p *planner) reconcileLocalLimits(topic string, values map[string]string) {
	if !p.Release.Before("3.6") {
		return
	}
	e := topicEntity(topic)
	for local, total := range map[*setting.Definition]*setting.Definition{
		setting.LocalRetentionMs: setting.RetentionMs, setting.LocalRetentionBytes: setting.RetentionBytes,
	} {
		limit, isSet := values[local.Name]
		conflictsOn := func(b id.BrokerID) bool {
			inForce, isOwn := values[total.Name]
			if !isOwn {
				inForce = p.resolve(brokerEntity(b), p.fileOf(b), total)
			}
			return exceedsTotal(strings.TrimSpace(limit), strings.TrimSpace(inForce))
		}
		if isSet && slices.ContainsFunc(p.configuredBrokers(), conflictsOn) {
			delete(values, local.Name)
			p.report(e, local.Name, leaveOut(localLimitReason), p.isOverridden(e, local.Name))
		}
	}
}
