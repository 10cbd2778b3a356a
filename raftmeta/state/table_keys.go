package state

import (
	"encoding/binary"
	"strings"
)

// These functions build the keys of tables. Numbers are big-endian, so that they sort. A NUL separates names, because
// no name or path contains one. A chunk is one row for several consecutive partitions of a topic.

func keyU32(v uint32) string {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], v)
	return string(b[:])
}

func keyU64(v uint64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], v)
	return string(b[:])
}

func keyName(name string) string { return name + "\x00" }

func keyNames(a, b string) string { return a + "\x00" + b + "\x00" }

// partitionsKey returns the key of the chunk that holds partition p.
func partitionsKey(topic string, p int32) string {
	return topic + "\x00" + keyU32(uint32(p/partitionChunk))
}

// offsetsKey returns the key of the chunk that holds partition p's offset.
func offsetsKey(group, topic string, p int32) string {
	return group + "\x00" + topic + "\x00" + keyU32(uint32(p/offsetChunk))
}

// znodeKey returns parent, NUL, name, so that siblings are adjacent.
func znodeKey(path string) string {
	if path == "/" {
		return "\x00"
	}
	return childKey(SplitPath(path))
}

func childKey(parent, name string) string { return parent + "\x00" + name }

// znodePath is the inverse of znodeKey. It returns false for a malformed key.
func znodePath(key string) (path string, ok bool) {
	parent, name, ok := strings.Cut(key, "\x00")
	return strings.TrimSuffix(parent, "/") + "/" + name, ok
}

func ephemeralKey(session int64, path string) string { return keyU64(uint64(session)) + path }
