package upconvert

import (
	"bytes"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fixture is a stored file with all formats and codecs, and the copy that an import would write.
type fixture struct {
	Source
	layout       Layout
	stored, want []byte
	entries      []boundary // the beginning of each entry, and the end
}

func newFixture(t *testing.T) *fixture {
	codecs := record.NewCodecs(0)
	x := &fixture{entries: []boundary{{}}}
	records := sampleRecords(2400)
	for i := 0; len(records) > 0; i++ {
		header := record.PlainHeader()
		header.Codec = record.Codec(i % 4)
		header.LeaderEpoch = 7
		n := min(1+i%4*10, len(records))
		batch, err := codecs.Build(nil, header, records[:n])
		check(t, err)
		entry := batch
		if magic := int8(i % 3); magic < 2 {
			down, err := codecs.DownConvert(nil, batch, record.DownRules{Magic: magic, MaxBytes: math.MaxInt32})
			check(t, err)
			entry = down.Set
			batch, err = codecs.UpConvert(nil, entry, 7)
			check(t, err)
		}
		x.stored = append(x.stored, entry...)
		x.want = append(x.want, batch...)
		x.entries = append(x.entries, boundary{stored: int64(len(x.stored)), converted: int64(len(x.want))})
		records = records[n:]
	}
	fsys := vfs.NewMem(nil)
	check(t, vfs.WriteFileAtomic(fsys, "log", x.stored))
	stored, err := fsys.OpenRW("log")
	check(t, err)
	x.Source = Source{stored, fsys, "map", func(fn func(*record.Codecs) error) error { return fn(codecs) }}
	layout, data, err := Rebuild(x.Source, 0, math.MaxInt64, 7)
	check(t, err)
	check(t, vfs.WriteFileAtomic(fsys, "map", data))
	x.layout = layout
	return x
}

func (x *fixture) readAll() ([]byte, error) {
	data := make([]byte, x.layout.Size)
	_, err := Open(x.Source, x.layout).ReadAt(data, 0)
	return data, err
}

func TestReadsEqualTheCopy(t *testing.T) {
	x := newFixture(t)
	f := Open(x.Source, x.layout)
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range 200 {
		if i%4 == 0 {
			partlyRead.clear()
		}
		at := rng.IntN(len(x.want) + 1)
		got := make([]byte, 1+rng.IntN(1<<rng.IntN(17)))
		n, err := f.ReadAt(got, int64(at))
		if !bytes.Equal(got[:n], x.want[at:min(at+len(got), len(x.want))]) || errors.Is(err, io.EOF) != (n < len(got)) {
			t.Fatalf("%d bytes at %d differ: read %d, %v", len(got), at, n, err)
		}
	}
	_, writeErr := f.WriteAt([]byte{1}, 0)
	for _, err := range []error{writeErr, f.Truncate(0), f.Allocate(1 << 20)} {
		if !errors.Is(err, errReadOnly) {
			t.Errorf("a change returned %v", err)
		}
	}
}

func TestOnlyTheCorruptEntryReadsAsZeros(t *testing.T) {
	x := newFixture(t)
	for i := range 36 {
		from, to := x.entries[i], x.entries[i+1]
		const length, magic = 11, 16
		at := []int64{from.stored + length, from.stored + magic, to.stored - 1}[i/12]
		_, err := x.Stored.WriteAt([]byte{x.stored[at] ^ 2}, at)
		check(t, err)
		want := slices.Clone(x.want)
		clear(want[from.converted:to.converted])
		got, err := x.readAll()
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("entry %d: wrong bytes, %v", i, err)
		}
		_, _, err = Rebuild(x.Source, 0, math.MaxInt64, 7)
		if err == nil {
			t.Fatalf("entry %d: a map was built from a corrupt file", i)
		}
		_, err = x.Stored.WriteAt(x.stored[at:at+1], at)
		check(t, err)
	}
	check(t, x.Stored.Truncate(x.entries[50].stored+3))
	clear(x.want[x.entries[50].converted:])
	got, err := x.readAll()
	if err != nil || !bytes.Equal(got, x.want) {
		t.Fatalf("truncated file: wrong bytes, %v", err)
	}
}

func TestCorruptMapCostsNoRecords(t *testing.T) {
	x := newFixture(t)
	data, err := vfs.ReadFile(x.FS, "map")
	check(t, err)
	data[LayoutSize+boundarySize+7]++
	for _, corrupt := range [][]byte{data, data[:LayoutSize+5]} {
		check(t, vfs.WriteFileAtomic(x.FS, "map", corrupt))
		got, err := x.readAll()
		if err != nil || !bytes.Equal(got, x.want) {
			t.Errorf("map of %d bytes: wrong bytes, %v", len(corrupt), err)
		}
	}
}

func TestMapOfAnotherCompressorIsNotUsed(t *testing.T) {
	x := newFixture(t)
	other := x.layout
	other.Fingerprint++
	_, err := DecodeLayout(other.Encode())
	if !errors.Is(err, ErrBadMap) {
		t.Errorf("another fingerprint: %v", err)
	}
	// The samples may miss a difference.
	x.layout.Blocks = 1
	x.layout.Size++
	check(t, vfs.WriteFileAtomic(x.FS, "map", x.layout.encodeMap([]boundary{{}, {stored: x.layout.To, converted: x.layout.Size}})))
	_, err = x.readAll()
	if err == nil || errors.Is(err, record.ErrCorrupt) || !strings.Contains(err.Error(), "delete map") {
		t.Errorf("another size: %v", err)
	}
}

// If a library update fails this test, brokers would read all their linked segments of that codec at
// the first start after an upgrade. Keep the earlier compressor for up-conversion instead.
func TestCompressorOutputIsUnchanged(t *testing.T) {
	released := map[record.Codec]uint32{record.None: 0x4c4b342e, record.LZ4: 0x4b0fb621}
	if runtime.GOARCH == "amd64" { // these use assembly or floating point
		released[record.Gzip] = 0x4e147383
		released[record.Snappy] = 0x0b44ee79
	}
	for codec, want := range released {
		got := fingerprint(1 << codec)
		if got != want {
			t.Errorf("%v has fingerprint %#x, want %#x", codec, got, want)
		}
	}
}

func TestCacheIsBounded(t *testing.T) {
	for size, want := range map[int]int{1: cacheBlocks, cacheBytes / 4: 4, cacheBytes + 1: 0} {
		var c blockCache
		data := make([]byte, size)
		for range 2 * cacheBlocks {
			c.put(nil, 0, data)
		}
		if len(c.blocks) != want {
			t.Errorf("%d blocks of %d bytes are cached, want %d", len(c.blocks), size, want)
		}
	}
}

// Reads convert blocks in any order, with pooled codecs.
func TestCompressorOutputIgnoresEarlierInput(t *testing.T) {
	records := sampleRecords(4096)
	rng := rand.New(rand.NewPCG(1, 2))
	reused := record.NewCodecs(0)
	for i := range 150 {
		header := record.PlainHeader()
		header.Codec = record.Gzip + record.Codec(i%3)
		some := records[rng.IntN(2048):][:1+rng.IntN(1<<rng.IntN(12))]
		want, err := record.NewCodecs(0).Build(nil, header, some)
		check(t, err)
		got, err := reused.Build(nil, header, some)
		if !bytes.Equal(got, want) {
			t.Fatalf("%v, %d records: a reused compressor gives other bytes: %v", header.Codec, len(some), err)
		}
	}
}
