package state

import "strings"

// A ZooKeeper-based consumer registers with a znode in /consumers/<group>/ids, and claims a partition with an owner
// znode in /consumers/<group>/owners. "Owner" in those paths means the consumer.

// The claims table indexes owner znodes by their session's host, then by topic and partition. A fetch names no
// group, so this is how a broker finds the consumers that may have sent it (ClaimsFrom).

// classifyZnode sets the Dialect and Partition of a member or owner znode.
func (s *znodesOwner) classifyZnode(p Path, z *Znode, session int64) {
	switch p.Kind {
	case PathMember:
		z.Dialect = registrationDialect(z.Data)
	case PathOwner:
		var pykafka bool
		z.Partition, pykafka = claimPartition(p.Name)
		if pykafka {
			z.Dialect = DialectPykafka
			return
		}
		z.Dialect = s.sessionDialect(p.Group, session)
	}
}

// sessionDialect returns the dialect of a session's registration in a group.
func (s *znodesOwner) sessionDialect(group string, session int64) (dialect Dialect) {
	ids := GroupDir(group) + "/ids/"
	prefix := ephemeralKey(session, ids)
	walkKeys(s.ephemerals.rows, prefix, func(key string, _ *marker) bool {
		name := key[len(prefix):]
		if strings.Contains(name, "/") {
			return true // it is below a registration
		}
		z, _ := s.znodes.get(znodeKey(ids + name))
		dialect = z.Dialect
		return false
	})
	return dialect
}

// claimKey returns an owner znode's key in the index by host and partition, across groups. It
// returns false for other znodes and for owners without a session.
func (s *znodesOwner) claimKey(path string, z *Znode) (string, bool) {
	if z.Stat.Session() == 0 || !strings.HasPrefix(path, "/consumers/") {
		return "", false
	}
	p := ParsePath(path)
	partition, _ := claimPartition(p.Name)
	owner, ok := s.sessions.get(keyU64(uint64(z.Stat.Session())))
	if !ok || p.Kind != PathOwner || partition < 0 {
		return "", false
	}
	return claimsOf(owner.Host, OwnersTopic(p.Topic), partition) + keyName(p.Group) + path, true
}

func claimsOf(host, topic string, partition int32) string {
	return keyName(host) + keyName(topic) + keyU32(uint32(partition))
}

// moveClaims reindexes a session's claims after its stored row changed host.
func (s *znodesOwner) moveClaims(ses *Session, from string) {
	prefix := keyU64(uint64(ses.ID))
	walkKeys(s.ephemerals.rows, prefix+"/consumers/", func(k string, _ *marker) bool {
		path := k[len(prefix):]
		z, _ := s.znodes.get(znodeKey(path))
		if key, ok := s.claimKey(path, z); ok {
			s.claims.del(from + key[len(ses.Host):])
			s.claims.put(key, &marker{})
		}
		return true
	})
}

// SameClaims returns a function that reports whether a later view has the owner znodes and gate settings of v. It
// may be false although they are equal. The function does not keep the rest of v in memory.
func (v *View) SameClaims() func(later *View) bool {
	claims, configs := v.claims.rows, v.configs.rows
	return func(later *View) bool { return later.claims.rows == claims && later.configs.rows == configs }
}

// HasClaims reports whether any session owns a partition.
func (v *View) HasClaims() bool { return v.claims.size() > 0 }

// ClaimedFrom reports whether ClaimsFrom finds a claim.
func (v *View) ClaimedFrom(host, topic string, partition int32) (claimed bool) {
	v.ClaimsFrom(host, topic, partition, func(string, *Session) { claimed = true })
	return claimed
}

// ClaimsFrom calls fn for each session at a host that owns a partition in a group whose fence gate is on.
func (v *View) ClaimsFrom(host, topic string, partition int32, fn func(group string, owner *Session)) {
	if v.claims.size() == 0 {
		return
	}
	prefix := claimsOf(host, topic, partition)
	walkKeys(v.claims.rows, prefix, func(key string, _ *marker) bool {
		group, path, _ := strings.Cut(key[len(prefix):], "\x00")
		if z, ok := v.Znode(path); ok && v.GateOn(group, GateFence) {
			if owner, ok := v.Session(z.Stat.Session()); ok {
				fn(group, owner)
			}
		}
		return true
	})
}
