package logdir

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Name returns the name of a replica's directory, <topic>-<partition> as in Kafka.
func Name(tp id.TopicPartition) string { return fmt.Sprintf("%s-%d", tp.Topic, tp.Partition) }

// ParseName is the inverse of Name. It splits at the last hyphen, because topic names may contain
// hyphens. ok is false for any other name, including those of kept, discarded and set-aside logs.
func ParseName(name string) (topic string, partition int32, ok bool) {
	topic, number, _ := strings.CutLast(name, "-")
	n, err := strconv.ParseInt(number, 10, 32)
	if err != nil || state.ValidTopicName(topic) != "" {
		return "", 0, false
	}
	return topic, int32(n), true
}

// encodedIDLength is the length of a 16-byte topic ID in base64 without padding.
const encodedIDLength = 22

// EncodeID formats a topic ID for file names, in URL-safe base64 as Kafka prints it.
func EncodeID(t id.TopicID) string { return base64.RawURLEncoding.EncodeToString(t[:]) }

// DecodeID is the inverse of EncodeID. It ignores whatever follows the ID and does not report
// malformed text; to validate the text, encode the result again.
func DecodeID(text string) (t id.TopicID) {
	_, _ = base64.RawURLEncoding.Decode(t[:], []byte(text)[:min(len(text), encodedIDLength)])
	return t
}
