package kafkameta

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// These tests record the decisions. TestKafkaWorksWithEveryExportedValue in integration/test/migration shows that real
// releases work with them.

// settingsCase is a rollback of the fixture's cluster, whose topic events has three replicas. Its lists are
// separated by spaces, and have settings as TYPE/NAME/KEY=VALUE.
type settingsCase struct {
	release   Release
	file      string // server.properties, as KEY=VALUE
	had, set  string // in Kafka before the switch, and in barnabas
	overrides Overrides
	files     map[id.BrokerID]map[string]string
}

const (
	ofEvents = "topics/events/"
	ofSingle = "topics/single/" // it has one replica
	ofAll    = "brokers/<default>/"
	ofBroker = "brokers/1/"
	perHost  = "max.connections.per.ip.overrides"
)

func (c settingsCase) plan(t *testing.T) *Rollback {
	t.Helper()
	had := map[string]map[string]string{"/kafka/config/topics/events": {}}
	for item := range strings.FieldsSeq(c.had) {
		path, value, _ := strings.Cut(item, "=")
		e, key := splitSettingPath(path)
		at := "/kafka" + configPath(e.typ, e.name)
		if had[at] == nil {
			had[at] = map[string]string{}
		}
		had[at][key] = value
	}
	tree := znodes{}
	for at, values := range had {
		data, err := json.Marshal(configDoc{1, values})
		check(t, err)
		tree[at] = string(data)
	}
	properties := propertiesOf(c.file)
	in := sourceInput(t, sourceTree(tree))
	in.Release, in.Properties = c.release, properties
	s := adopt(t, in)
	s.apply(`create_topic{name:"single" topic_id:"0123456789abcdef" assignments{replicas:[1]}}`)
	for item := range strings.FieldsSeq(c.set) {
		path, value, _ := strings.Cut(item, "=")
		e, key := splitSettingPath(path)
		s.apply(fmt.Sprintf(`set_config{type:%q name:%q entries{name:%q value:%q}}`, e.typ, e.name, key, value))
	}
	r, err := PlanRollback(s.View(), RollbackInput{Source: in.Cluster, Release: c.release, Properties: properties, Overrides: c.overrides, Files: c.files})
	check(t, err)
	return r
}

// propertiesOf parses KEY=VALUE items that are separated by spaces.
func propertiesOf(text string) map[string]string {
	properties := map[string]string{}
	for item := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(item, "=")
		properties[key] = value
	}
	return properties
}

const noValue = "none"

// exportedValue returns what Kafka finds for TYPE/NAME/KEY, or noValue.
func exportedValue(t *testing.T, r *Rollback, path string) string {
	t.Helper()
	e, key := splitSettingPath(path)
	var doc configDoc
	if n, planned := r.Znodes["/kafka"+configPath(e.typ, e.name)]; planned {
		check(t, json.Unmarshal(n.Data, &doc))
	}
	if value, isSet := doc.Config[key]; isSet {
		return value
	}
	return noValue
}

// reportOn returns "blocker", "warning" or "", for the findings that name TYPE/NAME/KEY.
func reportOn(r *Rollback, path string) (kind string) {
	e, key := splitSettingPath(path)
	for _, f := range r.Findings {
		switch {
		case !strings.Contains(f.Message, settingName(e.typ, e.name, key)):
		case f.Blocker:
			return "blocker"
		default:
			kind = "warning"
		}
	}
	return kind
}

// decisions has the outcome for the first setting of each case.
var decisions = []struct {
	release        Release
	set, file, had string
	gets, report   string // gets is empty if Kafka gets the value as it is
}{
	// Keys that a release lacks or ignores.
	{release: "1.1", set: ofEvents + "max.compaction.lag.ms=9", gets: noValue, report: "warning"},
	{release: "2.3", set: ofEvents + "max.compaction.lag.ms=9"},
	{release: "2.2", set: ofAll + "log.cleaner.max.compaction.lag.ms=9", gets: noValue, report: "warning"},
	{release: "2.3", set: ofAll + "log.cleaner.max.compaction.lag.ms=9"},
	{release: "2.2", set: ofAll + "max.connections=900", gets: noValue, report: "warning"},
	{release: "2.3", set: ofAll + "max.connections=900"},
	{release: "3.9", set: ofAll + "transactional.id.expiration.ms=9", gets: noValue, report: "warning"},
	{release: "3.9", set: ofBroker + "barnabas.any=1", gets: noValue, report: "warning"},
	{release: "3.9", set: ofEvents + "remote.log.copy.disable=true", gets: noValue, report: "warning"},
	{release: "3.9", set: ofEvents + "remote.log.delete.on.disable=true", gets: noValue, report: "warning"},
	{release: "1.0", set: ofBroker + "log.retention.ms=9", gets: noValue, report: "warning"},
	{release: "1.1", set: ofBroker + "replica.alter.log.dirs.io.max.bytes.per.second=9"},
	{release: "3.9", set: ofAll + "leader.replication.throttled.rate=9", gets: noValue, report: "warning"},
	{release: "1.1", set: ofAll + "replica.alter.log.dirs.io.max.bytes.per.second=9", gets: noValue, report: "warning"},
	{release: "0.10.2", set: "users/u/request_percentage=5", gets: noValue, report: "warning"},
	{release: "0.11", set: "users/u/request_percentage=5"},
	{release: "0.10.0", set: "clients/<default>/producer_byte_rate=5", gets: noValue, report: "warning"},
	{release: "0.10.0", set: "clients/c/producer_byte_rate=5"},
	{release: "0.10.1", set: "clients/<default>/producer_byte_rate=5"},

	// Defaults that a tool has written back.
	{release: "1.1", set: ofEvents + "backup.enable=true", gets: noValue},
	{release: "1.1", set: ofEvents + "message.timestamp.after.max.ms=" + unlimited, gets: noValue}, // a kept default
	{release: "0.8.2", set: ofEvents + "message.format.version=0.8.2", gets: noValue},              // the adoption's
	{release: "1.1", set: ofEvents + "message.format.version=3.0-IV1", gets: noValue},
	{release: "0.10.2", set: ofEvents + "message.format.version=3.0-IV1", gets: noValue},
	{release: "1.1", set: ofAll + "max.connections=2147483647", gets: noValue},
	{release: "1.1", set: ofEvents + "retention.ms=604800000", file: "log.retention.hours=1"},
	{release: "1.1", set: ofEvents + "message.format.version=0.9.0", file: formatKey + "=0.9.0"},

	// Values that Kafka has run with.
	{release: "0.8.2", set: ofEvents + "max.message.bytes=4000000", had: ofEvents + "max.message.bytes=4000000"},
	{release: "0.8.2", set: ofEvents + "max.message.bytes=3000000", had: ofEvents + "max.message.bytes=4000000"},
	{release: "0.8.2", set: ofEvents + "max.message.bytes=5000000", had: ofEvents + "max.message.bytes=4000000", gets: noValue, report: "blocker"},
	{release: "3.9", set: ofEvents + "message.format.version=3.0-IV1", had: ofEvents + "message.format.version=3.0-IV1"},

	// Message formats.
	{release: "1.1", set: ofEvents + "message.format.version=3.0-IV1", file: formatKey + "=0.9.0", gets: "1.1"},
	{release: "1.1", set: ofEvents + "message.format.version=0.9", gets: "0.9.0"},
	{release: "1.1", set: ofEvents + "message.format.version=latest", gets: noValue, report: "warning"},
	{release: "0.10.2", set: ofEvents + "message.format.version=1.1", gets: noValue, report: "blocker"},
	{release: "1.1", set: ofEvents + "message.format.version=1.1", file: protocolKey + "=0.10.2", gets: noValue, report: "blocker"},
	{release: "1.1", set: ofEvents + "message.format.version=1.1", file: protocolKey + "=0.11.0-IV0", gets: "0.11.0-IV0"},
	{release: "0.10.2", set: ofAll + formatKey + "=1.1", gets: noValue, report: "blocker"},
	{release: "3.9", set: ofEvents + "message.format.version=4.0", gets: noValue},
	{release: "3.9", set: ofEvents + "message.format.version=0.9.0", gets: noValue, report: "warning"},
	{release: "3.9", set: ofEvents + "message.format.version=0.9.0", file: protocolKey + "=2.8"},

	// Message limits.
	{release: "0.8.2", set: ofEvents + "max.message.bytes=1048576"},
	{release: "0.8.2", set: ofEvents + "max.message.bytes=1048577", gets: noValue, report: "blocker"},
	{release: "0.8.2", set: ofEvents + "max.message.bytes=1048588", gets: "1048576"},
	{release: "0.8.2", set: ofEvents + "max.message.bytes=1048588", file: "replica.fetch.max.bytes=1000012", gets: noValue, report: "blocker"},
	{release: "0.8.2", set: ofEvents + "max.message.bytes=4194304", file: "replica.fetch.max.bytes=4194304"},
	{release: "0.8.2", set: ofSingle + "max.message.bytes=4194304"},
	{release: "0.10.1", set: ofEvents + "max.message.bytes=4194304"},
	{release: "1.1", set: ofEvents + "max.message.bytes=4194304", file: protocolKey + "=0.10.0", gets: noValue, report: "blocker"},
	{release: "0.9", set: ofAll + "message.max.bytes=4194304", gets: noValue, report: "blocker"},
	{release: "0.9", set: ofAll + "message.max.bytes=4194304 " + ofEvents + "max.message.bytes=9", gets: noValue},
	{release: "0.9", set: ofEvents + "max.message.bytes=4194304 " + ofAll + "message.max.bytes=4194304", gets: noValue, report: "blocker"},

	// Compression.
	{release: "2.0", set: ofEvents + "compression.type=zstd", gets: noValue, report: "warning"},
	{release: "2.1", set: ofEvents + "compression.type=zstd", report: "warning"},
	{release: "2.1", set: ofEvents + "compression.type=zstd", file: protocolKey + "=2.0", gets: noValue, report: "blocker"},
	{release: "2.1", set: ofAll + "compression.type=zstd " + ofEvents + "message.format.version=0.10.2", gets: noValue, report: "blocker"},

	// Ranges.
	{release: "0.8.2", set: ofEvents + "file.delete.delay.ms=2147483647"},
	{release: "0.8.2", set: ofEvents + "file.delete.delay.ms=2147483648", gets: noValue, report: "blocker"},
	{release: "0.9", set: ofEvents + "file.delete.delay.ms=2147483648"},
	{release: "1.1", set: ofAll + "log.segment.delete.delay.ms=0", gets: "1"},
	{release: "1.1", set: ofAll + "log.segment.delete.delay.ms=5"},
	{release: "1.1", set: ofEvents + "file.delete.delay.ms=0"},
	{release: "1.1", set: ofAll + "log.retention.ms=0", gets: noValue, report: "blocker"},
	{release: "1.1", set: ofAll + "log.retention.ms=1"},
	{release: "1.0", set: ofAll + "log.retention.ms=0", gets: noValue},
	{release: "1.1", set: ofEvents + "retention.ms=0"},
	{release: "1.1", set: ofEvents + "segment.bytes=14", gets: noValue, report: "blocker"},
	{release: "1.1", set: ofEvents + "segment.bytes=1024", report: "warning"},
	{release: "1.1", set: ofEvents + "segment.bytes=1048576"},

	// Tuning.
	{release: "1.1", set: ofEvents + "segment.index.bytes=1023", gets: noValue, report: "warning"},
	{release: "1.1", set: ofEvents + "segment.index.bytes=1024"},
	{release: "1.1", set: ofEvents + "segment.index.bytes=1048576"},
	{release: "1.1", set: ofEvents + "index.interval.bytes=0"},
	{release: "1.1", set: ofEvents + "index.interval.bytes=1024"},
	{release: "1.1", set: ofAll + "num.io.threads=512"},
	{release: "1.1", set: ofAll + "num.io.threads=513", gets: noValue, report: "warning"},
	{release: "1.1", set: ofAll + "num.io.threads=1000", file: "num.io.threads=500"},
	{release: "1.1", set: ofAll + "num.io.threads=1000", had: ofAll + "num.io.threads=500"},
	{release: "1.1", set: ofAll + "log.cleaner.dedupe.buffer.size=536870912"},
	{release: "1.1", set: ofAll + "log.cleaner.dedupe.buffer.size=536870913", gets: noValue, report: "warning"},
	{release: "1.1", set: ofAll + "log.cleaner.dedupe.buffer.size=1073741824", file: "log.cleaner.dedupe.buffer.size=536870912"},
	{release: "1.1", set: ofAll + "log.cleaner.dedupe.buffer.size=1048576", gets: noValue, report: "warning"},
	{release: "1.1", set: ofAll + "log.cleaner.dedupe.buffer.size=4194304", file: "log.cleaner.threads=4", gets: noValue, report: "warning"},
	{release: "1.1", set: ofAll + "log.cleaner.threads=3", file: "log.cleaner.dedupe.buffer.size=4194304"},
	{release: "1.1", set: ofAll + "log.cleaner.threads=4", file: "log.cleaner.dedupe.buffer.size=4194304", gets: noValue, report: "warning"},
	{release: "3.9", set: ofAll + "max.connections=15", gets: noValue, report: "warning"},
	{release: "3.9", set: ofAll + "max.connections.per.ip=5", gets: noValue, report: "warning"},
	{release: "3.9", set: ofAll + "max.connections.per.ip=6"},

	// Lists.
	{release: "3.9", set: ofAll + perHost + "=[2001:db8::7]:100", gets: "2001:db8::7:100"},
	{release: "3.9", set: ofBroker + perHost + "=,192.0.2.2:+07,,192.0.2.1:0,", gets: "192.0.2.2:7,192.0.2.1:0"},
	{release: "3.9", set: ofAll + perHost + "=192.0.2.1:5,[::ffff:192.0.2.1]:6", gets: "192.0.2.1:6"},
	{release: "2.1", set: ofAll + perHost + "=[fe80::1%eth9]:5", gets: "fe80::1:5"},
	{release: "3.9", set: ofAll + perHost + "=example.org:5", gets: noValue, report: "warning"},
	{release: "3.9", set: ofAll + perHost + "=example.org:5", had: ofAll + perHost + "=example.org:5"},
	{release: "1.1", set: ofEvents + "cleanup.policy=delete,compact,delete", gets: "delete,compact"},
	{release: "1.1", set: ofAll + "log.cleanup.policy=compact,,", gets: "compact"},

	// Values for which Kafka has discarded the others of their entity.
	{release: "3.9", set: ofAll + perHost + "=[::1]:5", had: ofAll + perHost + "=[::1]:5", gets: "::1:5"},
	{release: "3.9", set: ofAll + perHost + "=none", had: ofAll + perHost + "=none", gets: noValue, report: "warning"},
	{release: "2.0", set: ofAll + perHost + "=[::1]:5", had: ofAll + perHost + "=[::1]:5"},
	{release: "1.1", set: ofAll + "log.retention.ms=0", had: ofAll + "log.retention.ms=0", gets: noValue, report: "blocker"},

	// Tiered storage.
	{release: "3.9", set: ofEvents + "remote.storage.enable=true " + ofEvents + "cleanup.policy=compact", gets: noValue, report: "warning"},
	{release: "3.9", set: ofEvents + "remote.storage.enable=false"},
	{release: "3.5", set: ofEvents + "local.retention.bytes=9", gets: noValue, report: "warning"},
	{release: "3.6", set: ofEvents + "local.retention.bytes=9"},
	{release: "3.0", set: ofEvents + "local.retention.bytes=9 " + ofEvents + "retention.bytes=9"},
	{release: "3.0", set: ofEvents + "local.retention.bytes=9 " + ofEvents + "retention.bytes=8", gets: noValue, report: "warning"},
	{release: "3.5", set: ofEvents + "local.retention.bytes=9", file: "log.retention.bytes=9"},
	{release: "3.5", set: ofEvents + "local.retention.bytes=-1"},
	{release: "3.5", set: ofEvents + "local.retention.ms=-1", gets: noValue, report: "warning"},
	{release: "3.5", set: ofEvents + "local.retention.ms=-1", file: "log.retention.hours=-1"},
	{release: "3.5", set: ofEvents + "local.retention.ms=-2"},
	{release: "3.5", set: ofEvents + "local.retention.ms=3600000", file: "log.retention.hours=1"},
	{release: "3.5", set: ofEvents + "local.retention.ms=3600000", file: "log.retention.hours=1 log.retention.minutes=59", gets: noValue, report: "warning"},
	{release: "3.5", set: ofEvents + "local.retention.ms=9 " + ofAll + "log.retention.ms=8", had: ofEvents + "local.retention.ms=9", gets: noValue, report: "warning"},
	{release: "3.5", set: ofEvents + "local.retention.ms=9 " + ofBroker + "log.retention.ms=8", gets: noValue, report: "warning"},
	{release: "3.5", set: ofEvents + "local.retention.ms=9 " + ofEvents + "cleanup.policy=", gets: noValue, report: "warning"},
	{release: "3.6", set: ofAll + "log.local.retention.bytes=9"},

	// Names.
	{release: "1.1", set: "brokers/first/log.retention.ms=9", gets: noValue, report: "warning"},
	{release: "1.1", set: "clients/100%/producer_byte_rate=9", gets: noValue, report: "warning"},
	{release: "3.9", set: "ips/nowhere/connection_creation_rate=9", gets: noValue, report: "warning"},
	{release: "3.9", set: "ips/<default>/connection_creation_rate=9"},
	{release: "3.9", set: "ips/example.org/connection_creation_rate=9", had: "ips/example.org/connection_creation_rate=8"},

	// Quotas, and what only a write to a znode can store.
	{release: "1.1", set: "clients/c/producer_byte_rate=9223372036854776000", gets: unlimited},
	{release: "1.1", set: "user-clients/u/c/consumer_byte_rate=1e6", gets: "1000000"},
	{release: "1.1", set: "users/u/consumer_byte_rate=0.5", gets: "1"},
	{release: "3.9", set: "ips/192.0.2.1/connection_creation_rate=2147483648", gets: "2147483647"},
	{release: "1.1", set: "clients/c/request_percentage=Inf", gets: "1.7976931348623157e+308"},
	{release: "1.1", set: "clients/c/producer_byte_rate=fast", gets: noValue, report: "warning"},
	{release: "1.1", set: "clients/c/producer_byte_rate=-1", gets: noValue, report: "warning"},
	{release: "1.1", set: "users/u/SCRAM-SHA-256=salt=YQ==,stored_key=YQ==,server_key=YQ==,iterations=4096"},
	{release: "1.1", set: "users/u/SCRAM-SHA-256=salt=YQ==,iterations=4096", gets: noValue, report: "warning"},
	{release: "1.1", set: "users/u/SCRAM-SHA-256=salt=!,stored_key=YQ==,server_key=YQ==,iterations=4096", gets: noValue, report: "warning"},
	{release: "1.1", set: ofEvents + "retention.ms=7d", gets: noValue, report: "warning"},
	{release: "1.1", set: ofEvents + "retention.bytes=-7", gets: "-1"},
	{release: "1.1", set: ofEvents + "cleanup.policy=compact,other", gets: "compact"},
	{release: "1.1", set: ofEvents + "leader.replication.throttled.replicas=all", gets: noValue, report: "warning"},
	{release: "1.1", set: ofAll + "log.cleaner.io.max.bytes.per.second=Inf", gets: "1.7976931348623157e+308"},
}

func TestKafkaGetsOnlyValuesThatItAcceptsAndHonours(t *testing.T) {
	for _, c := range decisions {
		r := settingsCase{release: c.release, file: c.file, had: c.had, set: c.set}.plan(t)
		path, value, _ := strings.Cut(strings.Fields(c.set)[0], "=")
		equal(t, fmt.Sprintf("%+v", c), [2]string{exportedValue(t, r, path), reportOn(r, path)}, [2]string{cmp.Or(c.gets, value), c.report})
	}
}

func TestPrintedRemedyRemovesEachBlockerOfASetting(t *testing.T) {
	for _, c := range decisions {
		if c.report != "blocker" {
			continue
		}
		blocked := settingsCase{release: c.release, file: c.file, had: c.had, set: c.set}
		var flags []string
		for _, f := range blocked.plan(t).Findings {
			if _, flag, found := strings.Cut(f.Remedy, "`"+SetConfigFlag+" '"); found && f.Blocker {
				flag, _, _ = strings.Cut(flag, "'`")
				flags = append(flags, flag)
			}
		}
		if len(flags) == 0 {
			t.Errorf("%+v: no flag is printed", c)
		}
		var err error
		blocked.overrides, err = ParseOverrides(flags, nil)
		check(t, err)
		if err := blockers(blocked.plan(t).Findings); err != nil {
			t.Errorf("%+v with %q: %v", c, flags, err)
		}
	}
}

func TestRaisedMessageLimitNamesTheFetchSizeThatItNeeds(t *testing.T) {
	r := settingsCase{release: "0.8.2", set: ofEvents + "max.message.bytes=4194304"}.plan(t)
	fails(t, blockers(r.Findings), "set replica.fetch.max.bytes=4194304 in server.properties")
}

func TestLogsHaveTheFormatThatKafkaBelieves(t *testing.T) {
	old := formatKey + "=0.9.0"
	for name, c := range map[string]struct {
		settingsCase
		events, offsets int8
		version         string // of events
	}{
		"cluster-wide":      {settingsCase{release: "1.1", file: old, set: ofAll + formatKey + "=1.1"}, 2, 0, "1.1"},
		"lowered":           {settingsCase{release: "1.1", set: ofAll + formatKey + "=0.9.0"}, 0, 2, "0.9.0"},
		"one broker":        {settingsCase{release: "1.1", file: old, set: ofBroker + formatKey + "=1.1"}, 0, 0, noValue},
		"ignored by Kafka":  {settingsCase{release: "1.1", file: old, had: ofAll + formatKey + "=1.1"}, 0, 0, noValue},
		"own value":         {settingsCase{release: "1.1", file: old, had: ofEvents + "message.format.version=1.1.1"}, 2, 0, "1.1.1"},
		"above protocol":    {settingsCase{release: "1.1", file: old + " " + protocolKey + "=0.10.2", had: ofEvents + "message.format.version=1.1"}, 0, 0, "1.1"},
		"KIP-724":           {settingsCase{release: "3.9", file: old}, 2, 2, noValue},
		"KIP-724, deferred": {settingsCase{release: "3.9", file: old + " " + protocolKey + "=2.8"}, 0, 0, noValue},
	} {
		r := c.plan(t)
		equal(t, name, [2]int8{r.Formats["events"].Magic, r.Formats[OffsetsTopic].Magic}, [2]int8{c.events, c.offsets})
		equal(t, name, exportedValue(t, r, ofEvents+"message.format.version"), c.version)
		check(t, blockers(r.Findings))
	}
}

func TestOverrideWinsOverAnEstimatedLimit(t *testing.T) {
	const path, value = ofAll + "log.cleaner.dedupe.buffer.size", "2147483648"
	r := settingsCase{release: "1.1", overrides: Overrides{path: {Value: value}}}.plan(t)
	equal(t, "buffer", exportedValue(t, r, path), value)
	check(t, blockers(r.Findings))
}

func TestQuotaOfAnIPv6AddressIsStoredUnderTheAddress(t *testing.T) {
	const key = "/connection_creation_rate"
	r := settingsCase{release: "3.9", set: "ips/2001%3Adb8%3A%3A7" + key + "=9 ips/fe80%3A%3A1%25eth9" + key + "=7"}.plan(t)
	for name, want := range map[string]string{"2001:db8::7": "9", "2001%3Adb8%3A%3A7": noValue, "fe80::1": "7"} {
		equal(t, name, exportedValue(t, r, "ips/"+name+key), want)
	}
	r = settingsCase{release: "3.9", had: "ips/::1" + key + "=5", set: "ips/%3A%3A1" + key + "=9"}.plan(t)
	equal(t, "the quota that was set last", exportedValue(t, r, "ips/::1"+key), "9")
}
