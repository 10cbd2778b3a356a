package kafkalog

import (
	"bufio"
	"slices"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// syncRecorder is a file system that can be synced as a whole, and records what is synced.
type syncRecorder struct {
	vfs.FS
	mu     sync.Mutex
	synced []string
}

const wholeVolume = "the volume"

func (s *syncRecorder) record(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.synced = append(s.synced, name)
	return nil
}

func (s *syncRecorder) Volume(string) (vfs.Volume, error) { return s, nil }
func (s *syncRecorder) Sync() error                       { return s.record(wholeVolume) }
func (s *syncRecorder) SyncDir(name string) error         { return s.record(name) }
func (s *syncRecorder) Close() error                      { return nil }

func TestLinksAloneDoNotSyncTheWholeVolume(t *testing.T) {
	for name, c := range map[string]struct {
		sealed                        int
		final, newRecords, wantVolume bool
	}{
		"links":            {sealed: 1, final: true},
		"many links":       {sealed: linkSyncsPerSeek, final: true, wantVolume: true},
		"new records":      {sealed: 1, final: true, newRecords: true, wantVolume: true},
		"no link":          {final: true, wantVolume: true},
		"while Kafka runs": {sealed: 1, wantVolume: true},
	} {
		k := newBroker(t, 2)
		for range c.sealed {
			k.produce(1)
			k.roll()
		}
		if c.sealed == 0 {
			k.produce(1)
		}
		if links := k.prepare().Links; links != len(k.segments)-1 {
			t.Errorf("%s: %d links are predicted", name, links)
		}
		if c.newRecords {
			k.produce(1)
		}
		target, err := openTarget(k.Dir)
		check(t, err)
		check(t, target.fs.Close())
		disk := &syncRecorder{FS: vfs.OS()}
		target.fs, err = vfs.DeferSyncs(disk, k.Target)
		check(t, err)
		run := &importRun{final: c.final, topicIDs: map[string]id.TopicID{events.Topic: eventsID}}
		replicas := map[id.TopicPartition]*replicaImport{}
		check(t, run.plan(target, log.CloseAll(vfs.OS(), k.Target), replicas))
		check(t, replicas[events].do(t.Context(), &importWorker{reader: newReader(), output: bufio.NewWriter(nil)}))
		check(t, replicas[events].closing.End())
		check(t, target.commit())
		if slices.Contains(disk.synced, wholeVolume) != c.wantVolume || slices.Contains(disk.synced, k.imported()) == c.wantVolume {
			t.Errorf("%s: synced %q", name, disk.synced)
		}
	}
}
