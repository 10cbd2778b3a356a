package log

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/partition/internal/upconvert"
	"github.com/barnabas-mq/barnabas/partition/record"
)

const mappedDir = "disk/t-0"

// mappedLog is an imported log with the mapped segments 0, 10 and 20, and an empty active one. Each
// entry has one record, with one of five keys.
type mappedLog struct {
	*testing.T
	fs               *vfs.Mem
	entries, batches [][]byte // by offset
}

func newMappedLog(t *testing.T, magic int8, codec record.Codec) *mappedLog {
	m := &mappedLog{T: t, fs: vfs.NewMem(nil)}
	codecs := record.NewCodecs(0)
	header := record.PlainHeader()
	header.Codec = codec
	for offset := range id.Offset(30) {
		b, err := codecs.Build(nil, header, []record.Record{{Offset: offset, Key: []byte{byte(offset % 5)}, Value: fmt.Appendf(nil, "%2000d", offset)}})
		must(t, err)
		down, err := codecs.DownConvert(nil, b, record.DownRules{Magic: magic, MaxBytes: math.MaxInt32})
		must(t, err)
		b, err = codecs.UpConvert(nil, down.Set, 0)
		must(t, err)
		m.entries = append(m.entries, down.Set)
		m.batches = append(m.batches, b)
	}
	must(t, vfs.EnsureDir(m.fs, mappedDir))
	var imported ImportedLog
	for base := 0; base <= 30; base += 10 {
		entries := m.entries[base:min(base+10, 30)]
		stored := slices.Concat(entries...)
		must(t, vfs.WriteFileAtomic(m.fs, segmentPath(mappedDir, id.Offset(base), logSuffix), stored))
		im, err := BeginImport(m.fs, mappedDir, id.Offset(base), nil)
		must(t, err)
		position := int64(0)
		for i, entry := range entries {
			im.AddMapped(m.batches[base+i], position, position+int64(len(entry)), int64(len(stored)))
			position += int64(len(entry))
		}
		s, err := im.Close()
		must(t, err)
		imported.Segments = append(imported.Segments, s)
	}
	closing := CloseAll(m.fs, "disk")
	_, err := closing.CompleteImport(mappedDir, imported)
	must(t, errors.Join(err, closing.End()))
	return m
}

func (m *mappedLog) open(fsys vfs.FS, dir string) *Log {
	m.Helper()
	l, _, err := Open(vfs.Bounded(fsys, 2), dir, Config{}, 0)
	must(m.T, err)
	m.Cleanup(func() { _ = l.Abandon() })
	return l
}

// expect requires that the log has the converted batches [from, to).
func (m *mappedLog) expect(l *Log, from, to id.Offset) {
	m.Helper()
	for offset := from; offset < to; offset++ {
		data, err := l.Read(Fetch{Offset: offset, UpTo: All, MinOneBatch: true})
		if !bytes.Equal(data, m.batches[offset]) {
			m.Fatalf("offset %d differs: %v", offset, err)
		}
	}
}

func (m *mappedLog) expectMaps(want ...id.Offset) {
	m.Helper()
	got, err := offsetsOf(m.fs, mappedDir, positionMapSuffix)
	if err != nil || !slices.Equal(got, want) {
		m.Errorf("segments %v have maps, want %v: %v", got, want, err)
	}
}

// openCorrupt corrupts offset 13, and also returns the content of its file.
func (m *mappedLog) openCorrupt() (*Log, []byte) {
	m.entries[13][40]++
	stored := slices.Concat(m.entries[10:20]...)
	must(m.T, vfs.WriteFileAtomic(m.fs, segmentPath(mappedDir, 10, logSuffix), stored))
	l := m.open(m.fs, mappedDir)
	_, err := l.Read(Fetch{Offset: 13, UpTo: All, MinOneBatch: true})
	if _, corrupt := errors.AsType[*CorruptError](err); !corrupt {
		m.Fatalf("reading a corrupt message: %v", err)
	}
	return l, stored
}

func (m *mappedLog) expectOriginalIn(dir string, want []byte) {
	kept, err := vfs.ReadFile(m.fs, segmentPath(dir, 10, ".log.original.damaged"))
	if !bytes.Equal(kept, want) {
		m.Errorf("the corrupt bytes were not kept: %v", err)
	}
}

func (m *mappedLog) compact(l *Log) error {
	_, err := l.Cleaner().Compact(m.Context(), CompactRules{UpTo: 30, MemoryBytes: 1 << 16})
	return err
}

func (m *mappedLog) patchOffset13(l *Log) error {
	_, err := l.Repairer().Patch(13, slices.Concat(m.batches[13:]...))
	return err
}

var mappedScenarios = map[string]func(m *mappedLog){
	"new replica": func(m *mappedLog) {
		leader, follower := m.open(m.fs, mappedDir), m.open(m.fs, "other/t-0")
		for follower.LogEnd() < 30 {
			data, err := leader.Read(Fetch{Offset: follower.LogEnd(), UpTo: All, MaxBytes: 7000})
			must(m.T, err)
			_, err = follower.AppendAsFollower(data, 0)
			must(m.T, err)
		}
		m.expect(follower, 0, 30)
		if leader.LastBatch() != follower.LastBatch() {
			m.Error("the replicas appear to have diverged")
		}
	},
	"retention": func(m *mappedLog) {
		l := m.open(m.fs, mappedDir)
		must(m.T, l.Retention().SetLogStart(20, 0))
		segments, err := l.Segments()
		if want := int64(len(slices.Concat(m.entries[20:]...))); err != nil || segments[0].Size != want || l.Size() != want {
			m.Errorf("sizes %+v and %d, want %d as in Kafka: %v", segments, l.Size(), want, err)
		}
		m.expectMaps(20)
		m.expect(l, 20, 30)
	},
	"scrubbing": func(m *mappedLog) {
		l, _ := m.openCorrupt()
		for from, want := range map[id.Offset]id.Offset{0: 10, 10: 10, 25: 30, 30: 30} {
			next, _, err := CheckMapped(l, from, 1<<20)
			if next != want || err != nil {
				m.Errorf("verified from %d to %d, want %d: %v", from, next, want, err)
			}
		}
	},
	"stored entries": func(m *mappedLog) {
		l := m.open(m.fs, mappedDir)
		for from := range 30 {
			for _, maxBytes := range []int{0, 5000, 1 << 20} {
				entries, base, err := ReadMapped(l, id.Offset(from), maxBytes)
				rest := slices.Concat(m.entries[from : from/10*10+10]...)
				complete := len(entries) >= min(max(maxBytes, len(m.entries[from])), len(rest))
				if err != nil || base != id.Offset(from) || !bytes.HasPrefix(rest, entries) || !complete {
					m.Errorf("%d bytes from %d: got %d of %d with base %d: %v", maxBytes, from, len(entries), len(rest), base, err)
				}
			}
		}
	},
	"stored entries that are left to Read": func(m *mappedLog) {
		l, _ := m.openCorrupt()
		expectNone := func(why string, from id.Offset) {
			entries, _, err := ReadMapped(l, from, 1<<20)
			if entries != nil || err != nil {
				m.Errorf("%s: %d bytes, %v", why, len(entries), err)
			}
		}
		expectNone("a later entry is corrupt", 11)
		expectNone("active segment", 30)
		must(m.T, l.Retention().SetLogStart(5, 0))
		expectNone("below the log start", 4)
		l.compaction.holes.Store(true)
		expectNone("offsets may be missing", 20)
		l.compaction.holes.Store(false)
		must(m.T, m.patchOffset13(l))
		expectNone("ordinary segment", 11)
	},
	"compaction": func(m *mappedLog) {
		l := m.open(m.fs, mappedDir)
		must(m.T, m.compact(l))
		m.expectMaps()
		m.expect(l, 25, 30)
	},
	"move": func(m *mappedLog) {
		move, err := BeginMove(m.fs, mappedDir, "other", "id")
		must(m.T, err)
		must(m.T, move.End(func(int) error { return nil }))
		m.expect(m.open(m.fs, "other/t-0"), 0, 30)
	},
	"lost and corrupt maps": func(m *mappedLog) {
		must(m.T, vfs.WriteFileAtomic(m.fs, segmentPath(mappedDir, 0, positionMapSuffix), []byte("corrupt")))
		found, err := Inspect(m.fs, mappedDir, nil)
		if err != nil || found.Batches != 30 {
			m.Errorf("inspected %+v, %v", found, err)
		}
		must(m.T, removeFiles(m.fs, mappedDir, 10, positionMapSuffix))
		m.expect(m.open(m.fs, mappedDir), 0, 30)
		m.expectMaps(0, 10, 20)
	},
	"lost checkpoint and active segment": func(m *mappedLog) {
		must(m.T, errors.Join(m.fs.Remove(mappedDir+"/"+checkpointFile), removeFiles(m.fs, mappedDir, 30, logSuffix)))
		m.expect(m.open(m.fs, mappedDir), 0, 30)
		m.expectMaps(0, 10)
	},
	"patch": func(m *mappedLog) {
		l, _ := m.openCorrupt()
		must(m.T, m.patchOffset13(l))
		m.expect(l, 0, 30)
		m.expectMaps(0, 20)
	},
	"rewrite": func(m *mappedLog) {
		l, stored := m.openCorrupt()
		plan, err := l.Repairer().PlanRewrite(13, func(_, _ id.Offset) [][]byte { return nil })
		must(m.T, err)
		aside, err := plan.Apply("id", func(int64) error { return nil })
		if err != nil || !slices.Equal(plan.Drop, []adminapi.OffsetRange{{First: 13, Last: 13}}) {
			m.Fatalf("dropped %v: %v", plan.Drop, err)
		}
		m.expect(l, 14, 30)
		m.expectOriginalIn(aside, stored)
	},
	"set aside": func(m *mappedLog) {
		l, stored := m.openCorrupt()
		aside, err := l.TruncateAside(13, "id", nil)
		must(m.T, err)
		m.expect(l, 0, 13)
		m.expectMaps(0)
		m.expectOriginalIn(aside.Dir, stored)
		found, err := Inspect(m.fs, aside.Dir, nil)
		if err != nil || found.Batches != 10 {
			m.Errorf("set aside %+v, %v", found, err)
		}
	},
}

func TestMappedSegments(t *testing.T) {
	for name, scenario := range mappedScenarios {
		for i := range 8 {
			magic, codec := int8(i/4), record.Codec(i%4)
			t.Run(fmt.Sprint(name, "/v", magic, "-", codec), func(t *testing.T) { scenario(newMappedLog(t, magic, codec)) })
		}
	}
}

// The power fails before each sync of a change that replaces mapped segments.
func TestMappedSegmentsSurvivePowerLoss(t *testing.T) {
	for _, change := range []string{"truncate", "compact", "expire"} {
		m := newMappedLog(t, 0, record.None)
		rng := rand.New(rand.NewPCG(1, 1))
		var clones []*vfs.Mem
		l := m.open(vfs.WithFaults(m.fs, func(op vfs.Op) error {
			for i := 0; i < 6 && (op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir); i++ {
				clones = append(clones, m.fs.CrashClone(rng, vfs.Crash{Keep: 0.5}))
			}
			return nil
		}), mappedDir)
		from, to := id.Offset(25), id.Offset(30)
		switch change {
		case "truncate":
			from, to = 0, 15
			_, err := l.TruncateTo(to)
			must(t, err)
		case "compact":
			must(t, m.compact(l))
		case "expire":
			must(t, l.Retention().SetLogStart(from, 0))
		}
		must(t, l.Close())
		for _, clone := range clones {
			recovered := m.open(clone, mappedDir)
			m.expect(recovered, from, max(to, recovered.LogEnd()))
		}
	}
}

func TestMappedSearchRepeatsFromAConfirmedEntry(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	l := m.open(m.fs, mappedDir)
	r := l.reader.segment(l.segments.current.Load(), 1)
	last := r.floor(9)
	previous := r.floor(int64(last.offset) - 1)
	wrong := indexEntry{last.offset - 1, last.position}
	if previous.position == 0 || r.retryFrom(last) != last || r.retryFrom(wrong) != previous {
		t.Errorf("repeats from %v and %v, want %v and %v", r.retryFrom(last), r.retryFrom(wrong), last, previous)
	}
}

func TestEarlierReleasesCannotResumeMappedSegments(t *testing.T) {
	closed := ReadClosed(newMappedLog(t, 0, record.None).fs, "disk")
	defer closed.Close()
	var d description
	c := coder{b: closed.lookup(mappedDir), reads: true}
	c.description(&d)
	_, usable := decodeSnapshot(d.producers)
	if c.bad || usable {
		t.Errorf("malformed: %t; usable without its layouts: %t", c.bad, usable)
	}
}

// Other records may be written under the segment's name afterwards, and a map that returned would misread them.
func TestRemovalOfAMapIsDurable(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	must(t, m.fs.SyncDir(mappedDir))
	must(t, positionMaps{m.fs, mappedDir}.remove(10))
	m.fs = m.fs.CrashClone(newRand(1), vfs.Crash{})
	m.expectMaps(0, 20)
}

func TestStoredEntriesOfAChangedLogAreLeftToRead(t *testing.T) {
	for name, change := range map[string]func(*testDisk, *Log){
		"closed": func(_ *testDisk, l *Log) { must(t, l.Close()) },
		"deleted meanwhile": func(disk *testDisk, l *Log) {
			disk.once(vfs.OpReadAt, logSuffix, func() { must(t, l.Retention().SetLogStart(1, 0)) })
		},
	} {
		changed := func() *Log {
			disk := intercept(newMappedLog(t, 0, record.None).fs)
			l, _, err := Open(disk, mappedDir, Config{}, 0)
			must(t, err)
			change(disk, l)
			return l
		}
		next, read, err := CheckMapped(changed(), 10, 1<<20)
		wantPrinted(t, name, fmt.Sprint(next, read, err), "10 0 <nil>")
		entries, base, err := ReadMapped(changed(), 10, 1<<20)
		wantPrinted(t, name, fmt.Sprint(len(entries), base, err), "0 0 <nil>")
	}
}

func TestMappedSearchWithoutAConfirmedEntryRepeatsFromTheStart(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	flip(t, m.fs, segmentPath(mappedDir, 10, logSuffix), 40)
	l := m.open(m.fs, mappedDir)
	r := l.reader.segment(l.segments.current.Load(), 1)
	wantEqual(t, "entry", r.retryFrom(indexEntry{0, 100}), indexEntry{})
}

func TestMapOfAReplacedSegmentIsIgnored(t *testing.T) {
	for name, batches := range map[string]int{"converted": 10, "a placeholder": 0} {
		m := newMappedLog(t, 0, record.None)
		path := segmentPath(mappedDir, 0, logSuffix)
		must(t, vfs.WriteFileAtomic(m.fs, path, slices.Concat(m.batches[:batches]...)))
		file, err := OpenSegment(m.fs, path)
		must(t, err)
		wantEqual(t, name+" is read through the map", isMapped(file), false)
		m.open(m.fs, mappedDir)
		m.expectMaps(10, 20)
	}
}

func TestMapOfAnotherSegmentIsRebuilt(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	other, err := vfs.ReadFile(m.fs, segmentPath(mappedDir, 0, positionMapSuffix))
	must(t, err)
	must(t, vfs.WriteFileAtomic(m.fs, segmentPath(mappedDir, 10, positionMapSuffix), other))
	m.expect(m.open(m.fs, mappedDir), 0, 30)
}

func TestMappedSegmentsResumeFromADescription(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	closed := ReadClosed(m.fs, "disk")
	defer closed.Close()
	l := closed.Open(m.fs, mappedDir, Config{}, 0)
	if l == nil {
		t.Fatal("the description was not used")
	}
	m.expect(l, 0, 30)
}

func TestIntactMappedSegmentsAreSetAsideEvenWithoutAMap(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	l := m.open(m.fs, mappedDir)
	must(t, removeFiles(m.fs, mappedDir, 20, positionMapSuffix))
	aside, err := l.TruncateAside(13, "id", nil)
	must(t, err)
	found, err := Inspect(m.fs, aside.Dir, nil)
	must(t, err)
	wantEqual(t, "batches", found.Batches, 17)
	_, err = m.fs.Stat(segmentPath(aside.Dir, 10, ".log.original.damaged"))
	wantError(t, err, vfs.ErrNotExist)
}

func TestMapIsRestoredUpToTheRecoveryPoint(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	must(t, removeFiles(m.fs, mappedDir, 20, positionMapSuffix))
	m.expect(m.open(m.fs, mappedDir), 0, 30)
}

func TestOnlyASegmentWithAMapIsReadThroughOne(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	for path, want := range map[string]bool{
		segmentPath(mappedDir, 0, logSuffix):  true,
		segmentPath(mappedDir, 30, logSuffix): false,
		mappedDir + "/" + checkpointFile:      false,
	} {
		hasMap, err := HasPositionMap(m.fs, path)
		must(t, err)
		wantEqual(t, path+" has a map", hasMap, want)
		file, err := OpenSegment(m.fs, path)
		must(t, err)
		wantEqual(t, path+" is mapped", isMapped(file), want)
	}
}

func TestCorruptOriginalMayBeKeptTwice(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	l, stored := m.openCorrupt()
	for range 2 {
		must(t, l.files.keepCorruptOriginal(l.segments.current.Load().sealed[1].log, "disk"))
	}
	m.expectOriginalIn("disk", stored)
}

func TestMapIsNotRestoredAboveTheRecoveryPoint(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	must(t, removeFiles(m.fs, mappedDir, 20, positionMapSuffix))
	must(t, vfs.WriteFileAtomic(m.fs, mappedDir+"/"+checkpointFile, checkpoint{recovery: 29}.encode()))
	_, _, err := Open(m.fs, mappedDir, Config{}, 0)
	wantError(t, err, ErrLegacyFormat)
}

func TestTruncationRemovesTheMapsOfItsSegments(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	must(t, errorOf(m.open(m.fs, mappedDir).TruncateTo(15)))
	m.expectMaps(0)
}

func TestMappedSegmentsOpenWithoutACheckpoint(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	must(t, m.fs.Remove(mappedDir+"/"+checkpointFile))
	m.expect(m.open(m.fs, mappedDir), 0, 30)
}

func TestMapBelongsToAnOldSegmentOfItsBaseOffset(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	files := logFiles{m.fs, mappedDir}
	stored, err := m.fs.OpenRW(segmentPath(mappedDir, 0, logSuffix))
	must(t, err)
	must(t, stored.Truncate(int64(len(slices.Concat(m.batches[:10]...))))) // the size alone suggests a converted copy
	wantError(t, errorOf(files.positionMaps().layoutOf(0, stored)), nil)
	must(t, m.fs.Rename(segmentPath(mappedDir, 10, positionMapSuffix), segmentPath(mappedDir, 0, positionMapSuffix)))
	wantError(t, errorOf(files.positionMaps().layoutOf(0, stored)), upconvert.ErrBadMap)
}

func TestImportedGrowthOfMappedSegments(t *testing.T) {
	m := newMappedLog(t, 0, record.PlainHeader().Codec)
	each := int64(10 * (len(m.batches[0]) - len(m.entries[0])))
	got, err := ImportedGrowth(m.open(m.fs, mappedDir), 10)
	if want := (conversion.Growth{{End: 20, Bytes: each}, {End: 30, Bytes: each}}); err != nil || !slices.Equal(got, want) {
		t.Errorf("the growth is %v, want %v: %v", got, want, err)
	}
}

func TestImportedGrowthIncludesEvictedSegments(t *testing.T) {
	fsys := vfs.NewMem(nil)
	must(t, vfs.EnsureDir(fsys, mappedDir))
	must(t, vfs.WriteFileAtomic(fsys, segmentPath(mappedDir, 30, logSuffix), nil))
	must(t, vfs.WriteFileAtomic(fsys, mappedDir+"/"+growthFile, []byte("0 900 1\n10 900 2\n20 900 3\n")))
	got, err := ImportedGrowth((&mappedLog{T: t}).open(fsys, mappedDir), 10)
	if want := (conversion.Growth{{End: 20, Bytes: 2}, {End: 30, Bytes: 3}}); err != nil || !slices.Equal(got, want) {
		t.Errorf("the growth is %v, want %v: %v", got, want, err)
	}
}
