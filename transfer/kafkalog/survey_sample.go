package kafkalog

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file estimates, from a few short reads, the size of a segment in format v2 and that of the files which an
// import adds. The offset and time indexes have an entry for each indexInterval, a position map one for each
// mapInterval, and a digest file one of sampleSize bytes for each sampleInterval.

// Sizes in bytes of what an import writes, for estimates.
const (
	blockSize = 4096 // of common file systems
	// replicaOverhead is for two directories and the files that complete a log.
	replicaOverhead = 6 * blockSize

	offsetEntrySize, timeEntrySize = 8, 12
	mapEntrySize, mapInterval      = 20, 16 << 10
)

// samplesPerLog is the number of places at which an active segment in an old format is sampled. A
// log's sealed segments share as many.
const samplesPerLog = 8

func wholeBlocks(bytes int64) int64 { return (bytes + blockSize - 1) / blockSize * blockSize }

// segmentSample extrapolates from a few places in a segment, each of which stands for an equal share of it.
type segmentSample struct {
	size    int64 // without preallocated space
	formats []int
	codecs  []string // of the compressed batches, with repetitions
	timed   bool     // some records have timestamps
	places  []sampledPlace
}

// sampledPlace counts consecutive entries, and their bytes before and after conversion.
type sampledPlace struct{ entries, stored, converted int64 }

func (s *segmentSample) hasOld() bool { return len(s.formats) > 0 && slices.Min(s.formats) < 2 }

// extrapolate sums an estimate over the shares, given the converted size of each and of its batches.
func (s *segmentSample) extrapolate(estimate func(bytes, batchSize int64) int64) (sum int64) {
	if len(s.places) == 0 {
		return estimate(s.size, indexInterval)
	}
	share := float64(s.size) / float64(len(s.places))
	for _, p := range s.places {
		sum += estimate(int64(share*float64(p.converted)/float64(p.stored)), p.converted/p.entries)
	}
	return sum
}

func (s *segmentSample) convertedBytes() int64 {
	if !s.hasOld() {
		return s.size
	}
	return s.extrapolate(func(bytes, _ int64) int64 { return bytes })
}

// entriesEvery counts the entries of an index that has one for the first batch after each interval.
func (s *segmentSample) entriesEvery(interval int64) int64 {
	return s.extrapolate(func(bytes, batchSize int64) int64 { return bytes / ((interval/batchSize + 1) * batchSize) })
}

func (s *segmentSample) positionMapBytes() int64 {
	return wholeBlocks((s.entriesEvery(mapInterval) + 1) * mapEntrySize)
}

// indexBytes estimates the space for the segment's indexes, digests and producer state.
func (s *segmentSample) indexBytes(segment sourceSegment) int64 {
	entries := s.entriesEvery(indexInterval)
	digests := s.extrapolate(func(bytes, batchSize int64) int64 { return bytes / max(batchSize, sampleInterval) })
	bytes := wholeBlocks(entries*offsetEntrySize) + wholeBlocks(digests*sampleSize) + blockSize
	if s.timed {
		bytes += wholeBlocks((int64(float64(entries)*timeIndexDensity(segment)) + 1) * timeEntrySize)
	}
	return bytes
}

func (s sourceSegment) sibling(suffix string) string {
	return filepath.Join(filepath.Dir(s.path), segmentName(s.base, suffix))
}

// timeIndexDensity returns the fraction of Kafka's index entries at which the timestamp had advanced,
// or 1 if that is unknown.
func timeIndexDensity(segment sourceSegment) float64 {
	index, indexErr := os.Stat(segment.sibling(".index"))
	times, timesErr := os.Stat(segment.sibling(".timeindex"))
	if indexErr != nil || timesErr != nil || segment.active() || index.Size() == 0 || times.Size() == 0 {
		return 1
	}
	return min(1, float64(times.Size()*offsetEntrySize)/float64(index.Size()*timeEntrySize))
}

// sample reads the beginning of a segment.
func (s *surveyor) sample(segment sourceSegment, intactTo id.Offset) (sample segmentSample, err error) {
	sample.size, err = s.sampleAt(&sample, segment, 0, intactTo)
	if errors.Is(err, errSampled) || errors.Is(err, errChanged) {
		sample.size = usedBytes(segment)
		return sample, nil
	}
	return sample, err
}

// sampleAt adds a place and returns its stored size. The error is errSampled if more may follow.
func (s *surveyor) sampleAt(sample *segmentSample, segment sourceSegment, position int64, intactTo id.Offset) (int64, error) {
	var place sampledPlace
	from := Bookmark{segment.base, cursor{Position: position, Offset: segment.base}}
	err := s.reader.eachAfter(from, segment, intactTo, func(b record.Batch) error {
		if magic := int(s.reader.magic); !slices.Contains(sample.formats, magic) {
			sample.formats = append(sample.formats, magic)
		}
		if b.Codec() != record.None {
			sample.codecs = append(sample.codecs, b.Codec().String())
		}
		sample.timed = sample.timed || b.MaxTimestamp() != record.NoTimestamp
		place = sampledPlace{place.entries + 1, s.reader.Position - position, place.converted + int64(len(b))}
		if place.stored >= surveySampleBytes {
			return errSampled
		}
		return nil
	})
	if place.entries > 0 {
		sample.places = append(sample.places, place)
	}
	return place.stored, err
}

// refine samples the middle of each share instead of the segment's beginning, because the effect of
// conversion depends on the size of the messages. Kafka's index shows where entries begin.
func (s *surveyor) refine(sample *segmentSample, segment sourceSegment, segmentsInLog int) {
	places := int64(samplesPerLog)
	if !segment.active() {
		places /= int64(segmentsInLog - 1)
	}
	places = min(places, sample.size/surveySampleBytes)
	if places < 2 {
		return
	}
	index, info, err := openSegment(sourceSegment{path: segment.sibling(".index")})
	if err != nil {
		return
	}
	defer func() { _ = index.Close() }()
	segment.salvage = false // a wrong position must not cause a search
	for i := range places {
		position := indexedPosition(index, info.Size(), sample.size*(2*i+1)/(2*places))
		_, _ = s.sampleAt(sample, segment, position, 0) // the index may be wrong, and the import reports corruption
	}
	if len(sample.places) > 1 {
		sample.places = sample.places[1:]
	}
}

// indexedPosition returns the last position in one of Kafka's indexes that is at most limit, or 0.
// The index of an active segment ends with zeros.
func indexedPosition(index io.ReaderAt, size, limit int64) int64 {
	positionOf := func(i int) int64 {
		var entry [offsetEntrySize]byte
		_, _ = index.ReadAt(entry[:], int64(i)*offsetEntrySize) // an entry outside the file counts as zeros
		return int64(binary.BigEndian.Uint32(entry[4:]))
	}
	above := sort.Search(int(size/offsetEntrySize), func(i int) bool {
		position := positionOf(i)
		return position == 0 || position > limit
	})
	return positionOf(above - 1)
}
