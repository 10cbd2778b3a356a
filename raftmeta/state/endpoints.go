package state

// SecurityProtocol returns PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. For a broker that registered
// below Release02Level it goes by the listener's name, and returns "" for a custom name.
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
