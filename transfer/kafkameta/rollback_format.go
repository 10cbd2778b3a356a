package kafkameta

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// This file chooses the format of each topic's logs. It must be the one that Kafka believes the topic to have,
// because Kafka converts records for an old consumer only if that belief calls for it.
//
// p.protocol is Kafka's inter.broker.protocol.version. p.inKafka returns the value of a setting that Kafka will
// apply after the rollback, or "" for Kafka's default.

const protocolKey = "inter.broker.protocol.version"

// formatVersions are the values of message.format.version, without their -IV suffixes, from the oldest.
var formatVersions = strings.Fields(`0.8.0 0.8.1 0.8.2 0.9.0 0.10.0 0.10.1 0.10.2 0.11.0 1.0 1.1
	2.0 2.1 2.2 2.3 2.4 2.5 2.6 2.7 2.8 3.0 3.1 3.2 3.3 3.4 3.5 3.6 3.7 3.8 3.9`)

// formatVersionOf returns the newest of formatVersions that a release knows.
func formatVersionOf(r Release) (newest Release) {
	for _, version := range formatVersions {
		if !r.Before(Release(version)) {
			newest = Release(version)
		}
	}
	return newest
}

// magicOf returns the message format that a version selects.
func magicOf(version Release) int8 {
	f, _ := kafkalog.FormatFor(string(version), "", false) // the version has been parsed
	return f.Magic
}

// ignoresFormatVersions reports whether Kafka writes message format 2 whatever its settings (KIP-724).
func (p *planner) ignoresFormatVersions() bool { return !p.protocol.Before("3.0") }

// checkFormatVersion decides on a message.format.version. Kafka exits if it does not know the version, and ignores
// one that is above its protocol version. Another version serves if it selects the same message format.
func (p *planner) checkFormatVersion(value string) verdict {
	wanted := configuredRelease(value)
	highest := formatVersionOf(p.protocol)
	highestText := string(highest)
	if given := strings.TrimSpace(p.Properties[protocolKey]); formatVersionOf(configuredRelease(given)) == highest {
		highestText = given // without its suffix, it could be above the protocol version
	}
	switch {
	case wanted == "":
		return leaveOut("")
	case p.ignoresFormatVersions() && magicOf(wanted) == 2:
		return verdict{}
	case p.ignoresFormatVersions():
		return leaveOut("Kafka ignores them from " + protocolKey + " 3.0")
	case wanted.Before(highest):
		return write(string(formatVersionOf(wanted)))
	case magicOf(wanted) == magicOf(highest):
		return write(highestText)
	}
	return refuse(fmt.Sprintf("it has no such message format at %s %s", protocolKey, highest), highestText)
}

// formatVersion returns the message.format.version that Kafka believes a topic to have.
func (p *planner) formatVersion(topic string) Release {
	if p.ignoresFormatVersions() {
		return p.Release
	}
	version := configuredRelease(p.inKafka(topicEntity(topic), setting.MessageFormatVersion))
	// A topic keeps a version that it had in Kafka, even if Kafka ignores it.
	if protocol := configuredRelease(p.Properties[protocolKey]); protocol != "" && protocol.Before(formatVersionOf(version)) {
		version = ""
	}
	return cmp.Or(version, configuredRelease(p.Properties[formatKey]), p.Release)
}

// logFormat returns the format in which Kafka expects the logs of a topic.
func (p *planner) logFormat(topic string) (kafkalog.Format, error) {
	e := topicEntity(topic)
	release := p.Release
	if !release.Before("3.0") && !p.ignoresFormatVersions() {
		release = "2.8"
	}
	compacted := strings.Contains(strings.ToLower(p.inKafka(e, setting.CleanupPolicy)), "compact")
	f, err := kafkalog.FormatFor(string(release), string(p.formatVersion(topic)), compacted)
	if err != nil {
		return f, err
	}
	limit := setting.MaxMessageBytes
	f.MaxMessageBytes = int(number(map[string]string{limit.Name: p.inKafka(e, limit)}, limit.Name, p.defaultMessageLimit()))
	f.TopicIDs = p.topicIDs
	// Old consumers can read a topic to which barnabas applied zstd only if its records lose that codec too.
	appliedZstd := p.view.TopicSources(topic, id.NoBroker, nil).Text(setting.CompressionType) == "zstd"
	losesZstd := appliedZstd && p.inKafka(e, setting.CompressionType) != "zstd"
	f.Zstd = f.Zstd && !p.protocol.Before("2.1") && !losesZstd
	return f, nil
}
