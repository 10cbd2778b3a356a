package harness

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// AlterRecord changes one byte of the first uncompressed record with the given text in a replica's
// first segment. It corrects the batch's CRC, so only a comparison can notice.
func AlterRecord(t testing.TB, replicaDir, text string) {
	t.Helper()
	AlterRecordIn(t, vfs.OS(), replicaDir, text)
}

// AlterRecordIn is AlterRecord on the file system of a node.
func AlterRecordIn(t testing.TB, fsys vfs.FS, replicaDir, text string) {
	t.Helper()
	file := filepath.Join(replicaDir, "00000000000000000000.log")
	data, err := vfs.ReadFile(fsys, file)
	at := bytes.Index(data, []byte(text))
	if at < 0 {
		t.Fatalf("%s lacks %q: %v", file, text, err)
	}
	data[at] ^= 1
	// Find the batch that contains the byte. A batch begins with its base offset (8 bytes) and the length of
	// the rest (4). Its CRC is at byte 17, and covers everything from byte 21 on.
	var start, end int
	for end <= at {
		start, end = end, end+12+int(binary.BigEndian.Uint32(data[end+8:]))
	}
	binary.BigEndian.PutUint32(data[start+17:], crc32.Checksum(data[start+21:end], crc32.MakeTable(crc32.Castagnoli)))
	if err := vfs.WriteTail(fsys, file, 0, data); err != nil {
		t.Fatal(err)
	}
}
