package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

const (
	linkedDir      = "disk/t-0"
	linkedFile     = linkedDir + "/00000000000000000000.log"
	linkedWrappers = 4
	perWrapper     = 10
	linkedEnd      = linkedWrappers * perWrapper
)

// linkedLog has one linked segment of gzip wrappers in format v1.
type linkedLog struct {
	reader
	fs                *vfs.Mem
	wrappers, batches [][]byte
	failNextRead      *atomic.Bool // of the linked file
}

// openLinked lets corrupt change the wrappers after the import has read them.
func openLinked(t *testing.T, corrupt func(wrappers [][]byte)) linkedLog {
	l := linkedLog{fs: vfs.NewMem(nil), failNextRead: new(atomic.Bool)}
	codecs := record.NewCodecs(0)
	header := record.PlainHeader()
	header.Codec = record.Gzip
	for i := range linkedWrappers {
		b := record.Batch(batchWith(t, header, slices.Repeat([]string{fmt.Sprint("value ", i)}, perWrapper)...))
		b.Assign(id.Offset(i*perWrapper), 0)
		down, err := codecs.DownConvert(nil, b, record.DownRules{Magic: 1, MaxBytes: math.MaxInt32})
		must(t, err)
		b, err = codecs.UpConvert(nil, down.Set, 0)
		must(t, err)
		l.wrappers = append(l.wrappers, down.Set)
		l.batches = append(l.batches, b)
	}
	corrupt(l.wrappers)
	stored := slices.Concat(l.wrappers...)
	must(t, vfs.EnsureDir(l.fs, linkedDir))
	must(t, vfs.WriteFileAtomic(l.fs, linkedFile, stored))
	must(t, vfs.WriteFileAtomic(l.fs, fmt.Sprintf("%s/%020d.log", linkedDir, linkedEnd), nil))
	linked, err := log.BeginImport(l.fs, linkedDir, 0, nil)
	must(t, err)
	position := int64(0)
	for i, wrapper := range l.wrappers {
		linked.AddMapped(l.batches[i], position, position+int64(len(wrapper)), int64(len(stored)))
		position += int64(len(wrapper))
	}
	active, err := log.BeginImport(l.fs, linkedDir, linkedEnd, nil)
	must(t, err)
	var imported log.ImportedLog
	for _, importer := range []*log.Importer{linked, active} {
		segment, err := importer.Close()
		must(t, err)
		imported.Segments = append(imported.Segments, segment)
	}
	closing := log.CloseAll(l.fs, "disk")
	_, err = closing.CompleteImport(linkedDir, imported)
	must(t, errors.Join(err, closing.End()))
	disk := vfs.WithFaults(l.fs, func(op vfs.Op) error {
		if op.Kind != vfs.OpReadAt || op.Name != linkedFile {
			return nil
		}
		fails := l.failNextRead.Swap(false)
		if fails {
			return syscall.ENXIO // after EIO, the read would be repeated
		}
		return nil
	})
	l.local.l, _, err = log.Open(disk, linkedDir, log.Config{}, 0)
	must(t, err)
	t.Cleanup(func() { _ = l.local.l.Abandon() })

	c := newCluster(t, 1, Config{})
	c.createTopic("t", 1, []int32{1})
	l.local.r, err = c.leader("t", 0).m.replicas.LookupID("t", id.TopicID{}, 0)
	must(t, err)
	return l
}

func (l linkedLog) fetchV0(from id.Offset) ([]byte, error) {
	return l.readDown(&FetchRequest{Memory: unlimitedMemory{}}, &FetchItem{Offset: from}, linkedEnd, 1<<20, true)
}

func (l linkedLog) expectBatches(t *testing.T, from id.Offset, batches [][]byte) {
	t.Helper()
	want, err := record.NewCodecs(0).DownConvert(nil, slices.Concat(batches...), record.DownRules{From: from, MaxBytes: 1 << 20, Transient: true})
	must(t, err)
	got, err := l.fetchV0(from)
	if err != nil || !bytes.Equal(got, want.Set) {
		t.Errorf("from %d: got %x, want %x: %v", from, got, want.Set, err)
	}
}

func TestOldFetchConvertsALinkedSegmentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLinked(t, func([][]byte) {})
		for from := range id.Offset(linkedEnd) {
			l.expectBatches(t, from, l.batches)
		}
		codecs := record.NewCodecs(0)
		cached := true
		codecs.BeforeUnpack = func() { cached = false }
		_, err := codecs.DownConvert(nil, l.batches[0], record.DownRules{MaxBytes: 1 << 20, Transient: true, Cache: l.local.l.Wrappers()})
		if err != nil || cached {
			t.Errorf("a wrapper was made from a compressed batch, so its records were compressed twice: %v", err)
		}
	})
}

func TestOldFetchStopsAtCorruptionInALinkedSegment(t *testing.T) {
	for name, corrupt := range map[string]func(wrapper []byte){
		"value":                     func(w []byte) { w[len(w)-1]++ },
		"offset that is in order":   func(w []byte) { w[7]++ },
		"offset that is overlapped": func(w []byte) { w[7]-- },
		"null value with a valid checksum": func(w []byte) {
			const crcAt, magicAt, valueLengthAt = 12, 16, 30
			w[valueLengthAt] = 0xff
			binary.BigEndian.PutUint32(w[crcAt:], crc32.ChecksumIEEE(w[magicAt:]))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := openLinked(t, func(wrappers [][]byte) { corrupt(wrappers[2]) })
				l.expectBatches(t, 0, l.batches[:2])
				set, err := l.fetchV0(2 * perWrapper)
				if len(set) > 0 || err == nil {
					t.Errorf("the corrupt wrapper: %d bytes, %v", len(set), err)
				}
			})
		})
	}
}

func TestOldFetchReportsAReadErrorInALinkedSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLinked(t, func([][]byte) {})
		l.failNextRead.Store(true)
		_, err := l.fetchV0(0)
		if !errors.Is(err, ErrStorage) {
			t.Errorf("got %v", err)
		}
	})
}

func TestNothingIsConvertedOfABatchThatReachesTheHighWatermark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLinked(t, func([][]byte) {})
		var scratch conversionMemory
		defer scratch.release()
		down, err := l.convertBatches(record.DownRules{UpTo: perWrapper / 2, MaxBytes: 1 << 20}, &scratch)
		if err != nil || len(down.Set) > 0 {
			t.Errorf("%d bytes, %v", len(down.Set), err)
		}
	})
}

func TestOnlyConversionsOfTheSameOffsetWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := new(log.Log)
		finish := make(chan struct{})
		var running atomic.Int32
		start := func(l *log.Log, rules record.DownRules) {
			go afterSameConversion(l, rules, func() {
				running.Add(1)
				<-finish
				running.Add(-1)
			})
		}
		expectRunning := func(when string, want int32) {
			synctest.Wait()
			if got := running.Load(); got != want {
				t.Errorf("%s: %d conversions run, want %d", when, got, want)
			}
		}
		for range 5 {
			start(l, record.DownRules{From: 7})
		}
		expectRunning("five groups at one offset", 1)
		finish <- struct{}{}
		expectRunning("after the first", 4)
		start(l, record.DownRules{From: 7})
		start(l, record.DownRules{From: 8})
		start(l, record.DownRules{From: 7, Magic: 1})
		start(new(log.Log), record.DownRules{From: 7})
		expectRunning("other offsets, formats and logs", 8)
		close(finish)
	})
}

func TestOnlyCompressedBatchesWaitForTheSameConversion(t *testing.T) {
	for codec, waits := range map[record.Codec]bool{record.None: false, record.Snappy: true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, Config{})
			c.createTopic("t", 1, []int32{1})
			b := c.leader("t", 0)
			header := record.PlainHeader()
			header.Codec = codec
			must(t, b.produce("t", 0, -1, time.Second, batchWith(t, header, "value")).Err)
			r, err := b.m.replicas.LookupID("t", id.TopicID{}, 0)
			must(t, err)
			s, err := r.BeginFetch(-1, false, b.m.env.Clock.Boot())
			must(t, err)
			finish := make(chan struct{})
			go afterSameConversion(s.Log, record.DownRules{}, func() { <-finish })
			synctest.Wait()
			results := make(chan FetchResult, 1)
			go func() {
				results <- b.m.Fetch(t.Context(), &FetchRequest{Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
			}()
			synctest.Wait()
			if waited := len(results) == 0; waited != waits {
				t.Errorf("%v: waited: %t", codec, waited)
			}
			close(finish)
			if res := <-results; res.Err != nil || len(res.Records) == 0 {
				t.Errorf("%v: %d bytes, %v", codec, len(res.Records), res.Err)
			}
		})
	}
}

func TestOnlyFetchV2FollowsTheMessageFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		h := record.PlainHeader()
		h.Codec = record.LZ4
		must(t, b.produce("t", 0, -1, time.Minute, batchWith(t, h, "a", "b")).Err)
		for format, magics := range map[string][]int8{ // by Fetch version, as from Kafka 1.1.1 up to v2
			"0.8.2":   {0, 0, 0, 1, 2},
			"0.9.0.1": {0, 0, 0, 1, 2},
			"0.10.0":  {0, 0, 1, 1, 2},
			"1.1-IV0": {0, 0, 1, 1, 2},
		} {
			c.setConfig("t", "message.format.version", format)
			synctest.Wait()
			for version, want := range magics {
				req := &FetchRequest{Version: int16(version), Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}}
				got := b.m.Fetch(t.Context(), req)[0].Records
				_, magic, err := record.Peek(got)
				must(t, err)
				// Only the clients that predate magic 1 need the wrong LZ4 header checksum of magic 0.
				_, err = record.NewCodecs(0).Unpack(record.LZ4, got[bytes.Index(got, []byte("\x04\x22\x4d\x18")):])
				if magic != want || (err == nil) != (version >= 2) {
					t.Errorf("format %s, Fetch v%d: magic %d, want %d; a standard LZ4 decoder returns %v", format, version, magic, want, err)
				}
			}
		}
	})
}

func TestResponseTakesOverOnlyABufferThatItFills(t *testing.T) {
	const capacity = 8 << 10
	for size, isTakenOver := range map[int]bool{capacity / 2: false, capacity/2 + 1: true, capacity: true, capacity + 1: false} {
		var scratch conversionMemory
		var response borrowingMemory
		want := bytes.Repeat([]byte{1}, size)
		set := append(scratch.setBuffer(record.DownRules{MaxBytes: capacity}, make([]byte, capacity)), want...)
		got := scratch.handOver(set, &response)
		if scratch.set != nil { // as the next conversion would
			clear((*scratch.set)[:capacity])
		}
		scratch.release()
		isCopy := &got[0] != &set[0]
		if !bytes.Equal(got, want) || isCopy == isTakenOver || (len(response.releases) == 1) != isTakenOver {
			t.Errorf("%d bytes: intact: %t, copied: %t, %d buffers borrowed", size, bytes.Equal(got, want), isCopy, len(response.releases))
		}
	}
}

func TestResponseThatCannotBorrowGetsACopy(t *testing.T) {
	var scratch conversionMemory
	defer scratch.release()
	set := scratch.setBuffer(record.DownRules{MaxBytes: 64}, make([]byte, 64))[:64]
	if got := scratch.handOver(set, unlimitedMemory{}); &got[0] == &set[0] || !bytes.Equal(got, set) {
		t.Errorf("got %x, which is not a copy of %x", got, set)
	}
}
