package zkimport

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// reason explains why a znode differs between source and target after an import.
type reason int

const (
	ephemeral reason = iota + 1
	zooKeeperInternal
	kafkaMetadata
	root
	targetOnly
	// The remaining reasons make the import incomplete and need operator action.
	unreadable
	hidden
	exposed
	unprotected
	forbidden
	oversized
	occupied
	aliasConflict
	counterRejected
	refused
)

const asSuperUser = "import as a super user, with --auth for the superDigest, or with --command-config for a SCRAM user in super.users " +
	"or a user in zookeeper.sasl.jaas.config"

var reasons = map[reason]string{
	ephemeral:         "ephemeral: clients recreate them in their new sessions",
	zooKeeperInternal: "ZooKeeper's internal znodes, including quotas",
	kafkaMetadata: "Kafka's own metadata: migrate topics and records with barnabas mirror, " +
		"and configurations, quotas, credentials and ACLs with --kafka-settings",
	root:       "the root znode: the target keeps its own data and ACL",
	targetOnly: "only at the target: kept without --delete, or while a session owns them",
	unreadable: "the source's ACL denies read access: supply credentials with --auth",
	hidden:     "the source masks the digests in their ACL: use --auth with credentials that have ADMIN permission, or those of a super user",
	exposed: "they contain password hashes that the source protects and the target would expose: " +
		"configure an authorizer and import as a super user (--command-config)",
	unprotected: "their ACL keeps out clients without credentials, which the target would admit: " +
		"set zookeeper.set.acl=true on its nodes and import as an administrator (--command-config). " +
		"If the ACL also restricts reading, use zookeeper.sasl.required=true or an authorizer. --ignore-acls imports them unprotected",
	forbidden:       "denied by an ACL at the target: " + asSuperUser,
	oversized:       "larger than the target's limit of 1 MiB, including path and ACL",
	occupied:        "the target has an ephemeral znode at that path",
	aliasConflict:   "the source has the same name outside the chroot, and both map to one znode at the target (zookeeper.chroots): rename one",
	counterRejected: "the sequence counter could not be raised: " + asSuperUser,
	refused:         "rejected by the target, which may be full (zookeeper.max.bytes): see its log",
}

// reasonFor maps the result code of a write to a reason, or to 0 if there is nothing to report.
func reasonFor(c jute.Code) reason {
	switch c {
	case jute.OK, jute.NoNode: // NoNode: the parent was deleted concurrently or skipped
		return 0
	case jute.NoAuth:
		return forbidden
	case tooLarge:
		return oversized
	}
	return refused
}

// leftovers records the roots of the subtrees that still differ from the source.
type leftovers struct {
	mu  sync.Mutex
	why map[string]reason
}

func (l *leftovers) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.why = map[string]reason{}
}

func (l *leftovers) add(why reason, path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.why[path] = why
}

func (l *leftovers) forget(path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.why, path)
}

// Left lists the znodes that were skipped for one reason.
type Left struct {
	Why   string   `json:"why"`
	Fault bool     `json:"fault"` // data is missing until the operator acts
	Paths []string `json:"paths"`
}

// Left returns the roots of the skipped subtrees, grouped by reason.
func (im *Import) Left() []Left {
	im.left.mu.Lock()
	defer im.left.mu.Unlock()
	by := map[reason]*Left{}
	for path, why := range im.left.why {
		if by[why] == nil {
			by[why] = &Left{Why: reasons[why], Fault: why > targetOnly}
		}
		by[why].Paths = append(by[why].Paths, path)
	}
	var out []Left
	for _, why := range slices.SortedFunc(maps.Keys(by), cmp.Compare[reason]) {
		slices.Sort(by[why].Paths)
		out = append(out, *by[why])
	}
	return out
}
