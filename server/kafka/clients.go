package kafka

import (
	"fmt"
	"slices"
	"strings"
)

// inKafka4 is the first version of each API that Apache Kafka 4 still serves (KIP-896). Of those
// without a row it serves all.
var inKafka4 = map[string]int16{
	"Produce":              3,
	"Fetch":                4,
	"ListOffsets":          1,
	"OffsetCommit":         2,
	"OffsetFetch":          1,
	"JoinGroup":            2,
	"CreateTopics":         2,
	"DeleteTopics":         1,
	"DescribeConfigs":      1,
	"OffsetForLeaderEpoch": 2,
}

// ServedByKafka4 reports whether Apache Kafka 4 supports an API version.
func ServedByKafka4(api string, version int16) bool { return version >= inKafka4[api] }

// Client describes a connected client.
type Client struct {
	ID, Host string
	Software string // library name and version; empty if not reported
	Old      string // APIs used in versions that Kafka 4 removed, each with the oldest version seen

	LastRequest int64 // in Unix milliseconds
}

// Clients returns the connected clients. Connections that differ only in LastRequest are merged.
func (s *Server) Clients() []Client {
	known := map[Client]int64{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if client, ok := c.who(); ok {
			last := client.LastRequest
			client.LastRequest = 0
			known[client] = max(known[client], last)
		}
	}
	out := make([]Client, 0, len(known))
	for c, last := range known {
		c.LastRequest = last
		out = append(out, c)
	}
	return out
}

// who describes the client. ok is false before its first request.
func (c *conn) who() (client Client, ok bool) {
	name := c.client.Load()
	if name == nil {
		return client, false
	}
	client = Client{ID: *name, Host: c.host, Old: c.oldRequests(), LastRequest: c.lastRequest.Load()}
	if software := c.software.Load(); software != nil {
		client.Software = software.String()
	}
	return client, true
}

// noteOld remembers a request that Apache Kafka 4 does not serve.
func (c *conn) noteOld(api string, version int16) {
	c.oldMu.Lock()
	defer c.oldMu.Unlock()
	if had, ok := c.old[api]; ok && had <= version {
		return
	}
	if c.old == nil {
		c.old = map[string]int16{}
	}
	c.old[api] = version
}

func (c *conn) oldRequests() string {
	c.oldMu.Lock()
	defer c.oldMu.Unlock()
	var all []string
	for api, version := range c.old {
		all = append(all, fmt.Sprintf("%s %d", api, version))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}
