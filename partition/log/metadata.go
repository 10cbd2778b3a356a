package log

import (
	"encoding/base64"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// metadataFile is Kafka's file with the topic ID of a partition directory.
const metadataFile = "partition.metadata"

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
