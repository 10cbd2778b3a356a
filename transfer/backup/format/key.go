// Package format defines the objects in the store, and reads and writes them. Every object is
// checksummed, versioned and, except for the Head, immutable. See docs/dev/design/object-storage.md.
//
// A Point names a metadata snapshot and one Chain per partition. A chain is a Manifest of segment
// objects, followed by a tail of blocks in packs that partitions share. Offset ranges are half-open,
// and times are Unix milliseconds. Decoded values may be shared and must not be modified.
//
// A round is one run of the backup. It commits a barrier, a Raft entry that fixes the moment which its point
// describes. A generation is one cluster's period of ownership of the store (see package claim). A tier row
// (state.Tier) is a partition's entry in the cluster's metadata. It names the manifest through which
// consumers read the records that brokers have evicted from their disks. An object is lost if it is missing
// or corrupt (see IsLost).
//
// A block is a checksummed run of whole batches, and the unit of a download. A Page holds a run of a manifest's
// segments, so that successive manifests can share it. Manifests and pages are index objects, and a RefCache
// remembers which objects they reference.
package format

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// ObjectPrefix begins the key of every object that a point or a tier row can reference.
const ObjectPrefix = "objects/"

// Kind is the type of an object, and the extension of its key.
type Kind string

// The kinds of object below ObjectPrefix.
const (
	SegmentKind  Kind = "segment"
	PackKind     Kind = "pack"
	ManifestKind Kind = "manifest"
	PageKind     Kind = "page"
	SnapshotKind Kind = "snapshot"
)

// Round identifies the backup round that wrote an object.
type Round struct {
	Generation int64 `json:"generation"`
	Number     int64 `json:"number"` // increases within a generation, with gaps
}

// Compare orders rounds from older to newer.
func (r Round) Compare(o Round) int {
	return cmp.Or(cmp.Compare(r.Generation, o.Generation), cmp.Compare(r.Number, o.Number))
}

// NewKey returns an unused key. Its first random byte spreads objects over 256 directories.
func (r Round) NewKey(kind Kind) string {
	var unique [9]byte
	rand.Read(unique[:])
	return fmt.Sprintf("%s%x/%d-%d-%x.%s", ObjectPrefix, unique[:1], r.Generation, r.Number, unique[1:], kind)
}

var objectKey = lazyregexp.New(`^objects/[0-9a-f]{2}/(\d+)-(\d+)-[0-9a-f]{16}\.(?:segment|pack|manifest|page|snapshot)$`)

// RoundOf returns the round in a key, or false if NewKey cannot have returned the key.
func RoundOf(key string) (Round, bool) {
	m := objectKey.FindStringSubmatch(key)
	if m == nil {
		return Round{}, false
	}
	return parseRound(m[1], m[2])
}

func parseRound(generation, number string) (Round, bool) {
	g, errG := strconv.ParseInt(generation, 10, 64)
	n, errN := strconv.ParseInt(number, 10, 64)
	return Round{g, n}, errG == nil && errN == nil
}
