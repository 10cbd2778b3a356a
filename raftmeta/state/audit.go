package state

import (
	"crypto/sha256"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The audit log is the history of administrative changes (docs/dev/design/audit.md). This file stores and bounds it,
// and audit_record.go decides what enters it.

// AuditLevel is the feature level from which the history of changes is stored.
const AuditLevel = release012Level

const (
	// MaxAuditBytes bounds the memory of the history. It does not count against max.metadata.bytes.
	MaxAuditBytes = 10 << 20
	// loopBytes is the size from which one client's changes of one resource replace only each other in a full history.
	loopBytes = MaxAuditBytes / 100
	// largeShareBytes is the size from which a share loses its entries before smaller shares lose any.
	largeShareBytes = MaxAuditBytes / 10
)

// auditTables are written only by auditOwner.
type auditTables struct {
	audit       table[*AuditEntry] // by keyU64(Number)
	auditShares table[*auditShare] // by parent ID + share ID; the index has the large ones
	auditOrder  table[*marker]     // by share ID + the key in audit
}

// auditOwner owns the history of changes.
type auditOwner struct {
	*applying
	*auditTables
}

// auditShare is the part of the history that has one principal, or one host of that principal, or one client on that
// host, or one resource that this client has changed. Each of these shares is the parent of the next.
type auditShare struct{ bytes int }

// Shares are derived from the entries, so they are never stored.
func (*auditShare) encode(*enc) {}
func (*auditShare) decode(*dec) {}

const (
	shareIDBytes = 12
	wholeHistory = "all entries." // as long as an ID; the parent of the principals' shares
)

// shares returns the IDs of the entry's shares from the widest to the narrowest, beginning with wholeHistory.
func (e *AuditEntry) shares() []string {
	ids := []string{wholeHistory}
	for _, name := range []string{
		e.Author.GetPrincipal(),
		e.Author.GetHost(),
		withoutDigits(e.Author.GetClient()), // Kafka's clients number their default IDs
		keyNames(e.Change.GetResourceType(), e.Change.GetResource()),
	} {
		sum := sha256.Sum256([]byte(ids[len(ids)-1] + name))
		ids = append(ids, string(sum[:shareIDBytes]))
	}
	return ids
}

func withoutDigits(s string) string {
	var kept []byte
	for _, c := range []byte(s) {
		if c < '0' || c > '9' {
			kept = append(kept, c)
		}
	}
	return string(kept)
}

// defineTables installs the functions that maintain the shares.
func (s *auditOwner) defineTables() {
	s.audit.weigh = func(_ string, e *AuditEntry) int { return e.size() }
	s.audit.chargeRow = func(old, next *AuditEntry) {
		if old != nil {
			s.charge(old, -old.size())
		}
		if next != nil {
			s.charge(next, next.size())
		}
	}
	s.auditShares.index.define(func(key string) string { return key }, func(r row) bool {
		return r.(*auditShare).bytes > largeShareBytes
	})
}

// charge adds an entry to its shares, or removes it if bytes is negative.
func (s *auditOwner) charge(e *AuditEntry, bytes int) {
	ids := e.shares()
	for i, share := range ids[1:] {
		key := ids[i] + share
		if total := s.shareBytes(key) + bytes; total > 0 {
			s.auditShares.put(key, &auditShare{total})
		} else {
			s.auditShares.del(key)
		}
		if bytes > 0 {
			s.auditOrder.put(share+keyU64(e.Number), &marker{})
		} else {
			s.auditOrder.del(share + keyU64(e.Number))
		}
	}
}

func (s *auditOwner) shareBytes(key string) int {
	if share, ok := s.auditShares.get(key); ok {
		return share.bytes
	}
	return 0
}

// record adds a change to the history, and drops entries until that fits its bound again. Below AuditLevel it only
// returns the entry.
func (s *auditOwner) record(by *statepb.Author, c *statepb.AuditChange) *AuditEntry {
	e := &AuditEntry{WallMs: s.wallMs, Author: by, Change: c}
	if s.meta.Level < AuditLevel {
		return e
	}
	e.Number = s.meta.AuditDropped + uint64(s.audit.size()) + 1
	s.audit.put(keyU64(e.Number), e)
	for s.audit.weight > MaxAuditBytes {
		dropped := s.oldestIn(s.shareToShrink(e))
		s.audit.del(keyU64(dropped.Number))
		s.meta.AuditDropped++
		s.meta.AuditDroppedMs = max(s.meta.AuditDroppedMs, dropped.WallMs)
	}
	return e
}

// shareToShrink returns the share that must make room for added.
func (s *auditOwner) shareToShrink(added *AuditEntry) string {
	own := added.shares()
	client, resource := own[len(own)-2], own[len(own)-1]
	if s.shareBytes(client+resource) > loopBytes {
		return resource
	}
	share := wholeHistory
	for {
		largest, most := "", 0
		for _, child := range s.auditShares.index.suffixes(share) {
			if bytes := s.shareBytes(share + child); bytes > most {
				largest, most = child, bytes
			}
		}
		if largest == "" {
			return share
		}
		share = largest
	}
}

func (s *auditOwner) oldestIn(share string) (oldest *AuditEntry) {
	if share == wholeHistory {
		_, oldest, _ = firstRow(s.audit.rows)
		return oldest
	}
	walkKeys(s.auditOrder.rows, share, func(key string, _ *marker) bool {
		oldest, _ = s.audit.get(key[shareIDBytes:])
		return false
	})
	return oldest
}
