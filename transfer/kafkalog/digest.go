package kafkalog

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// The digest of a range of offsets is the sum of the hashes of its batches, so it does not depend
// on where a replica rolled its segments. Each imported segment has a file of running sums, with
// which any range costs two short reads.
const (
	digestSuffix   = ".digest"
	sampleInterval = 32 << 10 // bytes of batches for each sample
	sampleSize     = 24       // bytes of a stored sample: its three fields, big-endian
)

func hashBatch(b record.Batch) uint64 {
	return mix(mix(uint64(b.LastOffset())) ^ (uint64(b.CRC())<<32 | uint64(uint32(b.LeaderEpoch()))))
}

// mix is the output function of the SplitMix64 generator.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// sample is the digest of a segment up to the end of a batch.
type sample struct {
	offset   id.Offset // after that batch
	position int64
	sum      uint64
}

// digestState is what the manifest keeps of a part's digest: the sum over all its batches, and the number of
// valid samples in its file.
type digestState struct {
	Sum     uint64
	Samples int64
}

// digestWriter computes the digest of the part that is being imported.
type digestWriter struct {
	digestState
	position int64
	pending  []byte // encoded samples, which Samples does not count yet
}

func (w *digestWriter) add(b record.Batch) {
	before := w.position
	w.position += int64(len(b))
	w.Sum += hashBatch(b)
	if w.position/sampleInterval > before/sampleInterval {
		for _, field := range [...]uint64{uint64(b.LastOffset() + 1), uint64(w.position), w.Sum} {
			w.pending = binary.BigEndian.AppendUint64(w.pending, field)
		}
	}
}

// close writes the pending samples after those of earlier runs, and returns the state for the manifest.
func (w *digestWriter) close(fsys vfs.FS, path string) (digestState, error) {
	if len(w.pending) == 0 {
		return w.digestState, nil
	}
	return digestState{w.Sum, w.Samples + int64(len(w.pending)/sampleSize)}, vfs.WriteTail(fsys, path, w.Samples*sampleSize, w.pending)
}

// digests computes digests of an imported replica.
type digests struct {
	dir, digestDir string
	parts          []part

	loaded  *part
	samples []byte // of loaded
}

func (t *target) digests(tp id.TopicPartition, parts []part) *digests {
	return &digests{dir: t.replicaDir(tp), digestDir: t.digestDir(tp), parts: parts}
}

// locate returns the first part that ends after offset, and the digest from its base to the log
// end. It returns nil at the log end.
func (d *digests) locate(offset id.Offset) (p *part, sum uint64) {
	for i := len(d.parts) - 1; i >= 0 && d.parts[i].End > offset; i-- {
		p = &d.parts[i]
		sum += p.Digest.Sum
	}
	return p, sum
}

// floor returns the last sample of p at or below offset, or the beginning of p.
func (d *digests) floor(p *part, offset id.Offset) (s sample, err error) {
	if offset <= p.Base || p.Digest.Samples == 0 {
		return sample{offset: p.Base}, nil
	}
	if d.loaded != p {
		path := filepath.Join(d.digestDir, segmentName(p.Base, digestSuffix))
		if d.samples, err = os.ReadFile(path); err != nil {
			return s, err
		}
		if int64(len(d.samples)) < p.Digest.Samples*sampleSize {
			return s, fmt.Errorf("%s is truncated", path)
		}
		d.loaded = p
	}
	field := func(i, n int) uint64 { return binary.BigEndian.Uint64(d.samples[i*sampleSize+8*n:]) }
	i := sort.Search(int(p.Digest.Samples), func(i int) bool { return id.Offset(field(i, 0)) > offset }) - 1
	if i < 0 {
		return sample{offset: p.Base}, nil
	}
	return sample{id.Offset(field(i, 0)), int64(field(i, 1)), field(i, 2)}, nil
}

// from returns the digest of the batches that end after offset.
func (d *digests) from(offset id.Offset) (uint64, error) {
	p, sum := d.locate(offset)
	if p == nil {
		return 0, nil
	}
	s, err := d.floor(p, offset)
	if sum -= s.sum; err != nil || s.offset >= offset {
		return sum, err
	}
	// The sample is below offset, so the batches between the two are read and subtracted.
	segment := sourceSegment{path: filepath.Join(d.dir, segmentName(p.Base, ".log")), base: p.Base, next: p.End}
	f, size, err := openImported(segment.path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	r := newReader()
	r.readAhead = sampleInterval
	r.reset(segment, f, size, cursor{Position: s.position, Offset: s.offset}, 0)
	for {
		b, err := r.next()
		if b == nil || b.LastOffset() >= offset {
			return sum, err
		}
		sum -= hashBatch(b)
	}
}

// suffixes returns the digests from start, from the log end, and from exponentially growing distances from both.
func (d *digests) suffixes(start id.Offset) ([]Suffix, error) {
	end := d.parts[len(d.parts)-1].End
	first, err := d.from(start)
	if err != nil {
		return nil, err
	}
	var near []id.Offset
	for distance := (end - start) / 2; distance > 0; distance /= 4 {
		near = append(near, start+distance, end-distance)
	}
	slices.Sort(near)
	suffixes := []Suffix{{start, first}, {end, 0}}
	for _, offset := range near {
		p, sum := d.locate(offset)
		if end-p.End > p.End-p.Base { // far from the end, a segment boundary is close enough and needs no read
			suffixes = append(suffixes, Suffix{p.End, sum - p.Digest.Sum})
			continue
		}
		s, err := d.floor(p, offset)
		if err != nil {
			return nil, err
		}
		if s.offset > start {
			suffixes = append(suffixes, Suffix{s.offset, sum - s.sum})
		}
	}
	slices.SortFunc(suffixes, func(a, b Suffix) int { return cmp.Compare(a.Offset, b.Offset) })
	return slices.Compact(suffixes), nil
}
