package log

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestHardLinkedSegmentsAreNeverModified(t *testing.T) {
	first, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Value: []byte("value")}})
	if err != nil {
		t.Fatal(err)
	}
	second := slices.Clone(first)
	record.Batch(first).Assign(0, 1)
	record.Batch(second).Assign(1, 1)
	intact := slices.Concat(first, second)
	corrupt := slices.Clone(intact)
	corrupt[len(corrupt)-2] ^= 1
	for _, c := range []struct {
		name         string
		active       bool
		shared, want []byte
		change       func(*Log) error
	}{
		{"append", true, first, intact, func(l *Log) error { _, err := l.AppendAsFollower(second, 0); return err }},
		{"truncate", false, intact, first, func(l *Log) error { _, err := l.TruncateTo(1); return err }},
		{"repair", false, corrupt, intact, func(l *Log) error { _, err := l.Repairer().Patch(1, second); return err }},
		{"trailing zeros", false, slices.Concat(intact, make([]byte, 99)), intact, func(*Log) error { return nil }},
		{"retention on a full disk", false, intact, nil, func(l *Log) error { _, err := l.Retention().freeSpace(l.segments.current.Load(), 1, 2); return err }},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, other := t.TempDir(), filepath.Join(t.TempDir(), "kafka.log")
			own := segmentPath(dir, 0, logSuffix)
			err := errors.Join(os.WriteFile(other, c.shared, 0o640), os.Link(other, own))
			if !c.active {
				err = errors.Join(err, os.WriteFile(segmentPath(dir, 2, logSuffix), nil, 0o640))
			}
			if err != nil {
				t.Fatal(err)
			}
			l, _, err := Open(vfs.OS(), dir, Config{}, 0)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(c.change(l), l.Close()); err != nil {
				t.Fatal(err)
			}
			if got, _ := os.ReadFile(own); !bytes.Equal(got, c.want) {
				t.Errorf("the segment is %x, want %x", got, c.want)
			}
			if got, _ := os.ReadFile(other); !bytes.Equal(got, c.shared) {
				t.Error("the file was modified through its hard link")
			}
		})
	}
}
