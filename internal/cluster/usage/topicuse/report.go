package topicuse

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Query selects what a node reports. Nodes exchange it as JSON.
type Query struct {
	Topics     []string // none means all
	LastWrites bool
}

// NodeReport is one node's response to a Query.
type NodeReport struct {
	Broker     id.BrokerID
	Problem    string `json:"-"` // why the other fields are missing, as the predicate of a sentence about the broker
	Since      int64  // when the node began to record
	Uses       []Use
	LastWrites map[string]int64 // by topic, when a log that the node leads last grew
}

// Coverage says how far a report can be trusted. Each response of the admin API includes it.
type Coverage struct {
	// WatchedSince is the latest start of a broker that responded. Earlier use may be missing.
	WatchedSince time.Time      `json:"watchedSince"`
	Complete     bool           `json:"complete"` // every broker has responded
	Brokers      []BrokerStatus `json:"brokers"`
	// Restricted means that ACLs hide some topics from the user.
	Restricted bool `json:"restricted,omitempty"`
}

// BrokerStatus has either the time since which a broker has been recording, or why it did not report.
type BrokerStatus struct {
	ID           id.BrokerID `json:"id"`
	WatchedSince time.Time   `json:"watchedSince,omitzero"`
	Problem      string      `json:"problem,omitempty"`
}

// CoverageOf summarizes the responses to a query.
func CoverageOf(reports []NodeReport) Coverage {
	c := Coverage{Complete: true, Brokers: []BrokerStatus{}}
	for _, r := range reports {
		b := BrokerStatus{ID: r.Broker, Problem: r.Problem}
		if r.Problem == "" {
			b.WatchedSince = time.UnixMilli(r.Since).UTC()
		} else {
			c.Complete = false
		}
		if b.WatchedSince.After(c.WatchedSince) {
			c.WatchedSince = b.WatchedSince
		}
		c.Brokers = append(c.Brokers, b)
	}
	return c
}

// Gaps returns a sentence for each broker that did not report, and for topics that ACLs hide.
func (c *Coverage) Gaps() (sentences []string) {
	for _, b := range c.Brokers {
		if b.Problem != "" {
			sentences = append(sentences, fmt.Sprintf("Broker %d %s, so its producers and consumers are missing.", b.ID, b.Problem))
		}
	}
	if c.Restricted {
		sentences = append(sentences, "Topics that you may not describe are left out.")
	}
	return sentences
}

// TopicClients is the response of /v1/topics/clients.
type TopicClients struct {
	Coverage
	Clients []Row `json:"clients"`
}

// UnusedTopics is the response of /v1/topics/unused.
type UnusedTopics struct {
	Coverage
	Unused []IdleTopic `json:"unused"`
	// Unknown has the topics that no application was seen to use, although one may have.
	Unknown []IdleTopic `json:"unknown"`
}

// IdleTopic is a topic that no application was seen to use.
type IdleTopic struct {
	Topic string   `json:"topic"`
	Notes []string `json:"notes,omitempty"` // why its use is unknown, and what else has touched it
}

// Clients is the response of /v1/clients.
type Clients struct {
	Coverage
	Clients []Client `json:"clients"`
}

// Client is one application on one host, with all its topics.
type Client struct {
	Client   string    `json:"client"`
	Host     string    `json:"host"`
	Library  string    `json:"library"`
	Needs    string    `json:"needs"` // ZooKeeper, and the oldest version of each request that Kafka 4 has removed
	Tool     bool      `json:"tool,omitempty"`
	LastSeen time.Time `json:"lastSeen"`

	// These are known only since Coverage.WatchedSince.
	Principals []string `json:"principals,omitempty"`
	Writes     []string `json:"writes,omitempty"` // topics
	Reads      []string `json:"reads,omitempty"`
	Groups     []string `json:"groups,omitempty"`
	Acks       []string `json:"acks,omitempty"`
	OldFormats []string `json:"oldFormats,omitempty"` // v0 and v1
}

// FormatName returns a message format's name, or "" if it is unknown.
func FormatName(magic int8) string {
	if magic == UnknownFormat {
		return ""
	}
	return fmt.Sprint("v", magic)
}

// Name returns the text that identifies the row's client to a reader. It is "" for an empty client ID.
func (r *Row) Name() string {
	switch {
	case r.Evicted && r.Tool:
		return strings.TrimSuffix(r.Client, "-")
	case r.Evicted:
		return "(evicted clients)"
	}
	return r.Client
}

// GroupText describes a consumer's groups.
func (r *Row) GroupText() string {
	text := strings.Join(r.Groups, ", ")
	switch {
	case r.Role != Consumer:
		return ""
	case r.HiddenGroups:
		text = strings.TrimSpace(text + " (hidden)")
	case r.Evicted:
		text = "(unknown)"
	}
	text = cmp.Or(text, "(no group)")
	if r.ZooKeeper {
		text += " via ZooKeeper"
	}
	return text
}
