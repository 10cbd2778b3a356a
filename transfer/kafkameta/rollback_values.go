package kafkameta

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file has the rules for the values that a release accepts and honours. Kafka reads its dynamic settings
// only after a rollback has committed. A bad value of a topic or a quota then keeps it from starting, and one of
// a broker makes it discard all dynamic settings of that entity. TestKafkaWorksWithEveryExportedValue in
// integration/test/migration checks the rules against real releases. Those for pairs are in rollback_pairs.go.
//
// An entity is the topic, broker or client that has the value. Each rule returns a verdict (rollback_settings.go): write
// gives Kafka a value, leaveOut drops it with a warning, and refuse blocks the rollback and proposes another. The outcome
// copied gives a cluster-wide default to each topic instead.

// never is the minimum release of features that no ZooKeeper-based Kafka supports.
const never Release = "4.0"

// entityTypes, quotaKeys and brokerKeys have the first release that takes each name from ZooKeeper. brokerKeys
// lacks the defaults of topic settings that became dynamic in 1.1, or together with their topic setting.
var (
	entityTypes = map[string]Release{"clients": "0.9", "brokers": "0.10.1", "users": "0.10.1", state.UserClientConfigs: "0.10.1", state.IPConfigs: "2.8",
		state.GroupConfigs: never, state.ClientMetrics: never}
	quotaKeys = byRelease(map[Release]string{"0.9": "producer_byte_rate consumer_byte_rate", "0.10.2": "SCRAM-SHA-256 SCRAM-SHA-512",
		"0.11": "request_percentage", "2.7": "controller_mutation_rate", "2.8": "connection_creation_rate"})
	brokerKeys = map[*setting.Definition]Release{
		setting.BackgroundThreads:                      "1.1",
		setting.FollowerReplicationThrottledRate:       "0.10.1",
		setting.LeaderReplicationThrottledRate:         "0.10.1",
		setting.LocalRetentionBytes:                    "3.6",
		setting.LocalRetentionMs:                       "3.6",
		setting.LogCleanerBackoffMs:                    "1.1",
		setting.LogCleanerDedupeBufferSize:             "1.1",
		setting.LogCleanerIOMaxBytesPerSecond:          "1.1",
		setting.LogCleanerThreads:                      "1.1",
		setting.MaxConnections:                         "2.3",
		setting.MaxConnectionsPerIP:                    "2.1",
		setting.MaxConnectionsPerIPOverrides:           "2.1",
		setting.MessageFormatVersion:                   never,
		setting.NumIOThreads:                           "1.1",
		setting.NumNetworkThreads:                      "1.1",
		setting.NumRecoveryThreadsPerDataDir:           "1.1",
		setting.NumReplicaFetchers:                     "1.1",
		setting.ProducerIDExpirationMs:                 "3.4",
		setting.ReplicaAlterLogDirsIOMaxBytesPerSecond: "1.1",
	}
)

// firstRelease is the first one that honours a key of an entity.
func firstRelease(e entity, key string) Release {
	d, defined := e.definition(key)
	switch {
	case d == setting.RemoteLogCopyDisable, d == setting.RemoteLogDeleteOnDisable: // with ZooKeeper, 3.9 exits if one is true
		return never
	case e.typ == "topics":
		return cmp.Or(topicKeys[key], never)
	case e.name == state.AllBrokers && e.typ == "clients": // default quotas came with KIP-55
		return later("0.10.1", cmp.Or(quotaKeys[key], never))
	case e.typ != "brokers":
		return later(entityTypes[e.typ], cmp.Or(quotaKeys[key], never))
	case !defined:
		return never
	case e == allBrokers && d.HiddenUnlessSet: // Kafka reads throttle rates only for single brokers
		return never
	}
	return cmp.Or(brokerKeys[d], later("1.1", cmp.Or(topicKeys[d.Name], never)))
}

func later(a, b Release) Release {
	if a.Before(b) {
		return b
	}
	return a
}

const invalidValue = "their values are invalid, and have no effect in barnabas either"

// checkUnchanged decides on a value that Kafka had at the switch. Kafka has started with it, but two settings may have
// made it discard all values of the broker, which barnabas has honoured since.
func (p *planner) checkUnchanged(e entity, key, value string) verdict {
	d, _ := e.definition(key)
	isZeroRetention := d == setting.RetentionMs && d.Canonical(value) == "0"
	mayVoidOthers := d == setting.MaxConnectionsPerIPOverrides || isZeroRetention
	if mayVoidOthers && !p.Release.Before(firstRelease(e, key)) {
		return p.checkSetting(e, d, d.Canonical(value))
	}
	return write(value)
}

// checkValue decides on a value that was set in barnabas. It may never have been validated, because writes to
// znodes also store settings.
func (p *planner) checkValue(e entity, key, value string) verdict {
	d, defined := e.definition(key)
	isKnown := !p.Release.Before(firstRelease(e, key))
	topicsKnowIt := e == allBrokers && defined && !p.Release.Before(cmp.Or(topicKeys[d.Name], never))
	switch {
	case !isKnown && !topicsKnowIt:
		return leaveOut("")
	case !defined:
		return checkQuota(key, strings.TrimSpace(value))
	case !d.Usable(value):
		return leaveOut(invalidValue)
	}
	v := p.checkSetting(e, d, d.Canonical(value))
	if v.outcome == written && !isKnown {
		v.outcome = copied
	}
	return v
}

// smallestBatchBytes is the size of a batch with one empty record in message format 2.
const smallestBatchBytes = 68

// checkSetting decides on a canonical value of a setting that the release knows. Kafka accepts barnabas's
// whole range of the settings that are not named here.
func (p *planner) checkSetting(e entity, d *setting.Definition, value string) verdict {
	n, _ := strconv.ParseInt(value, 10, 64) // 0 for a setting of another type
	switch d {
	case setting.MessageFormatVersion:
		return p.checkFormatVersion(value)
	case setting.CompressionType:
		return p.checkCompression(e, value)
	case setting.MaxMessageBytes:
		return p.checkMessageLimit(e, n)
	case setting.CleanupPolicy:
		if d.Valid.Check(value) != nil { // barnabas acts on the words that it finds
			policies := slices.DeleteFunc([]string{"compact", "delete"}, func(word string) bool { return !strings.Contains(value, word) })
			return write(strings.Join(policies, ","))
		}
	case setting.LeaderReplicationThrottledReplicas, setting.FollowerReplicationThrottledReplicas:
		if d.Valid.Check(value) != nil {
			return leaveOut("their values are invalid")
		}
		return write(strings.NewReplacer("+", "", "-", "").Replace(value)) // Kafka accepts no signs
	case setting.MaxConnectionsPerIPOverrides:
		list, err := setting.FormatConnectionOverrides(value)
		if err != nil {
			return leaveOut(invalidValue)
		}
		return write(list)
	case setting.RemoteStorageEnable: // barnabas also stores it for topics that it does not tier, such as compacted ones
		if value == "true" {
			return leaveOut("no topic returns with tiered storage")
		}
	case setting.FileDeleteDelayMs:
		if n == 0 && e.typ == "brokers" { // the task that deletes logs would block, and Kafka 1.1 could not shut down
			return write("1")
		}
		if n > math.MaxInt32 && p.Release.Before("0.9") {
			return refuse("it does not start with a delay that exceeds 32 bits", strconv.Itoa(math.MaxInt32))
		}
	case setting.RetentionMs:
		if n == 0 && e.typ == "brokers" && !p.Release.Before("1.1") {
			return refuse("a retention of 0 makes it discard all dynamic settings of the broker", "1")
		}
	case setting.SegmentBytes:
		if n < smallestBatchBytes {
			return refuse("it rejects batches that are larger than a segment", d.Default)
		}
		if n < number(p.Properties, setting.MaxMessageBytes.Broker, p.defaultMessageLimit()) {
			p.warn("unlike barnabas, Kafka rejects batches that are larger than these segments",
				"if producers send such batches, "+overrideRemedy(entity{e.typ, "NAME"}, e.keyOf(d), d.Default), settingName(e.typ, e.name, e.keyOf(d)))
		}
	}
	if reason := p.tuningHazard(e, d, n); reason != "" {
		return leaveOut(reason)
	}
	if d.Type == setting.Double {
		f, _ := strconv.ParseFloat(value, 64) // the value is usable
		return write(javaDouble(value, f))
	}
	return write(value)
}

// javaDouble returns a positive number's text, unless that has a form which only Go may accept, such as Inf.
func javaDouble(text string, f float64) string {
	if strings.Trim(text, "0123456789.eE+-") == "" {
		return text
	}
	return strconv.FormatFloat(min(f, math.MaxFloat64), 'g', -1, 64)
}

func (p *planner) checkCompression(e entity, codec string) verdict {
	if codec != "zstd" {
		return write(codec)
	}
	if p.Release.Before("2.1") {
		return leaveOut("")
	}
	hasOldFormat := func(t Topic) bool { return magicOf(p.formatVersion(t.Name)) < 2 }
	if p.protocol.Before("2.1") || p.appliesToAny(e, setting.CompressionType, hasOldFormat) {
		return refuse("it rejects all writes with zstd in a message format before 0.11, or with an inter.broker.protocol.version before 2.1", "gzip")
	}
	key := e.keyOf(setting.CompressionType)
	p.warn("unlike barnabas, Kafka serves zstd to no consumer older than 2.1",
		"if you have such consumers, "+overrideRemedy(entity{e.typ, "NAME"}, key, "gzip"), settingName(e.typ, e.name, key))
	return write(codec)
}

// defaultMessageLimit is Kafka's default of message.max.bytes.
func (p *planner) defaultMessageLimit() int64 {
	if p.Release.Before("2.5") {
		return 1000012
	}
	return 1048588
}

// checkMessageLimit keeps messages within the fetch size of followers, which is a hard limit before KIP-74.
func (p *planner) checkMessageLimit(e entity, limit int64) verdict {
	const fetchKey, defaultFetchBytes = "replica.fetch.max.bytes", 1 << 20
	d := setting.MaxMessageBytes
	fetchBytes := number(p.Properties, fetchKey, defaultFetchBytes)
	isRaised := limit > max(fetchBytes, number(p.Source.Config(e.typ, e.name), e.keyOf(d), 0))
	hasFollowers := func(t Topic) bool {
		return slices.ContainsFunc(t.Partitions, func(row Partition) bool { return len(row.Replicas) > 1 })
	}
	if !p.protocol.Before("0.10.1") || !isRaised || !p.appliesToAny(e, d, hasFollowers) {
		return write(strconv.FormatInt(limit, 10))
	}
	if limit == d.DefaultInt() && fetchBytes >= defaultFetchBytes { // they differ by the 12 bytes of an entry's header
		return write(strconv.FormatInt(fetchBytes, 10))
	}
	v := refuse(fmt.Sprintf("its followers stop at a message that exceeds %s=%d", fetchKey, fetchBytes), strconv.FormatInt(fetchBytes, 10))
	v.remedy = fmt.Sprintf("set %s=%d in server.properties on every broker", fetchKey, limit)
	return v
}

// integerQuotas has the largest value of each quota that Kafka parses as an integer. That value means no limit.
var integerQuotas = map[string]int64{"producer_byte_rate": math.MaxInt64, "consumer_byte_rate": math.MaxInt64, "connection_creation_rate": math.MaxInt32}

// checkQuota decides on a quota or a SCRAM credential that the release knows. barnabas reads every quota as a
// floating-point number, and stores the largest 64-bit integer rounded up.
func checkQuota(key, value string) verdict {
	if strings.HasPrefix(key, "SCRAM-") {
		if !isSCRAMCredential(value) {
			return leaveOut("their values are invalid")
		}
		return write(value)
	}
	rate, err := strconv.ParseFloat(value, 64)
	largest, isInteger := integerQuotas[key]
	switch {
	case err != nil || !(rate > 0):
		return leaveOut(invalidValue)
	case !isInteger:
		return write(javaDouble(value, rate))
	case rate >= float64(largest):
		return write(strconv.FormatInt(largest, 10))
	}
	return write(strconv.FormatInt(int64(math.Ceil(rate)), 10))
}

// isSCRAMCredential reports whether text has exactly the fields that Kafka requires.
func isSCRAMCredential(text string) bool {
	var names []string
	for field := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(field, "=")
		_, err := base64.StdEncoding.DecodeString(value)
		if name == "iterations" {
			_, err = strconv.ParseInt(value, 10, 32)
		}
		if err != nil {
			return false
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Equal(names, []string{"iterations", "salt", "server_key", "stored_key"})
}
