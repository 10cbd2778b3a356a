package kafkalog

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// The cost model: a segment is sampled (survey_sample.go) to estimate its size in format v2. The space that
// its import needs is then one of the following.
//   - Nothing in an internal topic, whose content becomes metadata and is not imported as a log.
//   - The converted rest and its indexes, if the segment still begins with what was imported (isPrefixOf).
//   - Otherwise its indexes, plus a converted copy unless it can be linked and the sample has no old format
//     (hasOld). With Dir.LinkOld a position map would replace the copy of a linkable one, which LinkingSaves counts.

// DirSurvey describes one of Kafka's log directories.
type DirSurvey struct {
	Source        string          `json:"source"`
	CleanShutdown bool            `json:"cleanShutdown"`
	Replicas      []ReplicaSurvey `json:"replicas"`
	// Ignored names the directories that Kafka is deleting, is moving between disks or has set aside.
	Ignored      []string `json:"ignored,omitempty"`
	Bytes        int64    `json:"bytes"`
	NeededBytes  int64    `json:"neededBytes"`
	PendingBytes int64    `json:"pendingBytes"`
	NeededFiles  int64    `json:"neededFiles"`
	LinkingSaves int64    `json:"linkingSaves,omitempty"`
}

// ReplicaSurvey describes one of Kafka's replicas.
type ReplicaSurvey struct {
	Topic     string     `json:"topic"`
	Partition int32      `json:"partition"`
	Path      string     `json:"path"`
	TopicID   id.TopicID `json:"topicId,omitzero"`
	Segments  int        `json:"segments"`
	Bytes     int64      `json:"bytes"`
	// Formats lists the message formats found at the beginning of the segments.
	Formats []int `json:"formats"`
	// Codecs lists the compression types found there, unless the topic is internal.
	Codecs []string `json:"codecs,omitempty"`
	// PendingBytes have not been imported yet. NeededBytes estimates the disk space that importing them takes.
	PendingBytes int64 `json:"pendingBytes"`
	NeededBytes  int64 `json:"neededBytes"`
	NeededFiles  int64 `json:"neededFiles"`
	// LinkingSaves is the part of NeededBytes that an import with Dir.LinkOld does not need.
	LinkingSaves int64 `json:"linkingSaves,omitempty"`
	// RebuiltBytes estimates the disk space of a new replica that fetches these records, all in format v2.
	// GrowthBytes is the part of it that conversion adds.
	RebuiltBytes int64 `json:"rebuiltBytes"`
	GrowthBytes  int64 `json:"growthBytes,omitempty"`
	// Elsewhere reports that the replica is on another file system than the target.
	Elsewhere bool `json:"elsewhere,omitempty"`
}

const (
	surveySampleBytes = 16 << 10 // read at each sampled place
	// A segment's indexes and digests take up to 1/indexRatio of its size, and its small files a few blocks.
	// The ratio rounds up 20 bytes of index entries for each 4 KiB and a digest sample of 24 for each 32 KiB.
	indexRatio      = 170
	segmentOverhead = 32 << 10
	segmentFiles    = 6
)

// errSampled ends the reading of a segment early. It is no failure.
var errSampled = errors.New("sample complete")

// Survey estimates the work of importing a log directory from samples of each segment. It writes
// nothing, and its result does not depend on Dir.LinkOld. include is as in Options.
func Survey(ctx context.Context, dir Dir, include func(id.TopicPartition) bool) (DirSurvey, error) {
	survey := DirSurvey{Source: dir.Source}
	replicas, ignored, err := dir.listSource()
	if err != nil {
		return survey, err
	}
	checkpoints, err := readCheckpoints(dir.Source)
	if err != nil {
		return survey, err
	}
	imported, err := readManifest(dir.Target)
	if err != nil {
		return survey, err
	}
	survey.CleanShutdown, survey.Ignored = checkpoints.cleanShutdown, ignored
	s := surveyor{reader: newReader(), checkpoints: checkpoints, imported: imported, device: Device(dir.Target), corrupt: dir.Corrupt}
	s.reader.readAhead = surveySampleBytes
	s.reader.onRead = func(int64) error { return ctx.Err() }
	for _, tp := range sortedPartitions(replicas) {
		if include != nil && !include(tp) {
			continue
		}
		replica, err := s.replica(tp, replicas[tp])
		if errors.Is(err, fs.ErrNotExist) { // deleted meanwhile
			continue
		}
		if err != nil {
			return survey, err
		}
		survey.Replicas = append(survey.Replicas, replica)
		survey.Bytes += replica.Bytes
		survey.NeededBytes += replica.NeededBytes
		survey.LinkingSaves += replica.LinkingSaves
		survey.NeededFiles += replica.NeededFiles
		survey.PendingBytes += replica.PendingBytes
	}
	return survey, nil
}

// surveyor surveys the replicas of one log directory.
type surveyor struct {
	reader      *reader
	checkpoints checkpoints
	imported    manifest
	device      uint64 // of the target
	corrupt     []string
}

// linkable reports whether a segment is a sealed regular file that is not being salvaged. The caller checks
// its message format and its file system.
func (segment sourceSegment) linkable() bool {
	info, err := os.Lstat(segment.path)
	return err == nil && info.Mode().IsRegular() && !segment.active() && !segment.salvage
}

func (s *surveyor) replica(tp id.TopicPartition, path string) (ReplicaSurvey, error) {
	segments, err := listSegments(path, s.checkpoints.logStart[tp], s.corrupt)
	if err != nil {
		return ReplicaSurvey{}, err
	}
	result := ReplicaSurvey{Topic: tp.Topic, Partition: tp.Partition, Path: path, Segments: len(segments), Elsewhere: Device(path) != s.device}
	result.TopicID, _ = log.ReadMetadata(vfs.OS(), path) // Kafka writes it since 2.8
	imported := s.imported[tp].byBase()
	for _, segment := range segments {
		sample, err := s.sample(segment, s.checkpoints.intactTo(tp))
		if err != nil {
			return result, err
		}
		result.Bytes += sample.size
		result.Formats = append(result.Formats, sample.formats...)
		if isInternal(tp.Topic) {
			continue
		}
		result.Codecs = append(result.Codecs, sample.codecs...)
		earlier, ok := imported[segment.base]
		if ok && earlier.isPrefixOf(segment) {
			// From here on, the sample stands only for the bytes that have not been imported.
			sample.size = max(0, sample.size-earlier.Cursor.Position)
			result.addRebuilt(earlier.Cursor.Position+sample.size, earlier.convertedBytes()+sample.convertedBytes())
			result.PendingBytes += sample.size
			result.NeededBytes += sample.convertedBytes() + sample.convertedBytes()/indexRatio
			continue
		}
		if sample.hasOld() {
			// How much conversion adds depends on the message sizes, so more places are sampled.
			s.refine(&sample, segment, len(segments))
		}
		result.PendingBytes += sample.size
		result.addRebuilt(sample.size, sample.convertedBytes())
		result.NeededFiles += segmentFiles
		result.NeededBytes += sample.indexBytes(segment)
		linkable := !result.Elsewhere && segment.linkable()
		if !linkable || sample.hasOld() {
			result.NeededBytes += wholeBlocks(sample.convertedBytes())
		}
		if linkable && sample.hasOld() {
			result.LinkingSaves += wholeBlocks(sample.convertedBytes()) - sample.positionMapBytes()
		}
	}
	if len(imported) == 0 && !isInternal(tp.Topic) {
		result.NeededBytes += replicaOverhead
	}
	slices.Sort(result.Formats)
	result.Formats = slices.Compact(result.Formats)
	slices.Sort(result.Codecs)
	result.Codecs = slices.Compact(result.Codecs)
	return result, nil
}

// addRebuilt counts a segment, given its sizes before and after conversion.
func (r *ReplicaSurvey) addRebuilt(stored, converted int64) {
	r.RebuiltBytes += converted + converted/indexRatio
	r.GrowthBytes += max(0, converted-stored)
}

// usedBytes estimates where the zeros begin with which log.preallocate fills the active segment.
func usedBytes(segment sourceSegment) int64 {
	size := segment.info.Size()
	if !segment.active() {
		return size
	}
	f, err := os.Open(segment.path)
	if err != nil {
		return size
	}
	defer func() { _ = f.Close() }()
	zeros := func(position, n int64) bool {
		block := make([]byte, n)
		_, err := f.ReadAt(block, position)
		return err == nil && slices.Max(block) == 0
	}
	if !zeros(size-surveySampleBytes, surveySampleBytes) {
		return size
	}
	blocks := int(size / bufferSize) // larger than most records, which may consist of zeros
	used := sort.Search(blocks, func(i int) bool { return zeros(int64(i)*bufferSize, bufferSize) })
	if used == blocks {
		return size
	}
	return int64(used) * bufferSize
}
