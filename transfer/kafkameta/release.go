package kafkameta

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Release is a Kafka version such as 1.1.1. Missing numbers count as 0.
type Release string

const oldestRelease Release = "0.8.2"

var releaseForm = lazyregexp.New(`^\d{1,3}(\.\d{1,3}){1,3}$`)

// ParseRelease accepts the releases that can be adopted, also in the form of inter.broker.protocol.version.
func ParseRelease(text string) (Release, error) {
	version, _, _ := strings.Cut(strings.TrimSpace(text), "-")
	r := Release(version)
	if !releaseForm.MatchString(version) || r.Before(oldestRelease) || !r.Before("4.0") {
		return "", fmt.Errorf("%q is not a Kafka release with ZooKeeper from 0.8.2 to 3.9: specify one such as 1.1.1", text)
	}
	return r, nil
}

var leadingRelease = lazyregexp.New(`^\d{1,3}(\.\d{1,3}){1,3}`)

// configuredRelease reads a version in a setting, or returns "" if no Kafka accepts it. Kafka ignores what
// follows the numbers that it needs, as in 0.10.2.x.
func configuredRelease(text string) Release {
	r := Release(leadingRelease.FindString(strings.TrimSpace(text)))
	if r.Before("0.8") {
		return ""
	}
	return r
}

// Before reports whether r is older than other.
func (r Release) Before(other Release) bool { return slices.Compare(r.numbers(), other.numbers()) < 0 }

func (r Release) numbers() []int {
	numbers := make([]int, 4)
	for i, part := range strings.SplitN(string(r), ".", len(numbers)) {
		numbers[i], _ = strconv.Atoi(part)
	}
	return numbers
}

// DetectRelease returns the oldest release that fits the znodes and a broker's properties.
func (c *Cluster) DetectRelease(properties map[string]string) (r Release, evidence string) {
	r, evidence = c.OldestRelease, c.Evidence
	for _, key := range []string{"inter.broker.protocol.version", setting.MessageFormatVersion.Broker} {
		if given, err := ParseRelease(properties[key]); err == nil && r.Before(given) {
			r, evidence = given, key+" is "+properties[key]
		}
	}
	return r, evidence
}

// atLeast raises OldestRelease to r, and records the evidence for that.
func (c *Cluster) atLeast(r Release, evidence string) {
	if c.OldestRelease.Before(r) {
		c.OldestRelease, c.Evidence = r, evidence
	}
}

// detectRelease looks for the znodes that brokers create when they start.
func (p *parser) detectRelease() {
	for path, since := range map[string]Release{"/isr_change_notification": "0.9.0.1", "/cluster/id": "0.10.1", producerIDsPath: "0.11.0",
		"/log_dir_event_notification": "1.0", "/kafka-acl-extended": "2.0", "/feature": "2.7", "/config/ips": "2.8"} {
		if p.exists(path) {
			p.atLeast(since, path+" exists")
		}
	}
	if p.exists("/log_dir_event_notification") && p.exists("/config/brokers") {
		p.atLeast("1.1", "/log_dir_event_notification and /config/brokers exist")
	}
	var feature struct{ Version int }
	if p.decode("/feature", &feature) && feature.Version >= 2 {
		p.atLeast("3.3", "/feature has version 2")
	}
}

// ReleaseOfAPIs returns the oldest release that serves these maximum versions, by API key. Kafka
// has ApiVersions from 0.10.0.
func ReleaseOfAPIs(maxVersions map[int16]int16) Release {
	const produce, fetch, listOffsets, metadata, leaderAndISR, joinGroup, createTopics, createACLs, describeLogDirs = 0, 1, 2, 3, 4, 11, 19, 30, 35
	const addPartitionsToTxn, describeQuotas = 24, 48
	for _, first := range []struct {
		release      Release
		key, version int16
	}{
		{"3.9", listOffsets, 9}, {"3.8", produce, 11}, {"3.7", produce, 10}, {"3.6", addPartitionsToTxn, 4}, {"3.5", fetch, 15}, {"3.4", leaderAndISR, 7},
		{"3.3", createACLs, 3}, {"3.2", describeLogDirs, 3}, {"3.1", fetch, 13}, {"3.0", listOffsets, 7}, {"2.8", produce, 9}, {"2.7", fetch, 12},
		{"2.6", describeQuotas, 0}, {"2.5", joinGroup, 7}, {"2.4", produce, 8}, {"2.3", fetch, 11}, {"2.2", listOffsets, 5}, {"2.1", fetch, 10},
		{"2.0", fetch, 8}, {"1.1", fetch, 7}, {"1.0", metadata, 5}, {"0.11.0", produce, 3}, {"0.10.2", createTopics, 1}, {"0.10.1", fetch, 3},
	} {
		if version, ok := maxVersions[first.key]; ok && version >= first.version {
			return first.release
		}
	}
	return "0.10.0"
}
