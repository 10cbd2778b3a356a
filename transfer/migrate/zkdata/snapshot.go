// Package zkdata replaces the data of a stopped ZooKeeper server by one snapshot. It never deletes the
// server's own files. internal/interop/zkclient reads the same formats.
package zkdata

import (
	"hash/adler32"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// Snapshot is the whole state of an ensemble. All servers must get the same one, because they never
// compare the data behind equal zxids.
type Snapshot struct {
	Zxid int64 // ZooKeeper takes it from the file's name
	Data []byte
}

const (
	snapshotMagic   = 0x5a4b534e // ZKSN
	snapshotVersion = 2
	noDatabase      = -1
	endOfNodes      = "/" // the root's own path is stored as ""

	containerOwner = math.MinInt64
	ttlOwner       = -1 << 56
)

// Encode returns a tree in the format that ZooKeeper 3.4 to 3.9 load. Every znode's parent must be in it.
// The file has a header, the sessions, the table of ACLs, the znodes, and an Adler-32 checksum.
func Encode(t *zkclient.Tree) *Snapshot {
	b := jute.AppendLong(jute.AppendInt(jute.AppendInt(nil, snapshotMagic), snapshotVersion), noDatabase)
	b = jute.AppendInt(b, int32(len(t.Sessions)))
	for _, session := range slices.Sorted(maps.Keys(t.Sessions)) {
		b = jute.AppendInt(jute.AppendLong(b, session), t.Sessions[session])
	}
	var acls, nodes []byte
	numbers := map[string]int64{}                            // of the ACLs, by their encoding
	for _, path := range slices.Sorted(maps.Keys(t.Nodes)) { // parents come first
		n := t.Nodes[path]
		if len(n.ACL) == 0 {
			n.ACL = jute.OpenACL
		}
		acl := string(jute.AppendACLs(nil, n.ACL))
		if numbers[acl] == 0 {
			numbers[acl] = int64(len(numbers) + 1)
			acls = append(jute.AppendLong(acls, numbers[acl]), acl...)
		}
		nodes = appendNode(jute.AppendString(nodes, strings.TrimSuffix(path, "/")), n, numbers[acl])
	}
	b = jute.AppendString(slices.Concat(jute.AppendInt(b, int32(len(numbers))), acls, nodes), endOfNodes)
	b = jute.AppendString(jute.AppendLong(b, int64(adler32.Checksum(b))), endOfNodes)
	return &Snapshot{Zxid: t.Zxid, Data: b}
}

func appendNode(b []byte, n zkclient.Node, acl int64) []byte {
	b = jute.AppendBytes(b, n.Data)
	for _, field := range []int64{acl, n.Czxid, n.Mzxid, n.Ctime, n.Mtime} {
		b = jute.AppendLong(b, field)
	}
	for _, field := range []int32{n.Version, n.Creates, n.Aversion} {
		b = jute.AppendInt(b, field)
	}
	return jute.AppendLong(jute.AppendLong(b, owner(n)), n.Pzxid)
}

// owner encodes the type of a znode (org.apache.zookeeper.server.EphemeralType).
func owner(n zkclient.Node) int64 {
	switch {
	case n.Container:
		return containerOwner
	case n.TTL > 0:
		return ttlOwner | n.TTL
	}
	return n.Session
}
