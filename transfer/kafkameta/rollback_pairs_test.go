package kafkameta

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

const (
	minLag = "log.cleaner.min.compaction.lag.ms"
	maxLag = "log.cleaner.max.compaction.lag.ms"
)

// A value of a pair can come from the file, or from the cluster or broker 1, where Kafka may have had it already.
var origins = []string{"file", "set " + ofAll, "set " + ofBroker, "had " + ofAll, "had " + ofBroker}

func (c *settingsCase) add(origin, item string) {
	switch kind, prefix, _ := strings.Cut(origin, " "); kind {
	case "file":
		c.file += " " + item
	case "set":
		c.set += " " + prefix + item
	case "had":
		c.had += " " + prefix + item
	}
}

// onBroker returns the value that a broker's Kafka resolves, or "" for its default.
func (c settingsCase) onBroker(t *testing.T, r *Rollback, broker, key string) string {
	for _, prefix := range []string{broker, ofAll} {
		if value := exportedValue(t, r, prefix+key); value != noValue {
			return value
		}
	}
	return propertiesOf(c.file)[key]
}

// The conflicts and releases are those in Kafka's KafkaConfig, LogManager and LogConfig.
func TestNoBrokerGetsAPairThatKafkaRejects(t *testing.T) {
	for _, pair := range []struct {
		releases      []Release
		first, second string // they conflict
		fitting       string // a value of the first key that does not
		keepsSecond   bool   // if false, Kafka also compares the values in the file alone, which a rollback cannot change
	}{
		{releases: []Release{"1.1", "3.9"}, first: "log.cleaner.dedupe.buffer.size=4194304", second: "log.cleaner.threads=4", fitting: "4194308"},
		{releases: []Release{"2.3", "3.9"}, first: maxLag + "=8", second: minLag + "=9", fitting: "9", keepsSecond: true},
		{releases: []Release{"3.6", "3.9"}, first: "log.local.retention.ms=9", second: "log.retention.ms=8", fitting: "8", keepsSecond: true},
		{releases: []Release{"3.6"}, first: "log.local.retention.bytes=-1", second: "log.retention.bytes=0", fitting: "0", keepsSecond: true},
	} {
		firstKey, firstValue, _ := strings.Cut(pair.first, "=")
		secondKey, secondValue, _ := strings.Cut(pair.second, "=")
		try := func(release Release, one, other string) {
			plan := func(value string) (settingsCase, *Rollback) {
				c := settingsCase{release: release}
				c.add(one, firstKey+"="+value)
				c.add(other, pair.second)
				r := c.plan(t)
				check(t, blockers(r.Findings))
				return c, r
			}
			c, r := plan(firstValue)
			for _, broker := range []string{"brokers/0/", ofBroker} {
				if c.onBroker(t, r, broker, firstKey) == firstValue && c.onBroker(t, r, broker, secondKey) == secondValue {
					t.Errorf("%+v: %s gets both values", c, broker)
				}
			}
			equal(t, fmt.Sprintf("%+v is reported", c), mentions(r.Findings, firstKey) || mentions(r.Findings, secondKey), true)
			if pair.keepsSecond {
				equal(t, fmt.Sprintf("%+v", c), c.onBroker(t, r, ofBroker, secondKey), secondValue)
			}
			c, r = plan(pair.fitting)
			equal(t, fmt.Sprintf("%+v", c), c.onBroker(t, r, ofBroker, firstKey)+" "+c.onBroker(t, r, ofBroker, secondKey), pair.fitting+" "+secondValue)
		}
		for _, release := range pair.releases {
			for _, one := range origins {
				for _, other := range origins {
					if pair.keepsSecond || one != "file" || other != "file" {
						try(release, one, other)
					}
				}
			}
		}
	}
}

func TestConflictsChangeAsLittleAsPossible(t *testing.T) {
	const buffer, threads, perIP = "log.cleaner.dedupe.buffer.size", "log.cleaner.threads", "max.connections.per.ip"
	brokerFile := func(text string) map[id.BrokerID]map[string]string {
		return map[id.BrokerID]map[string]string{1: ReviewedProperties(propertiesOf(text))}
	}
	for name, c := range map[string]struct {
		settingsCase
		gets    string
		blocked bool
	}{
		"the cluster's maximum rises": {
			settingsCase: settingsCase{file: minLag + "=9", set: ofAll + maxLag + "=8"},
			gets:         ofAll + maxLag + "=9 " + ofBroker + maxLag + "=none",
		},
		"a file's maximum is replaced only on its broker": {
			settingsCase: settingsCase{files: brokerFile(maxLag + "=8"), set: ofAll + minLag + "=9"},
			gets:         ofAll + maxLag + "=none brokers/0/" + maxLag + "=none " + ofBroker + maxLag + "=9",
		},
		"another broker's file counts for the cluster": {
			settingsCase: settingsCase{files: brokerFile(buffer + "=4194304"), set: ofAll + threads + "=4"},
			gets:         ofAll + threads + "=none",
		},
		"another broker's file counts for a topic": {
			settingsCase: settingsCase{release: "3.5", files: brokerFile("log.retention.minutes=1"), set: ofEvents + "local.retention.ms=60001"},
			gets:         ofEvents + "local.retention.ms=none",
		},
		"a broker that is not registered": {
			settingsCase: settingsCase{file: minLag + "=9", set: "brokers/7/" + maxLag + "=8"},
			gets:         "brokers/7/" + maxLag + "=9",
		},
		"a release without the comparison": {
			settingsCase: settingsCase{release: "2.2", file: maxLag + "=8", set: ofAll + minLag + "=9"},
			gets:         ofBroker + maxLag + "=none",
		},
		"a cluster-wide local limit that topics would get": {
			settingsCase: settingsCase{release: "3.5", set: ofAll + "log.local.retention.bytes=9"},
			gets:         ofEvents + "local.retention.bytes=none",
		},
		"the buffer yields before the threads": {
			settingsCase: settingsCase{set: ofAll + buffer + "=4194304 " + ofAll + threads + "=4"},
			gets:         ofAll + buffer + "=none " + ofAll + threads + "=4",
		},
		"unless it is an override": {
			settingsCase: settingsCase{set: ofAll + threads + "=4", overrides: Overrides{ofAll + buffer: {Value: "4194304"}}},
			gets:         ofAll + buffer + "=4194304 " + ofAll + threads + "=none",
		},
		"empty overrides would hide those of the file": {
			settingsCase: settingsCase{file: perIP + "=0 " + perHost + "=192.0.2.1:9", set: ofAll + perHost + "=,"},
			gets:         ofAll + perHost + "=none",
		},
		"the overrides of a limit of 0 have been emptied": {
			settingsCase: settingsCase{had: ofAll + perIP + "=0 " + ofAll + perHost + "=192.0.2.1:9", set: ofAll + perHost + "="},
			gets:         ofAll + perIP + "=none",
		},
		"a limit of 0 has overrides": {
			settingsCase: settingsCase{had: ofAll + perIP + "=0 " + ofAll + perHost + "=192.0.2.1:9"},
			gets:         ofAll + perIP + "=0 " + ofAll + perHost + "=192.0.2.1:9",
		},
		"an omitted maximum uncovers the file's": {
			settingsCase: settingsCase{file: maxLag + "=8", set: ofAll + minLag + "=9", overrides: Overrides{ofBroker + maxLag: {Omit: true}}},
			gets:         ofBroker + maxLag + "=9",
		},
		"an override is not replaced": {
			settingsCase: settingsCase{file: minLag + "=9", overrides: Overrides{ofAll + maxLag: {Value: "8"}}},
			blocked:      true,
		},
		"an override is not left out": {
			settingsCase: settingsCase{file: buffer + "=4194304", overrides: Overrides{ofAll + threads: {Value: "4"}}},
			blocked:      true,
		},
		"nor is one of a topic": {
			settingsCase: settingsCase{release: "3.5", overrides: Overrides{ofEvents + "local.retention.bytes": {Value: "9"}}},
			blocked:      true,
		},
	} {
		c.release = cmp.Or(c.release, "3.9")
		r := c.plan(t)
		equal(t, name+": blocked", blockers(r.Findings) != nil, c.blocked)
		for path, want := range propertiesOf(c.gets) {
			equal(t, name+": "+path, exportedValue(t, r, path), want)
		}
	}
}

func TestReviewedPropertiesHaveNoSecret(t *testing.T) {
	equal(t, "reviewed", ReviewedProperties(propertiesOf("ssl.key.password=secret log.retention.hours=1 super.users=User:a")),
		propertiesOf("log.retention.hours=1 super.users=User:a"))
}
