package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// Endpoint is an address that a broker offers.
type Endpoint struct {
	Listener string
	Host     string
	Port     int32
	Protocol string // empty below ListenerDetailsLevel; see SecurityProtocol
}

// Liveness is a broker's registration state.
type Liveness uint8

// A broker is Live once registered, Fenced after it died or its lease expired, Left after a
// controlled shutdown, and Unregistered once declared permanently gone.
const (
	Live Liveness = iota + 1
	Fenced
	Left
	Unregistered
)

// Broker is the latest registration of a broker ID.
type Broker struct {
	ID                        id.BrokerID
	Directory                 id.DirectoryID
	Nonce                     string // deduplicates retries of the registration
	Epoch                     id.BrokerEpoch
	Liveness                  Liveness
	Visible                   bool // has a znode in /brokers/ids
	MinLevel, MaxLevel        uint32
	Endpoints                 []Endpoint
	ZooKeeper, Cluster, Admin Endpoint
	Rack, Build               string
	Stat                      Stat     // of its znode
	MinISR                    int32    // min.insync.replicas of its configuration file; 0: not set, or not known
	Dirs                      []LogDir // log.dirs, if there are several
	ControllerOnly            bool     // process.roles=controller: no replicas, no endpoints, never visible
	Demoted                   bool     // see View.Demoted
}

// Endpoint returns the address of the named listener.
func (b *Broker) Endpoint(listener string) (Endpoint, bool) {
	for _, p := range b.Endpoints {
		if p.Listener == listener {
			return p, true
		}
	}
	return Endpoint{}, false
}

// SecurityProtocol returns PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. For a broker that registered
// below ListenerDetailsLevel it goes by the listener's name, and returns "" for a custom name.
func (p *Endpoint) SecurityProtocol() string {
	if p.Protocol != "" {
		return p.Protocol
	}
	switch p.Listener {
	case "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL":
		return p.Listener
	}
	return ""
}

// PlaintextEndpoint returns the address that ZooKeeper-based consumers connect to: as in Kafka, the
// first advertised listener whose protocol is PLAINTEXT.
func (b *Broker) PlaintextEndpoint() (Endpoint, bool) {
	for _, p := range b.Endpoints {
		if p.SecurityProtocol() == "PLAINTEXT" {
			return p, true
		}
	}
	return Endpoint{}, false
}
