package journal

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// fastCachedFile returns a segment on a fast disk, with a committed append in the write cache.
func fastCachedFile(t *testing.T) (*disk, vfs.File) {
	d := newDisk(t)
	f := d.create(0)
	t.Cleanup(func() { _ = f.Close() })
	d.tuner.sizes.Ample, d.tuner.device.latency = true, time.Microsecond
	d.commit(f, "a")
	return d, f
}

func TestFastDiskCachesWithoutACallOnAFile(t *testing.T) {
	d, f := fastCachedFile(t)
	d.setHook(func(op vfs.Op) error { t.Errorf("the append called %+v", op); return nil })
	_, err := f.WriteAt([]byte("b"), 1)
	d.setHook(nil)
	must(t, err)
	wantContent(t, d.mem, 0, "")
	wantReadable(t, d, f, "ab")
}

func TestOnlyADiskThatSuffersFromWritebackUsesMoreThanTheSmallCache(t *testing.T) {
	for _, c := range []struct {
		latency    time.Duration
		partitions int
		used       int64
		want       bool
	}{
		{fastLatency, 1, smallCache - 1, true},
		{fastLatency, 10_000, smallCache, false},
		{4 * time.Millisecond, 1, smallCache - 1, true},
		{4 * time.Millisecond, 1, smallCache, false},
		{4 * time.Millisecond, 50, smallCache, true},
	} {
		tuned := tuner{device: device{c.latency}, sizes: Sizes{Due: 1, Ample: true}}
		if got := tuned.cachesLocked(1, c.used, c.partitions); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestManyBusySegmentsOnAFastDiskKeepToTheSmallCache(t *testing.T) {
	d, _ := fastCachedFile(t)
	d.tuner.sizes.Limit = 1 << 30
	limit := max(MemoryUsage().Used, smallCache)
	data := strings.Repeat("x", fastAppend)
	for p := 1; p <= smallCache/fastAppend+2; p++ {
		f := d.create(p)
		defer f.Close()
		d.commit(f, data)
		wantReadable(t, d, f, data)
	}
	if used := MemoryUsage().Used; used > limit {
		t.Errorf("the cache has %d bytes, want at most %d", used, limit)
	}
}

func TestJournalIsQuietWhileEachFastCommitServesOneAppend(t *testing.T) {
	for name, crowd := range map[string]func(*disk, vfs.File){
		"two appends in a frame": func(d *disk, f vfs.File) { must(t, appendTo(f, "a")); must(t, appendTo(f, "b")) },
		"an append during a commit": func(d *disk, f vfs.File) {
			must(t, appendTo(f, "a"))
			d.once(vfs.OpWriteAt, fileNames[0], func() { must(t, appendTo(f, "b")) })
			d.Commit()
		},
	} {
		d, f := fastCachedFile(t)
		d.commit(f, "a")
		if !d.IsQuiet() {
			t.Fatal("single appends crowd the journal")
		}
		crowd(d, f)
		for range crowdedFrames {
			if d.IsQuiet() {
				t.Fatalf("%s: the journal is quiet too early", name)
			}
			d.Commit()
			must(t, appendTo(f, "a"))
		}
		if !d.IsQuiet() {
			t.Errorf("%s: the journal stays crowded", name)
		}
	}
}

func TestSlowOrStoppedJournalIsNotQuiet(t *testing.T) {
	d, _ := fastCachedFile(t)
	d.tuner.device.latency = slowLatency
	if d.IsQuiet() {
		t.Error("a slow disk is quiet")
	}
	must(t, d.Stop())
	if d.IsQuiet() {
		t.Error("a stopped journal is quiet")
	}
}
