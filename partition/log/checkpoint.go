package log

import (
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file reads and encodes two small files of a log: barnabas.checkpoint, which tells Open where the log
// starts and what it need not scan, and partition.metadata, which has the topic ID. recoverystate.go writes the
// first, which is unrelated to the recovery checkpoints of a Checkpointer.

const (
	checkpointFile = "barnabas.checkpoint"
	metadataFile   = "partition.metadata"
)

// checkpoint is the content of barnabas.checkpoint.
type checkpoint struct {
	start    id.Offset // log start
	recovery id.Offset // segments that end at or below it are durable, with their indexes
	// clean says that Close wrote all indexes when the active segment was activeBase with activeSize bytes. If the
	// file is longer now, it was written to since.
	clean      bool
	activeBase id.Offset
	activeSize int64
	// epochs is the checksum of the epoch file, which has none of its own, or 0 if unknown.
	epochs uint32
}

const (
	checkpointFormat = "barnabas 1\nstart %d\nrecovery %d\nclean %t %d %d\n"
	checkpointEpochs = "epochs %08x\n" // earlier builds do not read it
)

func (c checkpoint) encode() []byte {
	body := fmt.Sprintf(checkpointFormat, c.start, c.recovery, c.clean, c.activeBase, c.activeSize)
	if c.epochs != 0 {
		body += fmt.Sprintf(checkpointEpochs, c.epochs)
	}
	return fmt.Appendf([]byte(body), "crc %08x\n", crc32.ChecksumIEEE([]byte(body)))
}

// readCheckpoint returns ok == false if the file is missing or corrupt.
func readCheckpoint(fsys vfs.FS, dir string) (c checkpoint, ok bool, err error) {
	data, err := readChecked(fsys, filepath.Join(dir, checkpointFile))
	if errors.Is(err, vfs.ErrNotExist) {
		return c, false, nil
	}
	if err != nil {
		return c, false, err
	}
	text := string(data)
	i := strings.LastIndex(text, "crc ")
	if i < 0 || text[i:] != fmt.Sprintf("crc %08x\n", crc32.ChecksumIEEE(data[:i])) {
		return c, false, nil
	}
	_, err = fmt.Sscanf(text[:i], checkpointFormat, &c.start, &c.recovery, &c.clean, &c.activeBase, &c.activeSize)
	if err != nil {
		return c, false, nil
	}
	if at := strings.Index(text[:i], "epochs "); at >= 0 {
		_, err = fmt.Sscanf(text[at:i], checkpointEpochs, &c.epochs)
	}
	return c, err == nil, nil
}

// WriteMetadata writes Kafka's partition.metadata, which ties a directory to a topic id.
func WriteMetadata(fsys vfs.FS, dir string, topic id.TopicID) error {
	body := fmt.Sprintf("version: 0\ntopic_id: %s\n", base64.RawURLEncoding.EncodeToString(topic[:]))
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, metadataFile), []byte(body))
}

// ReadMetadata reads partition.metadata. vfs.ErrNotExist if there is none, ErrNoTopicID if it is damaged.
func ReadMetadata(fsys vfs.FS, dir string) (topic id.TopicID, err error) {
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, metadataFile))
	if err != nil {
		return topic, err
	}
	for line := range strings.Lines(string(data)) {
		if text, ok := strings.CutPrefix(strings.TrimSpace(line), "topic_id: "); ok {
			if raw, err := base64.RawURLEncoding.DecodeString(text); err == nil && len(raw) == len(topic) {
				return id.TopicID(raw), nil
			}
		}
	}
	return topic, fmt.Errorf("%s: %w", filepath.Join(dir, metadataFile), ErrNoTopicID)
}

// IsNew reports whether a directory holds no log, or one that never had a record.
func IsNew(fsys vfs.FS, dir string) (bool, error) {
	names, err := fsys.ReadDir(dir)
	if errors.Is(err, vfs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	for _, name := range names {
		base, ok := parseSegmentName(name, logSuffix)
		if !ok {
			continue
		}
		info, err := fsys.Stat(filepath.Join(dir, name))
		hadRecords := base > 0 || info.Size > 0 // a base above 0 shows that some were deleted
		if err != nil || hadRecords {
			return false, err
		}
	}
	return true, nil
}

// checkTopic compares partition.metadata with the topic the caller means, and writes it if there is none.
func checkTopic(fsys vfs.FS, dir string, want id.TopicID) error {
	if want == (id.TopicID{}) {
		return nil
	}
	got, err := ReadMetadata(fsys, dir)
	if errors.Is(err, vfs.ErrNotExist) {
		return WriteMetadata(fsys, dir, want)
	}
	if err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("%w: %s has topic ID %v, expected %v", ErrTopicMismatch, dir, got, want)
	}
	return nil
}

// rebuildableEpochsSum is checkpoint.epochs for an epoch file that may fail to be written. A mismatch
// makes Open rebuild the epochs from the batches, so a log without batches gets no checksum.
func (v *view) rebuildableEpochsSum() uint32 {
	if v.start == v.end {
		return 0
	}
	return sumOfEpochs(v.epochs)
}
