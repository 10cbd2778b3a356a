package kafkalog

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// addReplica copies the broker's replica to another name in its log directory.
func (k *fakeBroker) addReplica(name string) string {
	dir := filepath.Join(k.Source, name)
	check(k.t, os.CopyFS(dir, os.DirFS(k.dir())))
	return dir
}

func TestInternalAndSetAsideReplicasAreNotImported(t *testing.T) {
	const unique = "events-0.3f2a9c0d5e6b4a718293a4b5c6d7e8f9"
	setAside := []string{unique + "-delete", unique + "-future", unique + "-stray"}
	internal := []string{"__cluster_metadata-0", "__consumer_offsets-0", "__transaction_state-0"}
	k := twoSegments(t, 2, "a")
	for _, name := range slices.Concat(setAside, internal, []string{"lost+found"}) {
		k.addReplica(name)
	}
	survey, err := Survey(t.Context(), k.Dir, nil)
	check(t, err)
	if !slices.Equal(survey.Ignored, setAside) || len(survey.Replicas) != len(internal)+1 {
		t.Errorf("%d replicas, ignored %q", len(survey.Replicas), survey.Ignored)
	}
	for _, r := range survey.Replicas {
		if (r.NeededBytes > 0) != (r.Topic == events.Topic) {
			t.Errorf("%s needs %d bytes", r.Topic, r.NeededBytes)
		}
	}
	k.prepare()
	imported, err := ListReplicas(k.Target)
	if err != nil || len(imported) != 1 || imported[events] == "" {
		t.Errorf("imported %v, %v", imported, err)
	}
}

func TestMalformedCheckpointFileIsRefused(t *testing.T) {
	k := twoSegments(t, 2, "a")
	for name, text := range map[string]string{
		"truncated entry":   "0\n1\nevents 0",
		"only a version":    "0\n",
		"unknown version":   "1\n1\nevents 0 4\n",
		"invalid partition": "0\n1\nevents x 4\n",
	} {
		check(t, os.WriteFile(filepath.Join(k.Source, logStartFile), []byte(text), 0o640))
		_, _, err := k.tryFinish()
		if err == nil || !strings.Contains(err.Error(), logStartFile+" is malformed") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// When Kafka loads a log, it deletes the .swap files from the first .cleaned file on, and completes
// the others (KAFKA-6264).
func TestSwapFileReplacesWhatKafkaWouldReplace(t *testing.T) {
	for name, c := range map[string]struct {
		cleaned []id.Offset
		swapped bool
	}{
		"no .cleaned file":      {nil, true},
		"later .cleaned file":   {[]id.Offset{12}, true},
		"earlier .cleaned file": {[]id.Offset{0, 12}, false},
	} {
		t.Run(name, func(t *testing.T) {
			k := newBroker(t, 2)
			for range 4 {
				k.produce(2)
				k.roll()
			}
			merged := &fakeSegment{base: 4, entries: []entry{k.segments[1].entries[1], k.segments[2].entries[1]}}
			check(t, os.WriteFile(k.path(merged)+".swap", merged.bytes(), 0o640))
			for _, base := range c.cleaned {
				check(t, os.WriteFile(filepath.Join(k.dir(), segmentName(base, ".log.cleaned")), nil, 0o640))
			}
			if c.swapped {
				k.segments = slices.Replace(k.segments, 1, 3, merged)
			}
			k.finish()
			sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
		})
	}
}

// None of these snapshots names the producer, which would expire if they were believed.
func TestUnreadableProducerSnapshotExpiresNoProducer(t *testing.T) {
	file := func(version byte, body ...byte) []byte {
		checksum := crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli))
		return append(binary.BigEndian.AppendUint32([]byte{0, version}, checksum), body...)
	}
	for name, c := range map[string]struct {
		snapshot  []byte
		producers int
	}{
		"valid":           {file(1, 0, 0, 0, 0), 0},
		"empty":           {nil, 1},
		"unknown version": {file(2, 0, 0, 0, 0), 1},
		"partial entry":   {file(1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2), 1},
	} {
		k := newBroker(t, 2)
		k.header = record.BatchHeader{ProducerID: 1, LeaderEpoch: 5}
		k.produce(1)
		k.roll()
		check(t, os.WriteFile(filepath.Join(k.dir(), segmentName(k.end, ".snapshot")), c.snapshot, 0o640))
		k.finish()
		if got := openLog(t, k.imported()).Producers().List(); len(got) != c.producers {
			t.Errorf("%s: imported %+v, want %d producers", name, got, c.producers)
		}
	}
}

func TestSegmentThatCompactionHasEmptiedIsImported(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.compact(1, func(entry) bool { return true })
	summary, stats := k.finish()
	if summary.Start != 0 || stats.Links != 0 {
		t.Errorf("got %+v, %+v", summary, stats)
	}
	sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
}

// Only the old formats are converted when they are read, so a link would serve the stored epoch.
func TestLinkOldCopiesAV2SegmentWithoutLeaderEpochs(t *testing.T) {
	k := newBroker(t, 2)
	k.LinkOld = true
	k.header.LeaderEpoch = -1
	k.produce(2)
	k.roll()
	k.finish()
	l := openLog(t, k.imported())
	sameRecords(t, readLog(t, l), k.records())
	epoch := record.Batch(excerpts(t, l)).LeaderEpoch()
	if links := k.linkedIn(k.imported()); links != 0 || epoch != 0 {
		t.Errorf("%d links, leader epoch %d", links, epoch)
	}
}
