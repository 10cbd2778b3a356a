package ztree

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Documents as Kafka writes them. Every number fits a signed 32-bit integer: the JSON parser of 0.8 to 0.10
// calls toInt on each, so anything longer is a string.

func decimal(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func appendString(b []byte, s string) []byte {
	if plain(s) {
		return append(append(append(b, '"'), s...), '"')
	}
	q, err := json.Marshal(s)
	if err != nil {
		return append(b, `""`...) // a string always marshals
	}
	return append(b, q...)
}

// plain reports whether s needs no JSON escaping, which is the common case.
func plain(s string) bool {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			return false
		}
	}
	return true
}

func appendIDs[ID ~int32](b []byte, ids []ID) []byte {
	b = append(b, '[')
	for i, n := range ids {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, int64(n), 10)
	}
	return append(b, ']')
}

// brokerJSON is the data of /brokers/ids/<id>, in a form that all clients from 0.8 on parse. Kafka 0.9.0.0 rejects versions above 2 (KAFKA-3100), and later
// clients read rack and the protocol map in any version. Clients before 0.10.2 reject custom listener names, so the first listener of each security protocol
// is published under the protocol's name. That is the one a client would choose from Kafka's full list.
func brokerJSON(b *state.Broker) []byte {
	doc := struct {
		Version   int               `json:"version"`
		Host      *string           `json:"host"`
		Port      int32             `json:"port"`
		JMXPort   int               `json:"jmx_port"`
		Timestamp int64             `json:"timestamp,string"`
		Endpoints []string          `json:"endpoints"`
		Protocols map[string]string `json:"listener_security_protocol_map"`
		Rack      string            `json:"rack,omitempty"`
	}{Version: 2, Port: -1, JMXPort: -1, Timestamp: b.Stat.Ctime, Endpoints: []string{}, Protocols: map[string]string{}, Rack: b.Rack}
	if p, ok := b.PlaintextEndpoint(); ok {
		doc.Host, doc.Port = &p.Host, p.Port
	}
	for _, p := range b.Endpoints {
		protocol, host := p.SecurityProtocol(), p.Host
		if protocol == "" || doc.Protocols[protocol] != "" {
			continue
		}
		if strings.Contains(host, ":") && !strings.HasPrefix(host, "[") {
			host = "[" + host + "]"
		}
		doc.Protocols[protocol] = protocol
		doc.Endpoints = append(doc.Endpoints, protocol+"://"+host+":"+strconv.Itoa(int(p.Port)))
	}
	data, _ := json.Marshal(&doc) // strings and integers always marshal
	return data
}

// topicJSON renders /brokers/topics/<topic>, limited to the given number of partitions.
func (tr Tree) topicJSON(t *state.Topic, partitions int32) []byte {
	b := append(make([]byte, 0, 40+12*int(t.Partitions)), topicHead...)
	moving := false
	tr.s.Partitions(t.Name, func(n int32, p *state.Partition) bool {
		if n >= partitions {
			return false
		}
		b, moving = appendPartition(b, n, p.Replicas), moving || p.Reassigned()
		return true
	})
	b = append(b, '}')
	if moving {
		b = tr.appendMoves(b, t)
	}
	return append(b, '}')
}

// appendMoves appends the fields in which Kafka 2.4 and later list a topic's reassignments, if it has any.
func (tr Tree) appendMoves(b []byte, t *state.Topic) []byte {
	lists := func(of func(*state.Partition) []id.BrokerID) (fields []byte) {
		tr.s.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			if p.Reassigned() && len(of(p)) > 0 {
				fields = appendPartition(fields, n, of(p))
			}
			return true
		})
		return bytes.TrimPrefix(fields, []byte(","))
	}
	added, removed := lists((*state.Partition).Arriving), lists(removing)
	if len(added)+len(removed) == 0 {
		return b
	}
	return fmt.Appendf(b, `,"adding_replicas":{%s},"removing_replicas":{%s}`, added, removed)
}

func removing(p *state.Partition) []id.BrokerID { return p.Removing }

// assignmentsJSON is topicJSON of a topic that is being written.
func assignmentsJSON(as []*statepb.Assignment) []byte {
	b := []byte(topicHead)
	for n, a := range as {
		b = appendPartition(b, int32(n), a.GetReplicas())
	}
	return append(b, `}}`...)
}

const topicHead = `{"version":1,"partitions":{`

func appendPartition[ID ~int32](b []byte, n int32, replicas []ID) []byte {
	if n > 0 {
		b = append(b, ',')
	}
	b = strconv.AppendInt(append(b, '"'), int64(n), 10)
	return appendIDs(append(b, `":`...), replicas)
}

// reassignmentJSON names the partitions that are being reassigned, with their targets.
func (tr Tree) reassignmentJSON() []byte {
	b := []byte(`{"version":1,"partitions":[`)
	first := len(b)
	tr.s.Topics(func(t *state.Topic) bool {
		tr.s.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			if p.Reassigned() {
				if len(b) > first {
					b = append(b, ',')
				}
				b = strconv.AppendInt(append(appendString(append(b, `{"topic":`...), t.Name), `,"partition":`...), int64(n), 10)
				b = append(appendIDs(append(b, `,"replicas":`...), p.Target()), '}')
			}
			return true
		})
		return true
	})
	return append(b, `]}`...)
}

func stateJSON(p *state.Partition) []byte {
	b := append(make([]byte, 0, 96), `{"controller_epoch":`...)
	b = strconv.AppendInt(b, int64(p.ControllerEpoch), 10)
	b = strconv.AppendInt(append(b, `,"leader":`...), int64(p.Leader), 10)
	b = strconv.AppendInt(append(b, `,"version":1,"leader_epoch":`...), int64(p.LeaderEpoch), 10)
	b = appendIDs(append(b, `,"isr":`...), p.ISR)
	return append(b, '}')
}

func controllerJSON(b id.BrokerID, ms int64) []byte {
	out := strconv.AppendInt([]byte(`{"version":1,"brokerid":`), int64(b), 10)
	out = strconv.AppendInt(append(out, `,"timestamp":"`...), ms, 10)
	return append(out, `"}`...)
}

func clusterJSON(cluster string) []byte {
	return append(appendString([]byte(`{"version":"1","id":`), cluster), '}')
}

// producerBlockJSON shows the block that ends where the next one begins; nobody but Kafka's own brokers reads it.
func producerBlockJSON(b id.BrokerID, next int64) []byte {
	out := strconv.AppendInt([]byte(`{"version":1,"broker":`), int64(b), 10)
	out = strconv.AppendInt(append(out, `,"block_start":"`...), max(next-1000, 0), 10)
	out = strconv.AppendInt(append(out, `","block_end":"`...), next-1, 10)
	return append(out, `"}`...)
}

func configJSON(c *state.Config) []byte {
	b := []byte(`{"version":1,"config":{`)
	for i, kv := range c.Entries {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(append(appendString(b, kv.Name), ':'), kv.Value)
	}
	return append(b, `}}`...)
}
