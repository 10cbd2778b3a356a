package kafka

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file selects what responses say about the cluster: the brokers' endpoints, the controller and the
// authorized operations. A broker is Visible while it has its znode under /brokers/ids.

// node is a broker's advertised endpoint on one listener.
type node struct {
	id   id.BrokerID
	host string
	port int32
	rack *string
}

// nodeOf returns a broker's endpoint for a listener. It falls back to the first endpoint, so that
// nodes may name their listeners differently.
func nodeOf(b *state.Broker, listener string) (node, bool) {
	e, ok := b.Endpoint(listener)
	if !ok {
		if len(b.Endpoints) == 0 {
			return node{}, false
		}
		e = b.Endpoints[0]
	}
	n := node{id: b.ID, host: e.Host, port: e.Port}
	if b.Rack != "" {
		n.rack = &b.Rack
	}
	return n, true
}

// usable says that clients may be sent to a broker: it is live and has its znode, so that Metadata
// and /brokers/ids agree.
func usable(b *state.Broker) bool { return b.Liveness == state.Live && b.Visible }

// nodes returns the brokers that clients may use, in ascending id. If there is none, it returns
// those that still have a znode: old clients loop without pause on an empty list.
func nodes(v *state.View, listener string) []node {
	var out, shown []node
	v.Brokers(func(b *state.Broker) bool {
		n, ok := nodeOf(b, listener)
		switch {
		case ok && usable(b):
			out = append(out, n)
		case ok && b.Visible:
			shown = append(shown, n)
		}
		return true
	})
	if len(out) == 0 {
		return shown
	}
	return out
}

// fencedNodes returns the brokers that are registered but not usable, sorted by ID.
func fencedNodes(v *state.View, listener string) []node {
	var out []node
	v.Brokers(func(b *state.Broker) bool {
		if n, ok := nodeOf(b, listener); ok && !usable(b) && b.Liveness != state.Unregistered {
			out = append(out, n)
		}
		return true
	})
	return out
}

// controller returns the broker on the Raft leader, if clients can reach it.
func controller(v *state.View, listener string) (node, bool) {
	c, _ := v.Controller()
	b, ok := v.Broker(c)
	if !ok || !usable(b) {
		return node{id: id.NoBroker, port: -1}, false
	}
	return nodeOf(b, listener)
}

// Operations that Kafka reports for a resource when nothing is forbidden, as bits (KIP-430;
// AclOperation's codes).
const (
	notAsked         = -1 << 31
	topicOperations  = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	brokerOperations = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
)

func operations(asked bool, ops int32) int32 {
	if asked {
		return ops
	}
	return notAsked
}
