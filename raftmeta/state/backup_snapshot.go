package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"hash"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// BackupSnapshot encodes the metadata for a recovery point, in the format that Restore reads. It
// omits the credentials of mirrors and sessions, and large tables that no restore uses.
func (v *View) BackupSnapshot() []byte {
	saved := *v
	saved.meta.Backup = nil
	emptied := []anyTable{
		asAny(&saved.sessions),
		asAny(&saved.parts),
		asAny(&saved.zooKeeperGroups),
		asAny(&saved.deleted),
		asAny(&saved.restorable),
		asAny(&saved.mirrors),
		asAny(&saved.audit),
	}
	// open gives the copy a new, empty tree, and leaves that of v alone.
	for _, t := range emptied {
		t.open(0)
	}
	for _, m := range v.Mirrors() {
		saved.mirrors.put(m.Name, m.withoutCredentials())
	}
	return saved.encode()
}

// TopicSnapshot encodes only what RestoreBackup needs for one topic.
func (v *View) TopicSnapshot(t *Topic) []byte {
	return v.TopicSnapshotFor(t, func(string) bool { return true })
}

// TopicSnapshotFor is TopicSnapshot with the positions of only some groups.
func (v *View) TopicSnapshotFor(t *Topic, include func(group string) bool) []byte {
	s := New()
	s.meta = v.meta
	s.meta.Secured = false // each group with separate sides gets its own setting below
	s.topics.put(t.Name, t)
	copyPrefix(&s.partitions, &v.partitions, keyName(t.Name))
	copyPrefix(&s.configs, &v.configs, keyNames("topics", t.Name))
	v.TopicGroups(t.Name, t.ID, func(g *Group) bool {
		if !include(g.Name) {
			return true
		}
		rows := copyPrefix(&s.offsets, &v.offsets, keyNames(g.Name, t.Name)) +
			copyPrefix(&s.shares, &v.shares, shareTopicKey(g.Name, t.ID))
		if v.SidesSeparate(g.Name) {
			dir := offsetsDir(g.Name, t.Name)
			rows += copyPrefix(&s.znodes, &v.znodes, keyName(dir))
			s.znodes.put(znodeKey(dir), &Znode{})
			s.configs.put(keyNames(GroupConfigs, g.Name), &Config{
				Type:    GroupConfigs,
				Name:    g.Name,
				Entries: []KV{{setting.LegacySides.Name, setting.SidesSeparate}},
			})
		}
		if rows > 0 {
			s.groups.put(g.Name, g.withoutMembers())
		}
		return true
	})
	return s.freeze().encode()
}

func (v *View) encode() []byte {
	var b bytes.Buffer
	_, _ = (&Snapshot{view: v}).WriteTo(&b) // a Buffer does not fail
	return b.Bytes()
}

// BackupDigest summarizes what a restore would import. It ignores what changes on an idle cluster:
// clocks, sessions, leaders, group members and repeated commits of the same offset.
func (v *View) BackupDigest() string {
	h := sha256.New()
	digestRows(h, &v.topics, func(e *enc, _ string, t *Topic) { t.encode(e) })
	digestRows(h, &v.configs, func(e *enc, _ string, c *Config) {
		for i := range c.Entries {
			e.sub(1, c.Entries[i].encode)
		}
	})
	digestRows(h, &v.transactions, func(e *enc, _ string, t *Transaction) { e.i64(1, int64(t.TimeoutMs)) })
	digestRows(h, &v.groups, func(e *enc, _ string, g *Group) { e.str(1, g.ProtocolType) })
	digestRows(h, &v.tiers, func(e *enc, _ string, t *Tier) { e.i64(1, int64(t.Start)) })
	digestRows(h, &v.shares, func(e *enc, _ string, p *SharePartition) { e.i64(1, int64(p.Start)+1); e.bytes(2, p.Records) })
	digestRows(h, &v.mirrors, func(e *enc, _ string, m *Mirror) { e.u64(1, m.Version); textList(e, 2, m.Promoted) })
	digestRows(h, &v.offsets, func(e *enc, _ string, c *offsets) {
		for _, o := range c.rows {
			e.sub(1, (&Offset{Partition: o.Partition, Offset: o.Offset, Metadata: o.Metadata}).encode)
		}
	})
	digestRows(h, &v.znodes, func(e *enc, key string, z *Znode) {
		if path, _ := znodePath(key); restoresZnode(path, z) {
			(&Znode{Data: z.Data, Null: z.Null, ACL: z.ACL, Stat: Stat{Version: z.Stat.Version}}).encode(e)
		}
	})
	return hex.EncodeToString(h.Sum(nil))
}

// digestRows hashes the fields that encode writes, and skips rows for which it writes none.
func digestRows[R row](h hash.Hash, t *table[R], encode func(e *enc, key string, r R)) {
	var fields, out enc
	t.rows.Scan(func(key string, r R) bool {
		fields.b, out.b = fields.b[:0], append(out.b[:0], t.id)
		encode(&fields, key, r)
		if len(fields.b) > 0 {
			out.str(1, key)
			out.put(2, fields.b)
			h.Write(out.b)
		}
		return true
	})
}
