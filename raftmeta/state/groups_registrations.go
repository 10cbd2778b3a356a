package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// Registration is the parsed data of /consumers/<group>/ids/<id>.
type Registration struct {
	Dialect Dialect
	Pattern string // white_list or black_list: Topics has one entry, the expression; "static" otherwise
	Topics  []Subscription
}

// Subscription is a topic and the number of threads that read it.
type Subscription struct {
	Topic   string
	Threads int32
}

// Key is equal for equivalent registrations. The raw data differs each time by its timestamp.
func (r *Registration) Key() string {
	var b strings.Builder
	b.WriteString(r.Dialect.String() + " " + r.Pattern)
	for _, t := range r.Topics {
		b.WriteString(" " + strconv.Quote(t.Topic) + ":" + strconv.Itoa(int(t.Threads)))
	}
	return b.String()
}

// ParseRegistration parses a registration as its own client library would. It returns false for
// data that old clients cannot parse, which would fail the whole group's rebalances.
func ParseRegistration(raw []byte) (reg Registration, ok bool) {
	if len(raw) == 0 {
		return reg, false
	}
	if raw[0] != '{' {
		topic := string(raw)
		if ValidTopicName(topic) != "" {
			return reg, false
		}
		return Registration{Dialect: DialectPykafka, Pattern: "static", Topics: []Subscription{{topic, 1}}}, true
	}
	var doc struct {
		Pattern *string          `json:"pattern"`
		Topics  map[string]int32 `json:"subscription"`
	}
	if json.Unmarshal(raw, &doc) != nil {
		// 0.8.1 writes expressions without escapes (`\.`); later readers double the backslashes
		// when they cannot read it.
		if json.Unmarshal(bytes.ReplaceAll(raw, []byte(`\`), []byte(`\\`)), &doc) != nil {
			return reg, false
		}
	}
	if doc.Pattern == nil || doc.Topics == nil {
		return reg, false
	}
	reg = Registration{Dialect: registrationDialect(raw), Pattern: *doc.Pattern}
	if reg.Dialect == DialectUnknown {
		reg.Dialect = DialectJVM
	}
	if reg.Dialect == DialectKafkaNode {
		reg.Pattern = "static" // it says white_list and means the topics themselves
	}
	for t, n := range doc.Topics {
		reg.Topics = append(reg.Topics, Subscription{t, n})
	}
	slices.SortFunc(reg.Topics, func(a, b Subscription) int { return cmp.Compare(a.Topic, b.Topic) })
	return reg, true
}

// OwnersTopic is the topic that a directory below owners means: pykafka on Python 3 writes b'topic'.
func OwnersTopic(dir string) string {
	if t, ok := strings.CutPrefix(dir, "b'"); ok && strings.HasSuffix(t, "'") {
		return t[:len(t)-1]
	}
	return dir
}
