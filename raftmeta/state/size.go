package state

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// What clients make of metadata lies in the memory of every node: committed offsets, groups, transactional ids, settings, znodes. So it is weighed. The figures are
// about what a row takes, with what a tree of rows needs beside it.

const rowSize = 200

func (c *offsets) size() (n int) {
	for _, o := range c.rows {
		n += rowSize + len(o.Metadata) + len(o.By)
	}
	return n
}

func (s *staged) size() (n int) {
	for _, o := range s.rows {
		n += rowSize + len(o.topic) + len(o.offset.Metadata) + len(o.offset.By)
	}
	return n
}

func (t *Transaction) size() int {
	n := rowSize + 2*len(t.ID)
	for _, g := range t.Groups {
		n += len(g)
	}
	return n
}

func (p *SharePartition) size() int { return rowSize + len(p.Records) }

func (c *Config) size() int { return rowSize + 2*len(c.Name) + sizeOfEntries(c.Entries) }

// Told is how many bytes a member's client tells of itself.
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
	n := rowSize + m.Told() + len(m.Assignment)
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
	n := rowSize + 2*len(g.Name)
	for _, m := range g.Members {
		n += m.bytes
	}
	for _, r := range g.Rebalances {
		n += rowSize + len(r.Text) + sizeOfTexts(r.Joined) + sizeOfTexts(r.Left)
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

// weighTables has the tables count what they hold.
func (s *State) weighTables() {
	s.znodes.weigh = func(key string, z *Znode) int { return len(key) + z.Size() }
	s.offsets.weigh = func(key string, c *offsets) int { return len(key) + c.size() }
	s.staged.weigh = func(key string, c *staged) int { return len(key) + c.size() }
	s.transactions.weigh = func(_ string, t *Transaction) int { return t.size() }
	s.groups.weigh = func(_ string, g *Group) int { return g.size() }
	s.configs.weigh = func(_ string, c *Config) int { return c.size() }
	s.shares.weigh = func(key string, p *SharePartition) int { return len(key) + p.size() }
}

// ClientBytes is about what offsets, groups, transactional ids and settings take of memory.
func (v *View) ClientBytes() int {
	return v.offsets.weight + v.staged.weight + v.groups.weight + v.transactions.weight + v.configs.weight + v.shares.weight
}

// Full is why there is no room for a client's command when ClientBytes may be most (0: any number); "" if there is, or if it needs none.
func (v *View) Full(c *statepb.Command, most int) string {
	if c == nil || most == 0 || v.ClientBytes() <= most || v.grows(c) == 0 {
		return ""
	}
	return v.fullText(most)
}

// FullForMembers is Full for a member of a group that tells more of itself. Members may take a quarter more than max.metadata.bytes: what others
// have filled must not keep a consumer that was restarted from its group.
func (v *View) FullForMembers(most int) string {
	if most == 0 || v.ClientBytes() <= most+most/4 {
		return ""
	}
	return v.fullText(most)
}

// FullForHistory reports whether there is no room for more that explains a group to people. It may take a half more than max.metadata.bytes: the refusal
// of a member is still explained.
func (v *View) FullForHistory(most int) bool { return most > 0 && v.ClientBytes()-most > most/2 }

func (v *View) fullText(most int) string {
	return fmt.Sprintf("offsets, groups, transactional ids and settings take %d bytes of memory, and max.metadata.bytes is %d: delete some, or raise it on the brokers", v.ClientBytes(), most)
}

// grows is about how many bytes a command adds to ClientBytes; 0 if it only replaces what is there.
func (v *View) grows(c *statepb.Command) int {
	switch b := c.Body.(type) {
	case *statepb.Command_CommitOffsets:
		return v.growsByOffsets(b.CommitOffsets)
	case *statepb.Command_StageOffsets:
		return v.growsByOffsets(b.StageOffsets.Offsets)
	case *statepb.Command_CreateZnode: // an offset of an old consumer
		if p := ParsePath(b.CreateZnode.Path); p.Kind == PathOffset {
			return rowSize
		}
	case *statepb.Command_SetShareOffsets:
		return v.growsByShares(b.SetShareOffsets)
	case *statepb.Command_InitTransactionalId:
		if _, ok := v.Transaction(b.InitTransactionalId.Id); !ok {
			return (&Transaction{ID: b.InitTransactionalId.Id}).size()
		}
	case *statepb.Command_SetConfig:
		next := Config{Name: b.SetConfig.Name}
		for _, e := range b.SetConfig.Entries {
			next.Entries = append(next.Entries, KV{Name: e.Name, Value: e.Value})
		}
		old, ok := v.Config(b.SetConfig.Type, b.SetConfig.Name)
		if !ok {
			return next.size()
		}
		return max(next.size()-old.size(), 0)
	}
	return 0
}

func (v *View) growsByOffsets(c *statepb.CommitOffsets) (n int) {
	for _, it := range c.GetItems() {
		if old, ok := v.Offset(c.Group, it.Topic, it.Partition); ok {
			n += max(len(it.Metadata)-len(old.Metadata), 0) // who commits changes with each address
		} else {
			n += rowSize + len(it.Metadata) + len(c.By)
		}
	}
	return n
}

func (v *View) growsByShares(c *statepb.SetShareOffsets) (n int) {
	if _, ok := v.Group(c.Group); !ok && len(c.Offsets) > 0 {
		n = (&Group{Name: c.Group}).size()
	}
	for _, o := range c.Offsets {
		if t, ok := v.Topic(o.Topic); ok {
			if _, had := v.SharePartition(c.Group, t.ID, o.Partition); !had {
				n += rowSize + len(c.Group)
			}
		}
	}
	return n
}
