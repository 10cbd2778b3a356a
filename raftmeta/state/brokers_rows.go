package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// Endpoint is an address that a broker offers.
type Endpoint struct {
	Listener string
	Host     string
	Port     int32
	Protocol string // empty below feature.ListenerDetails; see SecurityProtocol
}

func (p *Endpoint) encode(e *enc) {
	e.str(1, p.Listener)
	e.str(2, p.Host)
	e.i64(3, int64(p.Port))
	e.str(4, p.Protocol)
}

func (p *Endpoint) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			p.Listener = d.str()
		case 2:
			p.Host = d.str()
		case 3:
			p.Port = d.i32()
		case 4:
			p.Protocol = d.str()
		default:
			d.unknown()
		}
	}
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

func (b *Broker) encode(e *enc) {
	e.i64(1, int64(b.ID))
	e.str(2, string(b.Directory))
	e.str(3, b.Nonce)
	e.u64(4, uint64(b.Epoch))
	e.u64(5, uint64(b.Liveness))
	e.flag(6, b.Visible)
	e.u64(7, uint64(b.MinLevel))
	e.u64(8, uint64(b.MaxLevel))
	for i := range b.Endpoints {
		e.sub(9, b.Endpoints[i].encode)
	}
	e.sub(10, b.ZooKeeper.encode)
	e.sub(11, b.Cluster.encode)
	e.sub(12, b.Admin.encode)
	e.str(13, b.Rack)
	e.str(14, b.Build)
	e.sub(15, b.Stat.encode)
	e.i64(16, int64(b.MinISR))
	for i := range b.Dirs {
		e.sub(17, b.Dirs[i].encode)
	}
	if b.ControllerOnly {
		e.flag(18, true)
	}
	e.flag(19, b.Demoted)
}

func (b *Broker) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			b.ID = id.BrokerID(d.i32())
		case 2:
			b.Directory = id.DirectoryID(d.str())
		case 3:
			b.Nonce = d.str()
		case 4:
			b.Epoch = id.BrokerEpoch(d.u64())
		case 5:
			b.Liveness = Liveness(d.u64())
		case 6:
			b.Visible = d.flag()
		case 7:
			b.MinLevel = uint32(d.u64())
		case 8:
			b.MaxLevel = uint32(d.u64())
		case 9:
			var p Endpoint
			d.sub(p.decode)
			b.Endpoints = append(b.Endpoints, p)
		case 10:
			d.sub(b.ZooKeeper.decode)
		case 11:
			d.sub(b.Cluster.decode)
		case 12:
			d.sub(b.Admin.decode)
		case 13:
			b.Rack = d.str()
		case 14:
			b.Build = d.str()
		case 15:
			d.sub(b.Stat.decode)
		case 16:
			b.MinISR = d.i32()
		case 17:
			var l LogDir
			d.sub(l.decode)
			b.Dirs = append(b.Dirs, l)
		case 18:
			b.ControllerOnly = d.flag()
		case 19:
			b.Demoted = d.flag()
		default:
			d.unknown()
		}
	}
}

// SecurityProtocol returns PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. For a broker that registered
// below feature.ListenerDetails it goes by the listener's name, and returns "" for a custom name.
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
