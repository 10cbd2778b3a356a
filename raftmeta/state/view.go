package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// View is an immutable snapshot of the state after one Raft entry. It is safe for concurrent use
// and may be kept indefinitely. Callers must not modify its rows.
type View struct {
	index id.Index
	term  id.Term
	meta  meta
	acls  id.Index

	total, moving int // as in State

	tables
}

// Index returns the index of the last applied entry.
func (v *View) Index() id.Index { return v.index }

// Term is the term of the entry at Index.
func (v *View) Term() id.Term { return v.term }

// ZXID is the last change that ZooKeeper clients can see.
func (v *View) ZXID() id.ZXID { return v.meta.ZXID }

// ClockMs is cluster time in milliseconds: it only advances as leaders' monotonic clocks do.
func (v *View) ClockMs() int64 { return v.meta.ClockMs }

// WallMs is the Raft leader's wall clock at the last entry, in milliseconds since 1970.
func (v *View) WallMs() int64 { return v.meta.WallMs }

// Level is the feature level of the state.
func (v *View) Level() uint32 { return v.meta.Level }

// ClusterID is "" until the bootstrap.
func (v *View) ClusterID() string { return v.meta.ClusterID }

// Controller returns the Raft leader's broker ID and the controller epoch.
func (v *View) Controller() (id.BrokerID, int32) { return v.meta.Controller, v.meta.ControllerEpoch }

// ControllerTerm is the Raft term in which Controller took over.
func (v *View) ControllerTerm() id.Term { return v.meta.ControllerTerm }

// NextProducerID is the first producer id not yet given out.
func (v *View) NextProducerID() int64 { return v.meta.NextProducer }

// Broker returns the row of a broker id, live or not.
func (v *View) Broker(b id.BrokerID) (*Broker, bool) { return v.brokers.get(keyU32(uint32(b))) }

// Brokers calls fn for each broker in ascending id until it returns false.
func (v *View) Brokers(fn func(*Broker) bool) { walk(v.brokers.rows, "", fn) }

// BrokerByDirectory finds the broker that has a data directory.
func (v *View) BrokerByDirectory(d id.DirectoryID) (*Broker, bool) {
	var found *Broker
	v.Brokers(func(b *Broker) bool {
		if b.Directory == d {
			found = b
		}
		return found == nil
	})
	return found, found != nil
}

// RefusesBroker says why a registration would be refused in this state; "" if it would not.
func (v *View) RefusesBroker(c *statepb.RegisterBroker) string {
	if why := v.RefusesRole(c); why != "" {
		return why
	}
	var all []*Broker
	v.Brokers(func(b *Broker) bool { all = append(all, b); return true })
	if _, _, code, why := resolveBrokerID(v.meta.Level, all, c); code != statepb.Code_OK {
		return why
	}
	return addressConflict(all, c)
}

// LiveBrokers returns the live brokers in ascending id.
func (v *View) LiveBrokers() []*Broker {
	var live []*Broker
	v.Brokers(func(b *Broker) bool {
		if b.Liveness == Live {
			live = append(live, b)
		}
		return true
	})
	return live
}

// RegisteredBrokers returns all brokers, live or not, that have not been unregistered.
func (v *View) RegisteredBrokers() []*Broker {
	var all []*Broker
	v.Brokers(func(b *Broker) bool {
		if b.Liveness != Unregistered {
			all = append(all, b)
		}
		return true
	})
	return all
}

// Topic returns a topic by name.
func (v *View) Topic(name string) (*Topic, bool) { return v.topics.get(name) }

// TopicByID returns a topic by id.
func (v *View) TopicByID(t id.TopicID) (*Topic, bool) { return v.names.get(string(t[:])) }

// Topics calls fn for each topic in ascending name until it returns false.
func (v *View) Topics(fn func(*Topic) bool) { walk(v.topics.rows, "", fn) }

// Deleted returns the IDs of the most recently deleted topics. A topic that neither exists nor is
// listed may have been lost in a metadata recovery.
func (v *View) Deleted() map[id.TopicID]bool {
	all := make(map[id.TopicID]bool, v.deleted.size())
	walkKeys(v.deleted.rows, "", func(key string, _ *marker) bool {
		all[id.TopicID([]byte(key[8:]))] = true
		return true
	})
	return all
}

// Partition returns a partition's row.
func (v *View) Partition(topic string, p int32) (*Partition, bool) {
	return partitionIn(v.partitions.rows, topic, p)
}

func partitionIn(t *tree[*partitions], topic string, p int32) (*Partition, bool) {
	if p < 0 || len(topic) > maxTopicName { // avoid allocating a key for an oversized name
		return nil, false
	}
	c, ok := t.Get(partitionsKey(topic, p))
	if !ok || int(p%partitionChunk) >= len(c.rows) {
		return nil, false
	}
	return c.rows[p%partitionChunk], true
}

// Partitions calls fn for each partition of a topic in ascending order until it returns false.
func (v *View) Partitions(topic string, fn func(int32, *Partition) bool) {
	n := int32(0)
	walk(v.partitions.rows, keyName(topic), func(c *partitions) bool {
		for _, p := range c.rows {
			if !fn(n, p) {
				return false
			}
			n++
		}
		return true
	})
}

// Config returns the dynamic configuration of an entity of a type (topics, brokers, clients, users).
func (v *View) Config(typ, name string) (*Config, bool) { return v.configs.get(keyNames(typ, name)) }

// UncleanElection returns a topic's unclean.leader.election.enable.
func (v *View) UncleanElection(topic string, byDefault bool) bool {
	set := v.TopicSettings(topic, id.NoBroker)
	if on, ok := set.Get("unclean.leader.election.enable"); ok {
		return strings.EqualFold(on, "true")
	}
	return byDefault
}

// Configs calls fn for each configured entity of a type in ascending name until it returns false.
func (v *View) Configs(typ string, fn func(*Config) bool) { walk(v.configs.rows, keyName(typ), fn) }

// UserClients calls fn for each client of a user that has a configuration of its own, until it
// returns false.
func (v *View) UserClients(user string, fn func(client string, c *Config) bool) {
	walk(v.configs.rows, keyName(UserClientConfigs)+user+"/", func(c *Config) bool { return fn(c.Name[len(user)+1:], c) })
}

// ConfigsVersion is a comparable token. Equal tokens imply equal dynamic configurations.
type ConfigsVersion struct{ rows *tree[*Config] }

// ConfigsVersion returns the token for v's configurations.
func (v *View) ConfigsVersion() ConfigsVersion { return ConfigsVersion{v.configs.rows} }

// Session returns a live session.
func (v *View) Session(s id.SessionID) (*Session, bool) { return v.sessions.get(keyU64(uint64(s))) }

// Sessions calls fn for each session until it returns false.
func (v *View) Sessions(fn func(*Session) bool) { walk(v.sessions.rows, "", fn) }

// Ephemerals returns the paths of a session's ephemeral nodes in ascending order.
func (v *View) Ephemerals(s id.SessionID) []string {
	var paths []string
	walkKeys(v.ephemerals.rows, keyU64(uint64(s)), func(k string, _ *marker) bool {
		paths = append(paths, k[8:])
		return true
	})
	return paths
}

// EphemeralCount returns the number of ephemeral znodes.
func (v *View) EphemeralCount() (n int) { return v.ephemerals.counted }

// SessionCount returns the number of live sessions.
func (v *View) SessionCount() int { return v.sessions.size() }

// Nodes returns the approximate number of znodes, stored or rendered.
func (v *View) Nodes() int {
	return v.znodes.size() + v.brokers.size() + v.configs.size() + 2*v.topics.size() + 2*v.total + v.offsets.counted
}

// Znode returns a stored znode. Those of brokers, topics, configurations and offsets are rendered
// by ztree instead.
func (v *View) Znode(path string) (*Znode, bool) { return v.znodes.get(znodeKey(path)) }

// ZnodeBytes estimates the memory used by stored znodes.
func (v *View) ZnodeBytes() int { return v.znodes.weight }

// Judged returns a znode's current ACL version. Apply rejects a command that carries it if the ACL
// has changed since.
func (v *View) Judged(path string) *statepb.Judged {
	z, _ := v.Znode(path)
	czxid, aversion := z.aclVersion()
	return &statepb.Judged{Path: path, Czxid: czxid, Aversion: aversion}
}

// ZnodeChildren calls fn for each stored child of a path in ascending name until it returns false.
func (v *View) ZnodeChildren(path string, fn func(name string, z *Znode) bool) {
	prefix := keyName(path)
	walkKeys(v.znodes.rows, prefix, func(k string, z *Znode) bool { return fn(k[len(prefix):], z) })
}

// ACLs returns the index of the last change to Kafka's ACL znodes, for use as a cache key.
func (v *View) ACLs() id.Index { return v.acls }

// Group returns a group by ID.
func (v *View) Group(g string) (*Group, bool) { return v.groups.get(g) }

// Groups calls fn for each group in ascending name until it returns false.
func (v *View) Groups(fn func(*Group) bool) { walk(v.groups.rows, "", fn) }

// Members calls fn for each znode registration of a group in ascending id until it returns false.
func (v *View) Members(g string, fn func(memberID string, z *Znode) bool) {
	v.ZnodeChildren(GroupDir(g)+"/ids", fn)
}

// HasConsumers reports whether a group has ZooKeeper-based members.
func (v *View) HasConsumers(g string) bool {
	found := false
	v.Members(g, func(string, *Znode) bool { found = true; return false })
	return found
}

// Owner returns the claim of a literal owner name.
func (v *View) Owner(g, topic, name string) (*Znode, bool) {
	return v.Znode(GroupDir(g) + "/owners/" + topic + "/" + name)
}

// Owners calls fn for each claim on a topic in ascending name until it returns false.
func (v *View) Owners(g, topic string, fn func(name string, z *Znode) bool) {
	v.ZnodeChildren(GroupDir(g)+"/owners/"+topic, fn)
}

// GroupOwners calls fn for each claim in a group, by topic as in its path and then by name, ascending.
func (v *View) GroupOwners(g string, fn func(topic, name string, z *Znode)) {
	v.ZnodeChildren(GroupDir(g)+"/owners", func(topic string, _ *Znode) bool {
		v.Owners(g, topic, func(name string, z *Znode) bool {
			fn(topic, name, z)
			return true
		})
		return true
	})
}

// Offset returns a group's committed offset.
func (v *View) Offset(g, topic string, p int32) (*Offset, bool) {
	return offsetIn(v.offsets.rows, g, topic, p)
}

func offsetIn(t *tree[*offsets], g, topic string, p int32) (*Offset, bool) {
	c, ok := t.Get(offsetsKey(g, topic, p))
	if !ok {
		return nil, false
	}
	i, ok := c.find(p)
	if !ok {
		return nil, false
	}
	return c.rows[i], true
}

// TopicOffsets calls fn for each committed offset of a group and topic in ascending partition until
// it returns false.
func (v *View) TopicOffsets(g, topic string, fn func(*Offset) bool) {
	walk(v.offsets.rows, keyNames(g, topic), func(c *offsets) bool {
		for _, o := range c.rows {
			if !fn(o) {
				return false
			}
		}
		return true
	})
}

// Offsets calls fn for each committed offset of a group, by topic and partition, until it returns false.
func (v *View) Offsets(g string, fn func(topic string, o *Offset) bool) {
	prefix := keyName(g)
	walkKeys(v.offsets.rows, prefix, func(k string, c *offsets) bool {
		topic := k[len(prefix) : len(k)-5]
		for _, o := range c.rows {
			if !fn(topic, o) {
				return false
			}
		}
		return true
	})
}
