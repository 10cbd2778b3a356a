package state

import (
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// AuditEntry is one administrative change, with its author.
type AuditEntry struct {
	Number uint64 // consecutive from 1; 0 if the entry is not stored
	WallMs int64
	Author *statepb.Author
	Change *statepb.AuditChange
}

// The values of AuditChange.ResourceType.
const (
	AuditACL         = "acl"
	AuditBroker      = "broker" // named by its ID, or AllBrokers
	AuditCluster     = "cluster"
	AuditGroup       = "group"
	AuditMirror      = "mirror"
	AuditQuota       = "quota"
	AuditToken       = "token"
	AuditTopic       = "topic"
	AuditTransaction = "transaction"
	AuditUser        = "user"
)

// AuditResourceTypes lists the values of AuditChange.ResourceType.
var AuditResourceTypes = []string{
	AuditTopic, AuditGroup, AuditBroker, AuditACL, AuditUser, AuditQuota, AuditMirror, AuditToken, AuditTransaction, AuditCluster,
}

const (
	// maxAuditValuesBytes bounds the values of one change, which allows about 230 partitions.
	maxAuditValuesBytes = 32 << 10
	// maxAuditText bounds a value and its name.
	maxAuditText = 1000

	auditEntryOverhead = 800 // bytes of an entry's structs, and of its rows in the tables of shares
	auditValueOverhead = 120
)

func (e *AuditEntry) size() int {
	by, c := e.Author, e.Change
	size := auditEntryOverhead + len(by.GetPrincipal()) + len(by.GetHost()) + len(by.GetClient()) + len(c.GetResource()) + len(c.GetTopic())
	for _, v := range c.GetValues() {
		size += auditValueSize(v)
	}
	return size
}

func auditValueSize(v *statepb.AuditValue) int {
	return auditValueOverhead + len(v.Name) + len(v.GetOld()) + len(v.GetNew())
}

// BoundedChange returns a copy of c within the limits of an entry, whose texts are valid UTF-8. It counts the values that it omits.
func BoundedChange(c *statepb.AuditChange) *statepb.AuditChange {
	bounded := &statepb.AuditChange{
		Action:       c.Action,
		ResourceType: c.ResourceType,
		Resource:     clip(c.Resource, MaxText), // ACLs need the whole name
		Topic:        clip(c.Topic, MaxText),
		Omitted:      c.Omitted,
	}
	short := func(text *string) *string {
		if text == nil {
			return nil
		}
		return new(clip(*text, maxAuditText))
	}
	size := 0
	for i, v := range c.Values {
		v = &statepb.AuditValue{Name: clip(v.Name, maxAuditText), Old: short(v.Old), New: short(v.New), Setting: v.Setting}
		size += auditValueSize(v)
		if size > maxAuditValuesBytes {
			bounded.Omitted += uint32(len(c.Values) - i)
			break
		}
		bounded.Values = append(bounded.Values, v)
	}
	return bounded
}

// AuditEntries calls fn for each stored change, oldest first, until it returns false.
func (v *View) AuditEntries(fn func(*AuditEntry) bool) { walk(v.audit.rows, "", fn) }

// AuditDropped returns how many entries the history has dropped, and the time of the latest of them.
func (v *View) AuditDropped() (entries uint64, latestMs int64) {
	return v.meta.AuditDropped, v.meta.AuditDroppedMs
}
