package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/platform"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// replicaImport brings one replica in the target directory up to date with its source.
type replicaImport struct {
	*importWorker
	run         *importRun
	target      *target
	closing     *log.Closing // nil for Prepare
	tp          id.TopicPartition
	source, dir string
	checkpoints checkpoints
	tornBytes   int64
}

func (r *replicaImport) do(ctx context.Context, w *importWorker) error {
	r.importWorker = w
	w.reader.onRead = func(bytes int64) error {
		w.stats.ReadBytes += bytes
		return r.run.meter.read(ctx, bytes)
	}
	sawCorruption := false
	for attempt := 1; ; attempt++ {
		err := r.update()
		if err == nil {
			return nil
		}
		live := !r.run.final
		if _, statErr := os.Lstat(r.source); live && errors.Is(statErr, fs.ErrNotExist) { // deleted or reassigned meanwhile
			return r.target.remove(r.tp)
		}
		_, corrupt := errors.AsType[*CorruptError](err)
		switch {
		case live && errors.Is(err, errChanged) && attempt >= maxAttempts:
			return nil // Finish imports the rest
		case live && (errors.Is(err, errChanged) || corrupt && !sawCorruption): // a concurrent truncation can look like corruption
			sawCorruption = sawCorruption || corrupt
			r.checkpoints, err = readCheckpoints(r.target.Source)
		case errors.Is(err, log.ErrImportState) && attempt < maxAttempts:
			err = r.target.remove(r.tp)
		}
		if err != nil {
			return fmt.Errorf("import %s: %w", replicaName(r.tp), err)
		}
	}
}

func (r *replicaImport) update() error {
	sources, err := listSegments(r.source, r.checkpoints.logStart[r.tp], r.target.Corrupt)
	if err != nil {
		return err
	}
	for _, dir := range []string{r.target.digestDir(r.tp), r.dir} {
		if err := vfs.EnsureDir(r.target.fs, dir); err != nil {
			return err
		}
	}
	kept, err := r.keepReusable(sources)
	if err != nil {
		return err
	}
	var done []segmentState
	for _, source := range sources {
		var previous, earlier *segmentState
		if n := len(done); n > 0 {
			previous = &done[n-1]
		}
		if len(kept) > 0 && kept[0].Base == source.base {
			earlier, kept = &kept[0], kept[1:]
		}
		state, changed, err := r.updateSegment(source, previous, earlier)
		if err != nil {
			return err
		}
		if done = append(done, state); changed {
			r.target.setState(r.tp, replicaState{Segments: slices.Concat(done, kept)})
			if err := r.target.commitIfDue(); err != nil {
				return err
			}
		}
	}
	for i, s := range done {
		if end := sources[i].next; s.Salvaged {
			if sources[i].active() {
				end = max(s.Cursor.Offset, r.checkpoints.intactTo(r.tp))
			}
			r.stats.ExcludedOffsets += int64(end - s.Base - s.Covered)
		}
	}
	if !r.run.final {
		return nil
	}
	return r.complete(replicaState{Segments: done})
}

// keepReusable returns the imported segments that are still valid, and deletes all other files of
// the replica.
func (r *replicaImport) keepReusable(sources []sourceSegment) (kept []segmentState, err error) {
	names, err := readNames(r.dir)
	if err != nil {
		return nil, err
	}
	imported, needed := r.target.state(r.tp).byBase(), map[string]bool{}
	for _, source := range sources {
		if s, ok := imported[source.base]; ok && !s.Synthetic && r.filesIntact(&s, source, names) && s.isPrefixOf(source) {
			kept = append(kept, s)
			for _, p := range s.Parts {
				for _, name := range s.ownFiles(p) {
					needed[name] = true
				}
			}
		}
	}
	r.target.setState(r.tp, replicaState{Segments: kept})
	for _, name := range names {
		if !needed[name] {
			if err := os.Remove(filepath.Join(r.dir, name)); err != nil {
				return nil, err
			}
		}
	}
	return kept, r.target.fs.SyncDir(r.dir)
}

// ownFiles returns the names of a part's files, except for a link to the source.
func (s *segmentState) ownFiles(p part) []string {
	if s.Linked {
		return p.Files()[1:]
	}
	return p.Files()
}

// filesIntact reports whether the target still has what s describes. A copy may be longer, if a run
// was killed while extending it.
func (r *replicaImport) filesIntact(s *segmentState, source sourceSegment, names []string) bool {
	for _, p := range s.Parts {
		for _, name := range s.ownFiles(p) {
			if _, found := slices.BinarySearch(names, name); !found {
				return false
			}
		}
		if s.Linked {
			return s.sameFile(source)
		}
		if info, err := os.Stat(r.logPath(p.Base)); err != nil || info.Size() < p.Size || platform.HardLinked(info) {
			return false
		}
	}
	return true
}

// relink reports whether it has linked a segment that an earlier run indexed.
func (r *replicaImport) relink(source sourceSegment) bool {
	path := r.logPath(source.base)
	if !source.linkAs(path) {
		return false
	}
	r.stats.LinkedBytes += source.info.Size()
	f, err := r.target.fs.Open(path)
	return err == nil && errors.Join(f.Sync(), f.Close(), r.target.fs.SyncDir(r.dir)) == nil
}

func (r *replicaImport) logPath(base id.Offset) string {
	return filepath.Join(r.dir, segmentName(base, ".log"))
}

// updateSegment imports what is new in a segment. previous is the segment before it and earlier its
// reusable import; both may be nil.
func (r *replicaImport) updateSegment(source sourceSegment, previous, earlier *segmentState) (state segmentState, changed bool, err error) {
	if earlier != nil && previous != nil && !slices.Equal(earlier.Parts[0].OpenBefore, previous.lastPart().OpenAfter) {
		earlier = nil // compaction has changed which transactions are open where this segment begins
	}
	if earlier != nil && earlier.Linked && r.run.final && !r.relink(source) {
		earlier = nil
	}
	if earlier != nil {
		r.run.meter.advance(earlier.Cursor.Position)
		if earlier.Linked || earlier.unchanged(source) && earlier.lastPart().intact(r.dir) {
			return *earlier, false, nil
		}
	}
	f, info, err := openSegment(source)
	if err != nil {
		return state, false, err
	}
	defer func() { _ = f.Close() }()
	source.info = info
	s := &segmentImport{replicaImport: r, segment: source, input: f}
	defer s.abandon()
	if earlier != nil {
		err = s.resume(*earlier)
	} else if err = s.link(previous); errors.Is(err, errMustCopy) {
		err = s.importAll(previous, false)
	}
	return s.state, true, err
}

// intact reports whether the part's file in dir has the recorded size.
func (p *part) intact(dir string) bool {
	info, err := os.Stat(filepath.Join(dir, segmentName(p.Base, ".log")))
	return err == nil && info.Size() == p.Size
}

// complete makes the log ready to open and records its summary.
func (r *replicaImport) complete(state replicaState) (err error) {
	topicID := r.run.topicIDs[r.tp.Topic]
	if stored, err := log.ReadMetadata(r.target.fs, r.source); err == nil && stored != topicID {
		return fmt.Errorf("the topic ID in %s differs from the cluster's; check zookeeper.connect, or move the directory away if a deleted topic left it", r.source)
	}
	if state.Segments, err = r.completeEnd(state.Segments); err != nil {
		return err
	}
	parts := state.parts()
	last := parts[len(parts)-1]
	imported := log.ImportedLog{TopicID: topicID, Start: min(max(r.checkpoints.logStart[r.tp], parts[0].Base), last.End)}
	if cleaned := r.checkpoints.cleaner[r.tp]; cleaned <= last.Base { // a higher one is left from a deleted topic
		imported.CleanedTo = cleaned
	}
	for _, p := range parts {
		imported.Segments = append(imported.Segments, p.ImportedSegment)
	}
	open, err := r.closing.CompleteImport(r.dir, imported)
	if err != nil {
		return err
	}
	summary := summarize(r.tp, state, &imported)
	summary.Open, summary.HighWatermark, summary.TornBytes = open, r.checkpoints.highWatermark[r.tp], r.tornBytes
	summary.CheckpointMs, summary.Crashed = r.checkpoints.writtenMs, !r.checkpoints.cleanShutdown
	if summary.Marks, err = r.target.digests(r.tp, parts).marks(summary.comparableFrom()); err != nil {
		return fmt.Errorf("%w: %w", log.ErrImportState, err)
	}
	state.Summary = &summary
	r.target.setState(r.tp, state)
	return nil
}

// completeEnd makes sure that the log has a segment, and that it does not end with a gap. Followers
// advance only by appending batches, so a new one could never reach such a log end. An empty batch
// takes the last offset.
func (r *replicaImport) completeEnd(segments []segmentState) ([]segmentState, error) {
	s := &segmentImport{replicaImport: r}
	defer s.abandon()
	n := len(segments)
	if n == 0 { // Kafka stopped while creating the replica
		err := s.synthesize(0, nil, nil)
		return []segmentState{s.state}, err
	}
	end, before, after := segments[n-1].Cursor.Offset, segments[:n-1], segments[n-1:]
	if committed := r.checkpoints.intactTo(r.tp); segments[n-1].Salvaged && committed > end { // offsets must not be assigned twice
		end, before, after = committed, segments, nil
	} else if n == 1 || segments[n-1].Base < end || segments[n-2].Cursor.Offset == end {
		return segments, nil
	}
	previous, header := &before[len(before)-1], record.PlainHeader()
	header.LeaderEpoch = previous.Cursor.Epoch
	b, err := r.reader.codecs.Build(nil, header, []record.Record{{Offset: end - 1, Timestamp: record.NoTimestamp}})
	if err != nil {
		return nil, err
	}
	if err := s.synthesize(end-1, &previous.lastPart().ImportedSegment, record.Emptied(nil, b)); err != nil {
		return nil, err
	}
	if previous.Base == end-1 { // an empty segment, which has just been replaced
		before = before[:len(before)-1]
	}
	return slices.Concat(before, []segmentState{s.state}, after), nil
}
