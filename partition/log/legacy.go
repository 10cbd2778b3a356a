package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// ErrLegacyFormat is returned by Open and Inspect for a segment with valid messages of format v0 or v1, as Kafka
// wrote them before 0.11 or with an older log.message.format.version. Such a segment is not corrupt, so recovery
// must not truncate it. Only a migration makes it readable, by giving it a position map.
var ErrLegacyFormat = errors.New("unsupported on-disk message format")

// A legacy message begins with its offset, length, CRC-32 and magic byte. The CRC covers everything from the magic
// byte on.
const (
	legacyMagicAt = record.PrefixSize + 4
	legacyMinSize = 26
)

// rejectLegacyAt returns ErrLegacyFormat if a complete v0 or v1 message with a valid checksum starts at a position.
func rejectLegacyAt(f vfs.File, position, size int64) error {
	var header [legacyMinSize]byte
	if size-position < legacyMinSize {
		return nil
	}
	if n, err := f.ReadAt(header[:], position); n < len(header) {
		return err
	}
	total, magic, malformed := record.Peek(header[:])
	hasLegacyMagic := magic == 0 || magic == 1
	isComplete := legacyMinSize <= total && total <= size-position
	if malformed != nil || !hasLegacyMagic || !isComplete {
		return nil
	}
	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, io.NewSectionReader(f, position+legacyMagicAt, total-legacyMagicAt)); err != nil {
		return err
	}
	if sum.Sum32() != binary.BigEndian.Uint32(header[record.PrefixSize:]) {
		return nil
	}
	return fmt.Errorf("%w: %s contains message format v%d at byte %d, and only v2 is supported; "+
		"the file is unchanged. Use `barnabas migrate` to adopt Kafka's log directories",
		ErrLegacyFormat, f.Name(), magic, position)
}

// rejectLegacyTail is rejectLegacyAt where a scan has ended. Messages of an old format are not corrupt, and
// must not be truncated.
func rejectLegacyTail(f vfs.File, end scanEnd, size int64) error {
	if end.cause == nil || isUnreadable(end.cause) {
		return nil
	}
	return rejectLegacyAt(f, end.position, size)
}

// rejectLegacySegments walks the batch headers of a directory's segments that have no position map, without
// writing to it.
func rejectLegacySegments(fsys vfs.FS, dir string) error {
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		base, ok := parseSegmentName(name, logSuffix)
		_, mapped := slices.BinarySearch(names, segmentPath("", base, positionMapSuffix))
		if !ok || mapped {
			continue
		}
		if err := rejectLegacySegment(fsys, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

func rejectLegacySegment(fsys vfs.FS, path string) error {
	f, err := fsys.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	size, err := f.Size()
	if err != nil {
		return err
	}
	at, _, _, err := seek(f, 0, size, func(record.Batch) bool { return false })
	if errors.Is(err, record.ErrCorrupt) && !isUnreadable(err) { // an unreadable block may hide either format
		return rejectLegacyAt(f, at, size)
	}
	return err
}
