package kafkameta

import (
	"strings"
	"testing"
)

func overrides(t *testing.T, set, omit string) Overrides {
	t.Helper()
	o, err := ParseOverrides(strings.Fields(set), strings.Fields(omit))
	check(t, err)
	return o
}

func TestOverridesAreParsed(t *testing.T) {
	equal(t, "overrides", overrides(t, "user-clients/u/c/k=a/b=c topics/t/k= topics/t/k=", "brokers/1/k"),
		Overrides{"user-clients/u/c/k": {Value: "a/b=c"}, "topics/t/k": {}, "brokers/1/k": {Omit: true}})
	for _, c := range [][3]string{
		{"topics/t/k", "", "--set-config needs TYPE/NAME/KEY=VALUE"},
		{"topics/k=v", "", "--set-config needs"},
		{"topics/t/=v", "", "--set-config needs"},
		{"", "topics/t/k=v", "--omit-config needs TYPE/NAME/KEY,"},
		{"topic/t/k=v", "", "must be one of topics, brokers, clients, ips, user-clients, users,"},
		{"users/a/b/k=v", "", "is not a name of users"},
		{"clients/../k=v", "", "is not a name of clients"},
		{"user-clients/u/k=v", "", "is not a name of user-clients"},
		{"topics/t/k=v", "topics/t/k", "more than once"},
	} {
		_, err := ParseOverrides(strings.Fields(c[0]), strings.Fields(c[1]))
		fails(t, err, c[2])
	}
}

func TestOverridesChangeOnlyWhatTheyName(t *testing.T) {
	const limit = "max.message.bytes"
	for name, c := range map[string]struct{ set, omit, events, single string }{
		"one topic":          {set: ofEvents + limit + "=9", events: "9", single: "4000000"},
		"omitted":            {omit: ofEvents + limit, events: noValue, single: "4000000"},
		"each refused":       {set: "topics/*/" + limit + "=9", events: "9", single: "4000000"},
		"each refused, omit": {omit: "topics/*/" + limit, events: noValue, single: "4000000"},
		"a name wins":        {set: "topics/*/" + limit + "=9 " + ofEvents + limit + "=8", events: "8", single: "4000000"},
		"new default":        {set: ofAll + "message.max.bytes=7", omit: ofEvents + limit, events: "7", single: "4000000"},
	} {
		r := settingsCase{release: "0.8.2", set: ofEvents + limit + "=4000000 " + ofSingle + limit + "=4000000", overrides: overrides(t, c.set, c.omit)}.plan(t)
		check(t, blockers(r.Findings))
		equal(t, name, [2]string{exportedValue(t, r, ofEvents+limit), exportedValue(t, r, ofSingle+limit)}, [2]string{c.events, c.single})
	}
}

func TestOverridesReachNewEntitiesAndInternalTopics(t *testing.T) {
	const quota, minISR = "clients/new/producer_byte_rate", "topics/" + OffsetsTopic + "/min.insync.replicas"
	r := settingsCase{release: "1.1", set: ofAll + "min.insync.replicas=3", overrides: overrides(t, quota+"=5 "+minISR+"=1", "")}.plan(t)
	equal(t, "values", [2]string{exportedValue(t, r, quota), exportedValue(t, r, minISR)}, [2]string{"5", "1"})
	equal(t, "the offsets are reported", mentions(r.Findings, "exceeds the replicas of these topics: "+OffsetsTopic), false)
}

func TestReplacingZstdAlsoConvertsTheRecords(t *testing.T) {
	c := settingsCase{release: "3.9", set: ofEvents + "compression.type=zstd"}
	equal(t, "zstd", c.plan(t).Formats["events"].Zstd, true)
	c.overrides = overrides(t, ofEvents+"compression.type=gzip", "")
	r := c.plan(t)
	equal(t, "zstd after an override", [2]bool{r.Formats["events"].Zstd, r.Formats["single"].Zstd}, [2]bool{false, true})
}

func TestOverrideWithoutEffectIsReported(t *testing.T) {
	for set, refusal := range map[string]string{
		"topics/evnts/retention.ms=1":                                   "do not return to Kafka: evnts",
		ofEvents + "retention.mss=1":                                    "does not know them",
		ofEvents + "retention.ms=soon":                                  "invalid",
		"brokers/one/log.retention.ms=1":                                "broker ID",
		ofEvents + "segment.bytes=14":                                   "--set-config topics/events/segment.bytes=",
		ofEvents + "segment.bytes=15 topics/*/segment.bytes=1073741824": "--set-config topics/events/segment.bytes=",
		"topics/*/segment.bytes=large":                                  "invalid",
	} {
		r := settingsCase{release: "1.1", set: ofSingle + "segment.bytes=14", overrides: overrides(t, set, "")}.plan(t)
		fails(t, blockers(r.Findings), refusal)
	}
	r := settingsCase{release: "1.1", overrides: overrides(t, "", ofEvents+"retention.mss")}.plan(t)
	equal(t, "warning", mentions(r.Findings, "have no value: topics/events/retention.mss"), true)
}
