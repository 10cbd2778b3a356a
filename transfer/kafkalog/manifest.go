package kafkalog

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// This file keeps track of an import from Kafka's log directory, the source, into a target directory. Prepare imports
// while Kafka runs, and may be repeated. Finish imports the rest after Kafka has stopped, and Align then truncates
// each replica to its leader's log. The manifest lets each run continue where the last one ended.

const (
	// ProgressDir, in a target directory, holds the manifest and a directory of digest files for each
	// replica. Only Prepare, Finish and Align need it. Once it is gone, they refuse to change the
	// replicas.
	ProgressDir = "migration.progress"
	// manifestFile is a gob followed by its CRC-32. A build that imports differently must use another name.
	manifestFile = "manifest.v1"
	// commitInterval is how much finished work a kill can undo.
	commitInterval = 10 * time.Second
)

// manifest records what has been imported into a target directory. Its values are replaced, never modified.
type manifest map[id.TopicPartition]replicaState

// replicaState describes the import of a replica. Its segments are in offset order.
type replicaState struct {
	Segments []segmentState
	Summary  *Summary // set by Finish
}

// segmentState describes the import of one of Kafka's segments.
type segmentState struct {
	Base      id.Offset
	Cursor    cursor    // how far the source has been imported
	ModTime   int64     // of the source, in nanoseconds
	Linked    bool      // the .log file is the source's; Finish links it
	LinkOld   bool      // Dir.LinkOld when the segment was first imported
	Inode     uint64    // of the source
	Salvaged  bool      // invalid batches were skipped
	Covered   id.Offset // number of offsets that the imported batches span
	Synthetic bool      // the segment has no source
	// InnerVerified is unset if release 0.8.0 imported the segment, which overlooked damage inside wrappers.
	InnerVerified bool
	// Parts has several entries if the converted batches exceed the size or offset range of one segment.
	Parts []part

	EpochlessTo         id.Offset // end of the last batch that was stored without its leader epoch
	MaxProducerID       int64
	MaxCoordinatorEpoch int32
}

// part is a segment in the target directory.
type part struct {
	log.ImportedSegment
	Digest digestState
}

func (s *segmentState) lastPart() *part { return &s.Parts[len(s.Parts)-1] }

// convertedBytes is the size of the imported batches in format v2.
func (s *segmentState) convertedBytes() (size int64) {
	for i := range s.Parts {
		size += s.Parts[i].Size
	}
	return size
}

// growth returns the bytes that the segment's records gain in format v2, even if it is linked.
func (s *segmentState) growth() int64 {
	if s.Synthetic {
		return 0
	}
	return max(s.convertedBytes()-s.Cursor.Position, 0)
}

func (r replicaState) parts() (parts []part) {
	for _, s := range r.Segments {
		parts = append(parts, s.Parts...)
	}
	return parts
}

func (r replicaState) byBase() map[id.Offset]segmentState {
	segments := make(map[id.Offset]segmentState, len(r.Segments))
	for _, s := range r.Segments {
		segments[s.Base] = s
	}
	return segments
}

// unchanged reports whether the source has the size and time that it had when it was imported completely.
func (s *segmentState) unchanged(source sourceSegment) bool {
	return source.info.Size() == s.Cursor.Position && source.info.ModTime().UnixNano() == s.ModTime
}

// sameFile reports whether source is the sealed file that was indexed.
func (s *segmentState) sameFile(source sourceSegment) bool {
	return !source.active() && s.unchanged(source) && s.Inode == platform.InodeOf(source.info).Number
}

// isPrefixOf reports whether the source still begins with what was imported.
func (s *segmentState) isPrefixOf(source sourceSegment) bool {
	sealed := !source.active()
	switch {
	case s.Salvaged != source.salvage:
		return false // the operator has changed which invalid batches are given up
	case sealed && s.Cursor.Offset > source.next:
		return false // Kafka has truncated the segment and rolled a new one
	case sealed && s.unchanged(source):
		return true // this saves opening every old segment
	}
	f, _, err := openSegment(source)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	return s.Cursor.validIn(f)
}

// readManifest returns an empty manifest if the file is missing or corrupt, so that everything is
// imported again.
func readManifest(targetDir string) (manifest, error) {
	data, err := os.ReadFile(filepath.Join(targetDir, ProgressDir, manifestFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	m, n := manifest{}, len(data)-crc32.Size
	if n < 0 || crc32.ChecksumIEEE(data[:n]) != binary.BigEndian.Uint32(data[n:]) {
		return m, nil
	}
	err = gob.NewDecoder(bytes.NewReader(data[:n])).Decode(&m)
	return m, err
}

// target is a directory that replicas are imported into.
// The workers of a run share it. Its file system postpones syncs, so what they write is certain to be durable
// only after commit.
type target struct {
	Dir
	fs *vfs.Deferred

	// The replicas for which this run has written files, and those for which it has only made links.
	writtenReplicas, onlyLinkedReplicas atomic.Int64
	links                               atomic.Int64 // of all replicas

	// committing lets one worker commit while the others continue, and guards committed.
	committing sync.Mutex
	committed  time.Time

	mu       sync.Mutex // guards manifest
	manifest manifest
}

func openTarget(dir Dir) (*target, error) { return openTargetOn(vfs.OS(), dir) }

func openTargetOn(fsys vfs.FS, dir Dir) (t *target, err error) {
	if err := vfs.EnsureDir(vfs.OS(), filepath.Join(dir.Target, ProgressDir)); err != nil {
		return nil, err
	}
	t = &target{Dir: dir, committed: time.Now()}
	if t.manifest, err = readManifest(dir.Target); err != nil {
		return nil, err
	}
	t.fs, err = vfs.DeferSyncs(fsys, dir.Target)
	return t, err
}

func (t *target) replicaDir(tp id.TopicPartition) string {
	return filepath.Join(t.Target, replicaName(tp))
}

func (t *target) digestDir(tp id.TopicPartition) string {
	return filepath.Join(t.Target, ProgressDir, replicaName(tp))
}

func (t *target) state(tp id.TopicPartition) replicaState {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.manifest[tp]
}

func (t *target) setState(tp id.TopicPartition, state replicaState) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.manifest[tp] = state
}

// remove deletes an imported replica. Its digest directory, which marks it as imported, is deleted last.
func (t *target) remove(tp id.TopicPartition) error {
	t.mu.Lock()
	delete(t.manifest, tp)
	t.mu.Unlock()
	if err := os.RemoveAll(t.replicaDir(tp)); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(t.digestDir(tp)), t.fs.SyncDir(t.Target))
}

func (t *target) commitIfDue() error {
	if !t.committing.TryLock() {
		return nil
	}
	defer t.committing.Unlock()
	if time.Since(t.committed) < commitInterval {
		return nil
	}
	return t.commit()
}

// filesPerWrittenReplica is about how many files an import changes for a replica with new records.
const filesPerWrittenReplica = 4

// linkSyncsPerSeek is about how many syncs of a new link take as long as one seek.
const linkSyncsPerSeek = 8

// flush chooses the way to sync that needs fewer seeks. A sync of the whole file system writes each
// changed directory in place, whereas one journal commit serves the syncs of all of them.
func (t *target) flush() error {
	seeksOfEach := filesPerWrittenReplica*t.writtenReplicas.Load() + t.links.Load()/linkSyncsPerSeek
	if seeksOfEach < t.onlyLinkedReplicas.Load() {
		return t.fs.FlushEach()
	}
	return t.fs.Flush()
}

// commit makes the imported files durable, and then the manifest that describes them.
func (t *target) commit() error {
	var encoded bytes.Buffer
	t.mu.Lock()
	err := gob.NewEncoder(&encoded).Encode(t.manifest)
	t.mu.Unlock()
	err = errors.Join(err, t.flush())
	if err != nil {
		// Files that the previous manifest describes may have been written again since, and now exist
		// only in the page cache. Without a manifest, the next run reuses nothing.
		return errors.Join(err, os.RemoveAll(filepath.Join(t.Target, ProgressDir, manifestFile)))
	}
	t.committed = time.Now()
	data := binary.BigEndian.AppendUint32(encoded.Bytes(), crc32.ChecksumIEEE(encoded.Bytes()))
	return vfs.WriteFileAtomic(vfs.OS(), filepath.Join(t.Target, ProgressDir, manifestFile), data)
}
