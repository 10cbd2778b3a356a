package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file imports one replica from the source (Kafka's log directory) into the target. Prepare runs it
// while Kafka changes the source, and Finish, the final run, after Kafka has stopped. Any run may be killed.
//
// The target's manifest has a segmentState for each imported segment, whose cursor says how far the source
// was read. A segment is either linked, so that its .log file is Kafka's own, or copied. It consists of
// one or more parts, which are the segments of the barnabas log. A synthetic segment has no source, and
// a salvaged one lacks the invalid batches that the operator has given up.
//
// Invariants:
//   - Nothing is written to the source, or through a hard link.
//   - The manifest is only a hint. A segment is reused after its files and its source have been checked
//     against it, and is otherwise deleted and imported again.

// replicaImport brings one replica in the target directory up to date with its source.
type replicaImport struct {
	*importWorker
	run         *importRun
	target      *target
	closing     *log.Closing
	tp          id.TopicPartition
	source, dir string      // the replica's directories in the source and in the target
	checkpoints checkpoints // Kafka's offset checkpoint files
	tornBytes   int64       // dropped from the end of the source, where a crash of Kafka left them
	expired     expiryRule  // nil in a rehearsal, which imports no batches
}

// do imports the replica. During Prepare the source is live, so do starts over if Kafka changes it
// meanwhile. It also starts over, from nothing, if the target contradicts its manifest.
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
		changedByKafka := live && errors.Is(err, errChanged)
		// A concurrent truncation can look like corruption, so only the second sight of it counts.
		mayBeTruncation := live && corrupt && !sawCorruption
		switch {
		case changedByKafka && attempt >= maxAttempts:
			return nil // Finish imports the rest
		case changedByKafka || mayBeTruncation:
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

// update makes one pass over the source's segments, oldest first. At each step the manifest lists the
// segments that are done, followed by those kept from another run that the pass has yet to reach.
func (r *replicaImport) update() error {
	sources, err := listSegments(r.source, r.checkpoints.logStart[r.tp], r.target.Corrupt)
	if err != nil {
		return err
	}
	r.expired = newExpiryRule(r.source, sources)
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
	written := false
	for _, source := range sources {
		var predecessor, reusable *segmentState
		if n := len(done); n > 0 {
			predecessor = &done[n-1]
		}
		if len(kept) > 0 && kept[0].Base == source.base {
			reusable, kept = &kept[0], kept[1:]
		}
		state, changed, err := r.updateSegment(source, predecessor, reusable)
		if err != nil {
			return err
		}
		done = append(done, state)
		if changed {
			written = true
			r.target.setState(r.tp, replicaState{Segments: slices.Concat(done, kept)})
			if err := r.target.commitIfDue(); err != nil {
				return err
			}
		}
	}
	for i, s := range done { // count the offsets that salvaging has skipped
		if end := sources[i].next; s.Salvaged {
			if sources[i].active() {
				end = max(s.Cursor.Offset, r.checkpoints.intactTo(r.tp))
			}
			r.stats.ExcludedOffsets += int64(end - s.Parts[0].Base - s.Covered)
		}
	}
	r.countWork(done, written)
	if !r.run.final {
		return r.completeEarly(replicaState{Segments: done})
	}
	return r.complete(replicaState{Segments: done})
}

// countWork records what a pass over a replica has written, and what Finish links.
func (r *replicaImport) countWork(segments []segmentState, written bool) {
	links := 0
	for i := range segments {
		if segments[i].Linked {
			links += len(segments[i].Parts)
		}
	}
	r.stats.Links += links
	r.target.links.Add(int64(links))
	switch {
	case written:
		r.target.writtenReplicas.Add(1)
	case r.run.final && links > 0:
		r.target.onlyLinkedReplicas.Add(1)
	}
}

// keepReusable returns the imported segments that are still valid, and deletes all other files of
// the replica.
func (r *replicaImport) keepReusable(sources []sourceSegment) (kept []segmentState, err error) {
	names, err := readNames(r.dir)
	if err != nil {
		return nil, err
	}
	imported := r.target.state(r.tp).byBase()
	needed := map[string]bool{} // the files of the kept segments
	for _, source := range sources {
		if s, ok := imported[source.base]; ok && r.isReusable(&s, source, names) {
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
		completesKeptLog := len(kept) > 0 && log.CompletesImport(name) // complete corrects such a file
		if needed[name] || completesKeptLog {
			continue
		}
		err := os.Remove(filepath.Join(r.dir, name))
		if err != nil {
			return nil, err
		}
	}
	return kept, r.target.fs.SyncDir(r.dir)
}

// isReusable reports whether an earlier import of a segment can be continued. names are the files in r.dir.
func (r *replicaImport) isReusable(s *segmentState, source sourceSegment, names []string) bool {
	switch {
	case s.Synthetic:
		return false // Kafka has since created a real segment with the same base offset
	case s.EpochlessTo > 0 && !s.InnerVerified:
		return false // it may have wrappers
	case r.replacesCopy(s, source):
		return false
	}
	return r.filesIntact(s, source, names) && s.isPrefixOf(source)
}

// ownFiles returns the names of a part's files, except for a link to the source.
func (s *segmentState) ownFiles(p part) []string {
	if s.Linked {
		return p.Files()[1:] // the .log file comes first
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
			continue
		}
		info, err := os.Stat(r.logPath(p.Base))
		if err != nil || info.Size() < p.Size {
			return false
		}
		if platform.HardLinked(info) { // extending the copy would change another file too
			return false
		}
	}
	return !s.Linked || s.sameFile(source)
}

// relink reports whether it has linked a segment that an earlier run indexed.
func (r *replicaImport) relink(source sourceSegment, indexed *segmentState) bool {
	if !r.linkParts(source, indexed) {
		return false
	}
	r.stats.LinkedBytes += source.info.Size()
	f, err := r.target.fs.Open(r.logPath(indexed.Parts[0].Base))
	return err == nil && errors.Join(f.Sync(), f.Close(), r.target.fs.SyncDir(r.dir)) == nil
}

// linkParts reports whether it has made the .log file of each part a link to the source.
func (r *replicaImport) linkParts(source sourceSegment, s *segmentState) bool {
	for _, p := range s.Parts {
		linked := source.linkAs(r.logPath(p.Base))
		if !linked {
			return false
		}
	}
	return true
}

// replacesCopy reports whether Prepare frees the space of a converted copy that was made before
// Dir.LinkOld was set. Finish keeps it, because indexing the segment again would add to the downtime.
func (r *replicaImport) replacesCopy(s *segmentState, source sourceSegment) bool {
	prefersLinks := r.target.LinkOld && !r.run.final
	isEarlierConversion := !s.LinkOld && s.EpochlessTo > 0
	return prefersLinks && isEarlierConversion && source.linkable()
}

func (r *replicaImport) logPath(base id.Offset) string {
	return filepath.Join(r.dir, segmentName(base, ".log"))
}

// updateSegment imports what is new in a segment. predecessor is the import of the segment before it in
// the log, or nil for the first. reusable is what another run imported of this same segment, or nil.
// changed reports that the manifest needs the returned state.
func (r *replicaImport) updateSegment(source sourceSegment, predecessor, reusable *segmentState) (state segmentState, changed bool, err error) {
	if reusable != nil && !reusable.continues(predecessor) {
		reusable = nil
	}
	lacksLink := reusable != nil && reusable.Linked // Prepare only indexed the segment
	if lacksLink && r.run.final {
		linked := r.relink(source, reusable)
		if !linked {
			reusable = nil
		}
	}
	if reusable != nil {
		r.run.meter.advance(reusable.Cursor.Position)
		if reusable.Linked { // keepReusable has verified that the source is the same sealed file
			return *reusable, false, nil
		}
		// A copy is up to date unless its source has grown, or a killed run has extended it.
		if reusable.unchanged(source) && reusable.lastPart().intact(r.dir) {
			return *reusable, false, nil
		}
	}
	f, info, err := openSegment(source)
	if err != nil {
		return state, false, err
	}
	defer func() { _ = f.Close() }()
	source.info = info
	s := &segmentImport{replicaImport: r, segment: source, input: f}
	if predecessor != nil {
		s.before = &predecessor.lastPart().ImportedSegment
		s.segment.floor = max(s.before.End, s.before.Base+1) // an empty part has taken its base as a name
	}
	defer s.abandon()
	if reusable != nil {
		err = s.resume(*reusable)
		return s.state, true, err
	}
	err = s.link(predecessor)
	if errors.Is(err, errMustCopy) {
		err = s.importAll(predecessor, asCopy)
	}
	return s.state, true, err
}

// continues reports whether a segment begins with the transactions that its predecessor leaves open, if it has
// one. Compaction can change them.
func (s *segmentState) continues(predecessor *segmentState) bool {
	return predecessor == nil || slices.Equal(s.Parts[0].OpenBefore, predecessor.lastPart().OpenAfter)
}

// intact reports whether the part's file in dir has the recorded size.
func (p *part) intact(dir string) bool {
	info, err := os.Stat(filepath.Join(dir, segmentName(p.Base, ".log")))
	return err == nil && info.Size() == p.Size
}

func (r *replicaImport) describe(state replicaState) log.ImportedLog {
	parts := state.parts()
	last := parts[len(parts)-1]
	start := max(r.checkpoints.logStart[r.tp], state.Segments[0].Base)
	imported := log.ImportedLog{TopicID: r.run.topicIDs[r.tp.Topic], Start: min(start, last.End)}
	if cleaned := r.checkpoints.cleaner[r.tp]; cleaned <= last.Base { // a higher one is left from a deleted topic
		imported.CleanedTo = cleaned
	}
	for _, p := range parts {
		imported.Segments = append(imported.Segments, p.ImportedSegment)
	}
	return imported
}

// completeEarly creates the files of complete while Kafka runs. complete corrects those that are outdated.
func (r *replicaImport) completeEarly(state replicaState) (err error) {
	if _, known := r.run.topicIDs[r.tp.Topic]; known && len(state.Segments) > 0 {
		_, err = r.closing.CompleteImport(r.dir, r.describe(state))
	}
	return err
}

// complete makes the log ready to open and records its summary.
func (r *replicaImport) complete(state replicaState) (err error) {
	topicID := r.run.topicIDs[r.tp.Topic]
	if stored, err := log.ReadMetadata(r.target.fs, r.source); err == nil && stored != topicID {
		return fmt.Errorf("the topic ID in %s differs from the cluster's; check zookeeper.connect, or move the directory away if a deleted topic left it",
			r.source)
	}
	state.Segments, err = r.completeEnd(state.Segments)
	if err != nil {
		return err
	}
	parts := state.parts()
	imported := r.describe(state)
	open, err := r.closing.CompleteImport(r.dir, imported)
	if err != nil {
		return err
	}
	summary := summarize(r.tp, state, &imported)
	summary.Open = open
	summary.HighWatermark = r.checkpoints.highWatermark[r.tp]
	summary.TornBytes = r.tornBytes
	summary.CheckpointMs = r.checkpoints.writtenMs
	summary.Crashed = !r.checkpoints.cleanShutdown
	summary.Suffixes, err = r.target.digests(r.tp, parts).suffixes(summary.comparableFrom())
	if err != nil {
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
	if len(segments) == 0 { // Kafka stopped while creating the replica
		s := &segmentImport{replicaImport: r}
		defer s.abandon()
		err := s.synthesize(0, nil, nil)
		return []segmentState{s.state}, err
	}
	sealed, active := segments[:len(segments)-1], segments[len(segments)-1]

	// Salvaging has skipped the last committed batches. Their offsets must not be assigned again, so
	// the log is extended to where they ended.
	if committed := r.checkpoints.intactTo(r.tp); active.Salvaged && active.end() < committed {
		return r.padTo(segments, committed)
	}

	// An empty active segment puts the log end at its base. The batches just below that may have been
	// compacted or skipped, so the padding goes between the sealed segments and the active one.
	activeIsEmpty := active.end() <= active.Base
	gapBeforeActive := len(sealed) > 0 && sealed[len(sealed)-1].end() != active.end()
	if activeIsEmpty && gapBeforeActive {
		padded, err := r.padTo(sealed, active.end())
		return append(padded, active), err
	}
	return segments, nil
}

// end returns the offset after the segment's last imported batch, or its base if it has none.
func (s *segmentState) end() id.Offset { return s.Cursor.Offset }

// padTo returns a copy of segments, which must not be empty, that ends at the offset end. It writes
// one more segment for that, which holds a batch without records.
func (r *replicaImport) padTo(segments []segmentState, end id.Offset) ([]segmentState, error) {
	predecessor := &segments[len(segments)-1]
	lastOffset := end - 1
	header := record.PlainHeader()
	header.LeaderEpoch = predecessor.Cursor.Epoch
	b, err := r.reader.codecs.Build(nil, header, []record.Record{{Offset: lastOffset, Timestamp: record.NoTimestamp}})
	if err != nil {
		return nil, err
	}
	padding := &segmentImport{replicaImport: r}
	defer padding.abandon()
	if err := padding.synthesize(lastOffset, &predecessor.lastPart().ImportedSegment, record.Emptied(nil, b)); err != nil {
		return nil, err
	}
	if predecessor.Base == lastOffset { // it was empty, and the padding has replaced its files
		segments = segments[:len(segments)-1]
	}
	return slices.Concat(segments, []segmentState{padding.state}), nil
}
