// Package topicuse describes which clients write and read each topic. It is pure.
//
// A broker's connections count their requests, and periodically pass them to the node's Table as Uses.
// A query collects the Uses of all nodes, and Rows merges them into one Row for each application and topic.
// Times of type int64 are Unix milliseconds. See docs/dev/design/topic-use.md.
package topicuse

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// Role is what a client does with a topic.
type Role string

const (
	// Producer has sent Produce requests.
	Producer Role = "producer"
	// Consumer has sent Fetch or ShareFetch requests.
	Consumer Role = "consumer"
	// GroupOffsets has committed a group's offsets, or fetched them as a member. It links a Consumer to its group.
	GroupOffsets Role = "offsets"
	// Member is subscribed in a group. It counts as a consumer even if it never fetches.
	Member Role = "member"
)

// Values of Key.Acks and Key.Format.
const (
	AcksAll       = -1
	UnknownFormat = -1
	CurrentFormat = 2
)

// Key identifies one way in which one application uses one topic. Acks and Format are part of it, so an
// application's old behaviour keeps its own last time after an upgrade.
type Key struct {
	Topic   string
	TopicID id.TopicID
	Role    Role

	Client    string `json:",omitempty"`
	Principal string `json:",omitempty"`
	Host      string `json:",omitempty"`
	Library   string `json:",omitempty"`
	Group     string `json:",omitempty"`

	Acks      int8 `json:",omitempty"` // of a Producer
	Format    int8 // the magic that a Producer sends, or the highest that a Consumer accepts
	ZooKeeper bool `json:",omitempty"` // a Member that is registered in ZooKeeper
	Evicted   bool `json:",omitempty"` // the summary of clients that Table has evicted
}

// hasWeakAcks reports whether a producer does not wait for the in-sync replicas.
func (k *Key) hasWeakAcks() bool { return k.Role == Producer && k.Acks != AcksAll }

// isLegacy reports whether the client needs ZooKeeper or a message format before Kafka 0.11.
func (k *Key) isLegacy() bool { return k.ZooKeeper || IsOldFormat(k.Format) }

// IsOldFormat reports whether a magic is that of a message format before Kafka 0.11.
func IsOldFormat(magic int8) bool { return magic == 0 || magic == 1 }

// Activity is what the requests of one Key add up to.
type Activity struct {
	First, Last int64
	Codecs      uint8 `json:",omitempty"` // bit n is set if a producer has used the codec with ID n
	Bytes       Meter `json:",omitzero"`
}

// At returns the activity of one request that carried n bytes of records.
func At(now int64, n int) Activity {
	return Activity{First: now, Last: now, Bytes: Meter{Minute: now / minuteMs, Current: int64(n)}}
}

// Add merges b into a. A zero Activity is empty.
func (a *Activity) Add(b Activity) {
	if a.First == 0 || b.First < a.First {
		a.First = b.First
	}
	a.Last = max(a.Last, b.Last)
	a.Codecs |= b.Codecs
	a.Bytes.add(b.Bytes)
}

// rate returns the bytes per second from the start of the previous minute, or from First, until now.
func (a *Activity) rate(now int64) float64 {
	m := a.Bytes
	m.advance(now / minuteMs)
	begin := max((m.Minute-1)*minuteMs, a.First)
	return float64(m.Previous+m.Current) * 1000 / float64(max(now-begin, 1000))
}

// Use is the activity of one Key. Nodes exchange it as JSON.
type Use struct {
	Key
	Activity
}

const minuteMs = 60_000

// Meter counts bytes in two consecutive minutes of the wall clock, so that meters can be added exactly.
type Meter struct{ Minute, Current, Previous int64 }

func (m *Meter) advance(minute int64) {
	switch {
	case minute == m.Minute+1:
		*m = Meter{Minute: minute, Previous: m.Current}
	case minute > m.Minute:
		*m = Meter{Minute: minute}
	}
}

func (m *Meter) add(other Meter) {
	m.advance(other.Minute)
	other.advance(m.Minute)
	m.Current += other.Current
	m.Previous += other.Previous
}

// MaxName is the number of bytes that are kept of a name that a client has chosen.
const MaxName = 200

// Clip returns the part of a name that is kept. It does not allocate.
func Clip(name string) string { return name[:min(len(name), MaxName)] }

// Name returns a clipped copy of a name in valid UTF-8.
func Name(name string) string { return strings.Clone(strings.ToValidUTF8(Clip(name), "?")) }

// ClientName is Name for a client ID. It removes the suffix that the consumer of Kafka 0.8.1 adds for
// each broker and process.
func ClientName(clientID string) string {
	name, _, _ := strings.Cut(Clip(clientID), "-ConsumerFetcherThread-")
	return Name(name)
}

// tools has the client IDs of barnabas's own programs. One that ends in a hyphen is a prefix.
var tools = []string{
	kafkaext.CLIID, kafkaext.LagID, kafkaext.ConsoleID, kafkaext.MigrateID, kafkaext.VerifierID, kafkaext.MirrorPrefix,
}

// toolID returns the entry of tools that matches a client ID, or "".
func toolID(clientID string) string {
	for _, tool := range tools {
		matchesPrefix := strings.HasSuffix(tool, "-") && strings.HasPrefix(clientID, tool)
		if clientID == tool || matchesPrefix {
			return tool
		}
	}
	return ""
}

// IsTool reports whether a client ID is that of one of barnabas's own programs, such as the CLI or a mirror.
func IsTool(clientID string) bool { return toolID(clientID) != "" }
