package state

import (
	"fmt"
	"slices"

	sharing "github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Proposers call these checks on their own View before they propose a command. Apply does not repeat them.
// View.ClientBytes is the memory that counts against max.metadata.bytes, and most is that limit. An account is
// the share of one application, and its headroom is how far it may take the total beyond the limit
// (accounts.go). A command that adds no bytes is always admitted, apart from the writes of a consumer's
// registration.

// Full returns why c must be rejected because of max.metadata.bytes, or "". most is its static
// value, which a dynamic one overrides, or 0 for no limit. Small applications may exceed the limit
// if a larger one has filled it (see headroom).
func (v *View) Full(c *statepb.Command, most int) string {
	if c == nil || most == 0 {
		return ""
	}
	most = v.SharedLimit(sharing.MetadataKey, most)
	beyond := v.ClientBytes() - most
	full := beyond+groupNameBytes(c) > 0 && !v.fitsBeyondLimit(c, most)
	path := ""
	switch b := c.Body.(type) {
	case *statepb.Command_AddToTransaction:
		t := v.transactionOrNew(b.AddToTransaction.Id)
		full = v.fullForTransaction(t, growsByPartitions(t, b.AddToTransaction), most)
	case *statepb.Command_StageOffsets:
		t := v.transactionOrNew(b.StageOffsets.Id)
		full = full || v.fullForTransaction(t, v.growsByStaged(t, b.StageOffsets.Offsets), most)
	case *statepb.Command_CreateZnode:
		path = b.CreateZnode.Path
	case *statepb.Command_SetZnode:
		path = b.SetZnode.Path
	}
	// A ZooKeeper-based consumer joins by writing its registration, which has the limit of group members.
	if beyond > 0 && path != "" {
		if p := ParsePath(path); p.Kind == PathMember {
			return v.FullForGroup(p.Group, 0, most)
		}
	}
	if !full {
		return ""
	}
	return v.fullText(accountOf(c), most)
}

// fitsBeyondLimit reports whether c is admitted although the metadata is full.
func (v *View) fitsBeyondLimit(c *statepb.Command, most int) bool {
	growth := v.grows(c)
	if growth <= 0 {
		return true
	}
	if set := c.GetSetConfig(); set != nil || c.GetCreateTopic() != nil {
		// Administrators must be able to throttle a client and to raise the limit, whatever clients
		// have stored. Only configurations themselves can use up the space for that.
		holdsTheLimit := set.GetType() == "brokers" && set.GetName() == AllBrokers
		reserved := v.balance(accountOf(c))+growth <= most/4 && v.configs.weight <= 2*most
		return holdsTheLimit || reserved
	}
	names := groupNameBytes(c)
	return v.ClientBytes()+names <= most+v.headroom(accountOf(c), growth+names, most)
}

// accountOf returns the account that c is charged to. c is a command that Full can reject.
func accountOf(c *statepb.Command) string {
	switch b := c.Body.(type) {
	case *statepb.Command_InitTransactionalId:
		return transactionAccount(b.InitTransactionalId.Id)
	case *statepb.Command_AddToTransaction:
		return transactionAccount(b.AddToTransaction.Id)
	case *statepb.Command_SetConfig:
		return configAccount(b.SetConfig.Type)
	case *statepb.Command_CreateTopic:
		return configAccount("topics")
	case *statepb.Command_StageOffsets:
		return groupAccount(b.StageOffsets.Offsets.GetGroup())
	case *statepb.Command_CreateZnode:
		return groupAccount(ParsePath(b.CreateZnode.Path).Group)
	case *statepb.Command_SetShareOffsets:
		return groupAccount(b.SetShareOffsets.Group)
	case *statepb.Command_WriteSharePartition:
		return groupAccount(b.WriteSharePartition.Group)
	}
	return groupAccount(c.GetCommitOffsets().GetGroup())
}

// groupNameBytes returns the size of the group's name over all of c's rows, which alone could
// exceed the limit.
func groupNameBytes(c *statepb.Command) int {
	o, s := c.GetCommitOffsets(), c.GetSetShareOffsets()
	return len(o.GetGroup())*len(o.GetItems()) + len(s.GetGroup())*len(s.GetOffsets())
}

// usualTransaction is the size of a transaction with a few hundred partitions and offsets.
const usualTransaction = 64 << 10

// fullForTransaction reports whether t may not grow by n bytes. Running producers must survive
// other clients filling the metadata, and a transaction frees its space when it ends. So the limit
// is 1.5 times max.metadata.bytes, or 2 times for transactions up to usualTransaction.
func (v *View) fullForTransaction(t *Transaction, n, most int) bool {
	beyond := v.ClientBytes() + n - most
	if n <= 0 || beyond <= most/2 {
		return false
	}
	if beyond <= v.headroom(transactionAccount(t.ID), n, most) {
		return false
	}
	n += t.size()
	for _, g := range t.Groups {
		key := keyName(g) + t.ID
		if s, ok := v.staged.get(key); ok {
			n += s.size(key)
		}
	}
	return n > usualTransaction || beyond > most
}

// transactionOrNew is for an id that this view may not have yet.
func (v *View) transactionOrNew(id string) *Transaction {
	if t, ok := v.Transaction(id); ok {
		return t
	}
	return &Transaction{ID: id}
}

func growsByPartitions(t *Transaction, c *statepb.AddToTransaction) (n int) {
	for _, tp := range partsRow(c.Partitions) {
		for _, p := range tp.Partitions {
			if !t.Partitions.Has(TopicIDPartition{tp.TopicID, p}) {
				n += t.partitionSize()
			}
		}
	}
	return n
}

func (v *View) growsByStaged(t *Transaction, c *statepb.CommitOffsets) (n int) {
	key := keyName(c.GetGroup()) + t.ID
	old, ok := v.staged.get(key)
	if !ok {
		old, n = &staged{}, len(key)+len(c.GetGroup())
	}
	for _, it := range c.GetItems() {
		o := stagedOffset{topic: it.Topic, offset: Offset{Partition: it.Partition, Metadata: it.Metadata, By: c.By}}
		if at, had := slices.BinarySearchFunc(old.rows, o, compareStaged); had {
			n += max(o.size()-old.rows[at].size(), 0)
		} else {
			n += len(c.Group) + o.size()
		}
	}
	return n
}

// FullForGroup is Full for a member that joins or grows, with promised bytes that are admitted but
// not yet applied. Members may exceed max.metadata.bytes by a quarter, so that a restarted consumer
// can rejoin when the metadata is full.
func (v *View) FullForGroup(group string, promised, most int) string {
	if most == 0 {
		return ""
	}
	most = v.SharedLimit(sharing.MetadataKey, most)
	beyond := v.ClientBytes() + promised - most - most/4
	if beyond <= 0 || beyond <= v.headroom(groupAccount(group), promised, most) {
		return ""
	}
	return v.fullText(groupAccount(group), most)
}

// FullForMembersBeside is FullForGroup for an unknown group, which gets no headroom.
func (v *View) FullForMembersBeside(promised, most int) string {
	limit := v.SharedLimit(sharing.MetadataKey, most)
	if most == 0 || v.ClientBytes()+promised <= limit+limit/4 {
		return ""
	}
	return v.fullText("", limit)
}

// FullForHistory reports whether rebalance history may no longer grow. It may exceed
// max.metadata.bytes by half, so that a member's rejection is still recorded.
func (v *View) FullForHistory(most int) bool {
	limit := v.SharedLimit(sharing.MetadataKey, most)
	return most > 0 && v.ClientBytes()-limit > limit/2
}

// fullText explains a rejection. Clients can read it, so it names no account but their own.
func (v *View) fullText(account string, most int) string {
	share := ""
	if own := v.balance(account); own > 0 {
		share = fmt.Sprintf(", %d of them for %s", own, account[1:])
	}
	return fmt.Sprintf("offsets, groups, transactional ids and settings take %d bytes of memory%s, and max.metadata.bytes is %d: "+
		"delete some with `barnabas cluster cleanup`, or raise the limit", v.ClientBytes(), share, most)
}

// Grows reports whether c permanently increases ClientBytes.
func (v *View) Grows(c *statepb.Command) bool { return v.grows(c) > 0 }

// Growth estimates the bytes by which c permanently increases ClientBytes.
func (v *View) Growth(c *statepb.Command) int {
	if n := v.grows(c); n > 0 {
		return n + groupNameBytes(c)
	}
	return 0
}

// usualTopicConfig is the size of the settings with which a topic can be created although the
// metadata is full. max.partitions bounds their sum.
const usualTopicConfig = 1 << 10

// grows estimates the bytes that c adds.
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
	case *statepb.Command_WriteSharePartition:
		// The leader found no row, so the command creates one.
		if b.WriteSharePartition.Began == 0 {
			return rowSize + len(b.WriteSharePartition.Group)
		}
	case *statepb.Command_InitTransactionalId:
		if _, ok := v.Transaction(b.InitTransactionalId.Id); !ok {
			return (&Transaction{ID: b.InitTransactionalId.Id}).size()
		}
	case *statepb.Command_CreateTopic:
		if n := sizeOfEntries(pairsOf(b.CreateTopic.Configs)); n > usualTopicConfig {
			return n
		}
	case *statepb.Command_SetConfig:
		next := Config{Name: b.SetConfig.Name, Entries: pairsOf(b.SetConfig.Entries)}
		old, ok := v.Config(b.SetConfig.Type, b.SetConfig.Name)
		if !ok {
			return next.size()
		}
		return max(next.size()-old.size(), 0)
	}
	return 0
}

func pairsOf(entries []*statepb.ConfigEntry) (all []KV) {
	for _, e := range entries {
		all = append(all, KV{Name: e.Name, Value: e.Value})
	}
	return all
}

func (v *View) growsByOffsets(c *statepb.CommitOffsets) (n int) {
	for _, it := range c.GetItems() {
		if old, ok := v.replacedBy(c.From, c.Group, it, v.meta); ok {
			n += max(len(it.Metadata)-len(old.Metadata), 0) // ignore By, which is short and varies with the address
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
