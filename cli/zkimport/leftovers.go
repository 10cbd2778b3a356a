package zkimport

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

// reason is why a node is not as it is at the source.
type reason int

const (
	ephemeral reason = iota + 1
	zooKeeperInternal
	kafkaMetadata
	root
	targetOnly
	// From here on somebody has to do something.
	unreadable
	hidden
	exposed
	forbidden
	oversized
	occupied
	aliasConflict
	counterRejected
	refused
)

var reasons = map[reason]string{
	ephemeral:         "ephemeral: clients recreate them in their new sessions",
	zooKeeperInternal: "ZooKeeper's internal znodes, including quotas",
	kafkaMetadata:     "Kafka's own metadata: migrate topics and records with barnabas mirror, and configurations, quotas, credentials and ACLs with --kafka-settings",
	root:              "the root znode: the target keeps its own data and ACL",
	targetOnly:        "only at the target: kept without --delete, or while a session owns them",
	unreadable:        "the source's ACL denies read access: supply credentials with --auth",
	hidden:            "the source masks the digests in their ACL: use --auth with credentials that have ADMIN permission, or those of a super user",
	exposed:           "they contain password hashes that the source protects and the target would expose: configure an authorizer and import as a super user (--command-config)",
	forbidden:         "denied by an ACL at the target: import as a super user (--auth for the superDigest, or --command-config)",
	oversized:         "larger than the target's limit of 1 MiB, including path and ACL",
	occupied:          "the target has an ephemeral znode at that path",
	aliasConflict:     "the source has the same name outside the chroot, and both map to one znode at the target (zookeeper.chroots): rename one",
	counterRejected:   "the sequence counter could not be raised: import as a super user (--auth for the superDigest, or --command-config)",
	refused:           "rejected by the target, which may be full (zookeeper.max.bytes): see its log",
}

// refusal is what a server's refusal of a write means.
func reasonFor(c jute.Code) reason {
	switch c {
	case jute.OK, jute.NoNode: // its parent has gone meanwhile, or was left out
		return 0
	case jute.NoAuth:
		return forbidden
	case tooLarge:
		return oversized
	}
	return refused
}

// leftovers are the topmost nodes that are not as they are at the source.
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

// Left are nodes that were left out for one reason.
type Left struct {
	Why   string   `json:"why"`
	Fault bool     `json:"fault"` // somebody has to do something, or data is missing
	Paths []string `json:"paths"`
}

// Left lists what is not as it is at the source, for each reason the topmost nodes.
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
