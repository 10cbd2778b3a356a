package state

import "strings"

// Every node holds all client-created metadata in memory: offsets, groups, transactional IDs,
// configurations, deleted topics and znodes. This file estimates its size in bytes, including B-tree
// overhead, to enforce max.metadata.bytes.

const rowSize = 200

func (c *offsets) size() (n int) {
	for _, o := range c.rows {
		for ; o != nil; o = o.kafkaCommit {
			n += rowSize + len(o.Metadata) + len(o.By)
		}
	}
	return n
}

// size counts the group's name for each offset, the worst case once they are committed.
func (s *staged) size(key string) int {
	n, group := len(key), strings.IndexByte(key, 0)
	for i := range s.rows {
		n += group + s.rows[i].size()
	}
	return n
}

func (o *stagedOffset) size() int {
	return rowSize + len(o.topic) + len(o.offset.Metadata) + len(o.offset.By)
}

func (t *Transaction) size() int {
	n := rowSize + 2*len(t.ID)
	for _, g := range t.Groups {
		n += len(g)
	}
	for i := range t.Partitions {
		n += len(t.Partitions[i].Partitions) * t.partitionSize()
	}
	return n
}

// partitionSize reserves space for the pending marker, since ending a transaction is never rejected
// for size.
func (t *Transaction) partitionSize() int { return rowSize/2 + len(t.ID) }

// shownTopicSize mostly covers the coordinator's record of subscribers and unclaimed partitions.
const shownTopicSize = 280

// FilterSize returns the most that a topic filter can add to a generation's size: the list of all
// topics, plus each matching topic.
func (v *View) FilterSize() (n int) {
	v.Topics(func(t *Topic) bool {
		n += sizeOfTexts([]string{t.Name}) + shownTopicSize + len(t.Name)
		return true
	})
	return n
}

func (g *ZooKeeperGroup) size() int {
	n := rowSize + 2*len(g.Group) + sizeOfTexts(g.All)
	for _, m := range g.Members {
		n += len(m.ID) + m.Node.Size() + m.MemberView.size()
	}
	for _, t := range g.Topics {
		n += shownTopicSize + len(t.Name)
	}
	for _, t := range g.Omitted {
		n += shownTopicSize + 4*len(t.Partitions)
	}
	for _, mark := range g.deleted {
		n += 2*shownTopicSize + len(mark.topic) + 4*len(mark.unclaimed)
	}
	for _, r := range g.Reserved {
		n += rowSize + len(r.Topic) + len(r.Name) + len(r.Member)
	}
	return n
}

func (p *SharePartition) size() int { return rowSize + len(p.Records) }

func (c *Config) size() int { return rowSize + 2*len(c.Name) + sizeOfEntries(c.Entries) }

const (
	// deletedTopicSize covers the row, its index entry and the brokers' record of its logs.
	deletedTopicSize     = 3 * rowSize
	deletedPartitionSize = 300
	keptMarkerSize       = rowSize / 2
)

// ownSize excludes the positions of groups.
func (t *DeletedTopic) ownSize() int {
	return deletedTopicSize + len(t.Topic.Name) + deletedPartitionSize*len(t.partitions.rows) + sizeOfEntries(t.config)
}

func (t *DeletedTopic) size() int {
	n := t.ownSize()
	for i := range t.groups {
		n += t.groups[i].bytes
	}
	return n
}

func (g *deletedPositions) size() int {
	n := rowSize/2 + len(g.group) + g.offsets.size()
	for _, p := range g.shares {
		n += p.size()
	}
	return n
}

// deletedTopicBytes is the part of ClientBytes that deleted topics add and no group is charged for.
func (v *View) deletedTopicBytes() int { return v.restorable.counted + v.keptMarkers.weight }

// Told returns the size in bytes of the member's client-supplied fields.
func (m *Member) Told() int {
	n := len(m.ID) + len(m.Instance) + len(m.Client) + len(m.Host)
	for _, p := range m.Protocols {
		n += 40 + len(p.Name) + len(p.Metadata)
	}
	if c := m.Consumer; c != nil {
		n += len(c.Rack) + len(c.Regex) + sizeOfTexts(c.Topics)
	}
	if s := m.Streams; s != nil {
		n += len(s.Rack) + len(s.Process) + len(s.Host) + sizeOfEntries(s.Tags)
	}
	if s := m.Share; s != nil {
		n += len(s.Rack) + sizeOfTexts(s.Topics)
	}
	return n
}

func (m *Member) size() int {
	n := rowSize + m.Told() + len(m.Principal) + len(m.Assignment)
	if c := m.Consumer; c != nil {
		n += c.Assigned.size() + c.Revoking.size() + c.Target.size()
	}
	if s := m.Streams; s != nil {
		for _, t := range []Tasks{s.Assigned, s.Revoking, s.Target} {
			n += 24 * (len(t.Active) + len(t.Standby))
		}
	}
	if s := m.Share; s != nil {
		n += s.Assigned.size()
	}
	return n
}

func (s PartitionSet) size() (n int) {
	for i := range s {
		n += 64 + 4*len(s[i].Partitions) + 4*len(s[i].Epochs)
	}
	return n
}

func (g *Group) size() int {
	n := rowSize + 2*len(g.Name) + len(g.ProtocolType) + len(g.Protocol) + len(g.Leader)
	for _, m := range g.Members {
		n += m.bytes
	}
	for _, r := range g.Rebalances {
		n += rowSize + len(r.Text) + len(r.WaitedFor) + sizeOfTexts(r.Joined) + sizeOfTexts(r.Left) + sizeOfTexts(r.oldMoves)
		for _, m := range r.moves {
			n += 48 + len(m.Partitions) + len(m.From) + len(m.To)
		}
	}
	for _, mark := range g.resetMarks {
		n += 64 + len(mark.topic)
	}
	if s := g.Streams; s != nil {
		n += len(s.Description) + s.Topology.size()
	}
	return n
}

func (t *Topology) size() (n int) {
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		n += rowSize + sizeOfTexts(s.Sources) + sizeOfTexts(s.Sinks)
		for _, topics := range [][]AppTopic{s.Repartitions, s.Changelogs} {
			for _, t := range topics {
				n += 64 + len(t.Name) + sizeOfEntries(t.Configs)
			}
		}
		for _, names := range s.Copartitioned {
			n += sizeOfTexts(names)
		}
	}
	return n
}

func sizeOfTexts(texts []string) (n int) {
	for _, t := range texts {
		n += 16 + len(t)
	}
	return n
}

func sizeOfEntries(entries []KV) (n int) {
	for _, kv := range entries {
		n += 40 + len(kv.Name) + len(kv.Value)
	}
	return n
}

// ClientBytes estimates the memory used by offsets, groups, transactional IDs, configurations and
// deleted topics.
func (v *View) ClientBytes() int {
	return v.offsets.weight + v.staged.weight + v.groups.weight + v.zooKeeperGroups.weight + v.transactions.weight + v.configs.weight +
		v.shares.weight + v.restorable.weight + v.keptMarkers.weight
}
