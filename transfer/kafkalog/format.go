package kafkalog

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Format describes what a Kafka release can store for a topic.
type Format struct {
	Magic int8 `json:"magic"`
	// Zstd is supported since Kafka 2.1.
	Zstd bool `json:"zstd"`
	// Uncompressed is set for compacted topics before Kafka 0.9, whose cleaner fails on compressed messages.
	Uncompressed bool `json:"uncompressed"`
	// TopicIDs selects partition.metadata files, which Kafka has since 2.8.
	TopicIDs bool `json:"topicIds"`
	// MaxMessageBytes is the topic's max.message.bytes. 0 means no limit.
	MaxMessageBytes int `json:"maxMessageBytes"`
}

// FormatFor returns the format for a Kafka release such as "1.1.1". messageFormatVersion is the
// topic's effective message.format.version, or empty for the release's default.
func FormatFor(release, messageFormatVersion string, compacted bool) (Format, error) {
	v, err := parseVersion(release)
	if err != nil {
		return Format{}, err
	}
	f := Format{Magic: v.magic(), Zstd: v.atLeast(2, 1), Uncompressed: compacted && !v.atLeast(0, 9), TopicIDs: v.atLeast(2, 8)}
	if messageFormatVersion != "" && !v.atLeast(3, 0) { // later releases always write v2 (KIP-724)
		configured, err := parseVersion(messageFormatVersion)
		if err != nil {
			return Format{}, fmt.Errorf("message.format.version: %w", err)
		}
		f.Magic = min(f.Magic, configured.magic())
	}
	return f, nil
}

type version []int

func parseVersion(text string) (v version, err error) {
	numbers, _, _ := strings.Cut(text, "-") // as in 0.10.0-IV1
	for field := range strings.SplitSeq(numbers, ".") {
		n, err := strconv.Atoi(field)
		if err != nil {
			v = nil
			break
		}
		v = append(v, n)
	}
	if len(v) < 2 || !v.atLeast(0, 8) {
		return nil, fmt.Errorf("%q is not a Kafka version; use a form such as 0.10.2.2 or 3.9.1", text)
	}
	return v, nil
}

func (v version) atLeast(other ...int) bool { return slices.Compare(v, other) >= 0 }

func (v version) magic() int8 {
	switch {
	case v.atLeast(0, 11):
		return 2
	case v.atLeast(0, 10):
		return 1
	}
	return 0
}

// Losses counts what a Format cannot hold as it is.
type Losses struct {
	Headers          int64 `json:"headers,omitempty"`
	Timestamps       int64 `json:"timestamps,omitempty"`
	ProducerIDs      int64 `json:"producerIds,omitempty"`
	AbortedRecords   int64 `json:"abortedRecords,omitempty"`
	UndecidedRecords int64 `json:"undecidedRecords,omitempty"`
	Recompressed     int64 `json:"recompressed,omitempty"`
	Oversized        int64 `json:"oversized,omitempty"`
	CorruptLogs      int64 `json:"corruptLogs,omitempty"`
}

// Add adds the counts of other.
func (l *Losses) Add(other Losses) {
	l.Headers += other.Headers
	l.Timestamps += other.Timestamps
	l.ProducerIDs += other.ProducerIDs
	l.AbortedRecords += other.AbortedRecords
	l.UndecidedRecords += other.UndecidedRecords
	l.Recompressed += other.Recompressed
	l.Oversized += other.Oversized
	l.CorruptLogs += other.CorruptLogs
}

// Describe returns one line for each kind of loss that occurs.
func (l Losses) Describe() (lines []string) {
	add := func(count int64, what string) {
		if count > 0 {
			lines = append(lines, fmt.Sprintf("%s: %d", what, count))
		}
	}
	add(l.Headers, "records that lose their headers")
	add(l.Timestamps, "records that lose their timestamp")
	add(l.ProducerIDs, "records that lose their producer ID and sequence number")
	add(l.AbortedRecords, "records of aborted transactions, which are left out")
	add(l.UndecidedRecords, "records of open transactions, which are left out")
	add(l.Recompressed, "records whose compression changes because this Kafka version cannot read it")
	add(l.Oversized, "messages that exceed max.message.bytes after conversion (raise it, and the fetch sizes of replicas and consumers)")
	add(l.CorruptLogs, "partitions that lose the rest of each corrupt segment")
	return lines
}
