// Package kafkameta converts metadata between a Kafka cluster with ZooKeeper and barnabas's state.
//
// Parse reads the znodes, and ReadCoordinatorState one broker's part of the internal topics. Build makes the
// initial metadata state from both, and PlanRollback is the reverse. Only ReadCoordinatorState and the functions
// that take ZooKeeper's servers do I/O, and equal input gives equal output. Mirrors of old clusters also use Parse,
// and the rules of sides.go.
//
// Adoption is the move from Kafka, the source, to barnabas, and rollback the move back. A partition's
// authoritative log is the one that the other replicas must match, normally its last leader's.
// Problems are reported as Findings: blockers, which stop the migration, and warnings.
package kafkameta

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Kafka's internal topics.
const (
	OffsetsTopic      = state.OffsetsTopic
	TransactionsTopic = "__transaction_state"
)

// Internal reports whether a topic's content becomes metadata instead of a log.
func Internal(topic string) bool { return topic == OffsetsTopic || topic == TransactionsTopic }

// Cluster is what ZooKeeper knows of a Kafka cluster. It contains credentials.
type Cluster struct {
	// Chroot is Kafka's, which barnabas serves as an alias of the root. A znode's path in barnabas therefore lacks it,
	// and its absolute path, in ZooKeeper, has it.
	Chroot          string
	ClusterID       string // empty before Kafka 0.10.1
	Zxid            int64
	IssuedZxid      int64 // the last one that barnabas issued before a rollback
	ControllerEpoch int32
	NextProducerID  int64
	HasTopicIDs     bool
	Brokers         []Broker                                // those that are registered; ZooKeeper's files may list stopped ones
	Topics          []Topic                                 // by name, including the internal ones
	Configs         map[string]map[string]map[string]string // by entity type and name, as in package state
	Znodes          map[string]zkclient.Node                // those that keep their data (isCopied), by their path in barnabas
	InChroot        map[string]bool                         // the top-level names in Znodes that come from the chroot
	OldestRelease   Release                                 // that can have written these znodes
	Evidence        string                                  // for OldestRelease
	Findings        []Finding

	Sessions   map[int64]int32          `json:",omitempty"` // timeouts in milliseconds; known only from ZooKeeper's files
	TopicStats map[string]zkclient.Stat `json:",omitempty"`
	// ChildDeletedMs has, for Znodes that have lost a child, the latest time at which that can have been.
	ChildDeletedMs map[string]int64 `json:",omitempty"`
	// Consumed has, by group, the topics that its live ZooKeeper-based consumers read.
	Consumed map[string][]string `json:",omitempty"`

	Others   []string      `json:",omitempty"` // chroots of the ensemble's other Kafka clusters; the root is ""
	Excluded []string      `json:",omitempty"` // topics that exist but are left out
	Left     []string      `json:",omitempty"` // top-level znodes of applications that stay in ZooKeeper; the caller sets it
	Lost     []id.BrokerID `json:",omitempty"` // brokers whose logs are unavailable; the caller sets it

	droppedACLs []droppedACL // by path; only the host that has parsed the znodes needs them
}

// Broker is a registration in /brokers/ids.
type Broker struct {
	ID        id.BrokerID
	Host      string
	Endpoints []string // LISTENER://host:port
	Rack      string
}

// Topic is a topic's assignment. If Kafka has no topic ids, ID is derived from the znode.
type Topic struct {
	Name       string
	ID         id.TopicID
	Partitions []Partition
}

// Partition is a partition's assignment and state znode.
type Partition struct {
	Replicas, ISR []id.BrokerID
	Leader        id.BrokerID
	LeaderEpoch   id.LeaderEpoch // -1: it never had a leader
}

// LastLeader is the replica whose log is authoritative. It is NoBroker if ZooKeeper does not say:
// with unclean elections enabled, old releases empty the ISR when its last member stops.
func (p Partition) LastLeader() id.BrokerID {
	switch {
	case slices.Contains(p.Replicas, p.Leader):
		return p.Leader
	case len(p.ISR) > 0:
		return p.ISR[0]
	case len(p.Replicas) == 1:
		return p.Replicas[0]
	}
	return id.NoBroker
}

// candidates are the replicas that may have been the last leader.
func (c *Cluster) candidates(p Partition) []id.BrokerID {
	if b := p.LastLeader(); b != id.NoBroker {
		return []id.BrokerID{b}
	}
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(b id.BrokerID) bool { return slices.Contains(c.Lost, b) })
}

// ID is the cluster id. If Kafka has none, it is derived from the creation of /brokers.
func (c *Cluster) ID() string {
	derived := deriveID(c.Chroot, c.Znodes["/brokers"].Stat)
	return cmp.Or(c.ClusterID, encodeID(derived))
}

func deriveID(name string, created zkclient.Stat) id.TopicID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %d", name, created.Czxid, created.Ctime))
	sum[0] &= 0x7f // like Kafka, avoid ids that start with a dash
	return id.TopicID(sum[:16])
}

func encodeID(t id.TopicID) string { return base64.RawURLEncoding.EncodeToString(t[:]) }

// Topic finds a topic by name.
func (c *Cluster) Topic(name string) (Topic, bool) { return findTopic(c.Topics, name) }

func findTopic(sorted []Topic, name string) (Topic, bool) {
	if i, ok := slices.BinarySearchFunc(sorted, name, func(t Topic, name string) int { return strings.Compare(t.Name, name) }); ok {
		return sorted[i], true
	}
	return Topic{}, false
}

// BrokerIDs lists the brokers that have replicas.
func (c *Cluster) BrokerIDs() []id.BrokerID {
	ids := map[id.BrokerID]bool{}
	for _, t := range c.Topics {
		for _, p := range t.Partitions {
			for _, b := range p.Replicas {
				ids[b] = true
			}
		}
	}
	return sortedKeys(ids)
}

// TopicIDs returns the ids of the topics whose logs are adopted.
func (c *Cluster) TopicIDs() map[string]id.TopicID {
	ids := map[string]id.TopicID{}
	for _, t := range c.Topics {
		if !Internal(t.Name) {
			ids[t.Name] = t.ID
		}
	}
	return ids
}

// Config returns the dynamic configuration of an entity, or nil.
func (c *Cluster) Config(typ, name string) map[string]string { return c.Configs[typ][name] }

// ZnodeOffset returns the offset that a group has committed to ZooKeeper.
func (c *Cluster) ZnodeOffset(group, topic string, partition int32) (Offset, bool) {
	n := c.Znodes[offsetPath(group, topic, partition)]
	offset, err := strconv.ParseInt(string(n.Data), 10, 64)
	return Offset{Topic: topic, Partition: partition, Offset: id.Offset(offset), LeaderEpoch: -1, CommitMs: n.Mtime}, err == nil
}

func offsetPath(group, topic string, partition int32) string {
	return fmt.Sprintf("%s/offsets/%s/%d", state.GroupDir(group), topic, partition)
}

// Fingerprint covers the cluster id, assignments, leaders and ISRs, which stay the same while Kafka
// is stopped, and the znodes that are left in ZooKeeper.
func (c *Cluster) Fingerprint() string {
	text := fmt.Append(nil, c.ID(), c.ControllerEpoch, c.Topics)
	sum := sha256.Sum256(append(text, strings.Join(c.Left, ",")...))
	return fmt.Sprintf("%x", sum[:12])
}

// Counts summarises a cluster. Topics and Partitions exclude the internal topics.
type Counts struct {
	Topics          int `json:"topics"`
	Partitions      int `json:"partitions"`
	UnderReplicated int `json:"underReplicated"`
	ZooKeeperGroups int `json:"zooKeeperGroups"`
	ACLs            int `json:"acls"`
	Users           int `json:"users"`
	Quotas          int `json:"quotas"`
	OtherZnodes     int `json:"otherZnodes"`
}

// Counts counts what would be adopted.
func (c *Cluster) Counts() (n Counts) {
	for _, t := range c.Topics {
		if !Internal(t.Name) {
			n.Topics++
			n.Partitions += len(t.Partitions)
		}
	}
	n.UnderReplicated = len(c.partitionsWhere(underReplicated))
	for _, typ := range []string{"users", "clients", state.UserClientConfigs, state.IPConfigs} {
		for _, values := range c.Configs[typ] {
			quotas := slices.DeleteFunc(sortedKeys(values), func(key string) bool { return strings.HasPrefix(key, "SCRAM-") })
			n.Users += min(1, len(values)-len(quotas))
			n.Quotas += len(quotas)
		}
	}
	for path, z := range c.Znodes {
		switch parent, _ := state.SplitPath(path); {
		case parent == "/consumers":
			n.ZooKeeperGroups++
		case state.HoldsACLs(path):
			entries, _ := acl.Decode(z.Data) // Parse has reported a failure
			n.ACLs += len(entries)
		case !ztree.Kafkas(path) && !within(path, "/zookeeper"):
			n.OtherZnodes++
		}
	}
	return n
}

func underReplicated(p Partition) bool { return len(p.ISR) < len(p.Replicas) }

func (c *Cluster) partitionsWhere(match func(Partition) bool) (names []string) {
	for _, t := range c.Topics {
		for n, p := range t.Partitions {
			if match(p) {
				names = append(names, partitionName(t.Name, int32(n)))
			}
		}
	}
	return names
}

func partitionName(topic string, n int32) string { return fmt.Sprintf("%s-%d", topic, n) }

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
