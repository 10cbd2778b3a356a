package kafkalog

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file tests an import before the downtime. Prepare has imported Kafka's replicas into a target directory, whose
// manifest lists each source segment and the parts (barnabas segments) made from it, with a digest of their batches.
// Finish would complete that import after Kafka has stopped. A rehearsal does so on a copy, and reads the result
// back.

// errDamagedImport reports that a prepared replica does not read back as it was imported.
var errDamagedImport = errors.New("its import is damaged")

// Rehearsal is the result of Rehearse.
type Rehearsal struct {
	Logs           []Summary
	Records, Bytes int64
	// Failures has an error for each replica that could not be read back.
	Failures []error
	// Unprepared names the replicas that have no import.
	Unprepared []string
}

// Rehearse completes a disposable copy of each prepared replica in scratch, opens it as a broker
// does, and compares what it reads with the digests that Prepare took. Kafka may be running. Only
// one copy exists at a time. A damaged import is discarded, so that the next Prepare repeats it.
func (result *Rehearsal) Rehearse(ctx context.Context, dir Dir, scratch string, topicIDs map[string]id.TopicID, opts Options) (err error) {
	t, err := openTarget(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch), t.fs.Close()) }()
	sources, _, listErr := t.listSource()
	checkpoints, err := readCheckpoints(t.Source)
	if err = errors.Join(listErr, err); err != nil {
		return err
	}
	run := &importRun{opts: opts, final: true, topicIDs: topicIDs, meter: meter{bytesPerSecond: opts.BytesPerSecond, report: opts.Progress}}
	partitions := slices.DeleteFunc(sortedPartitions(sources), func(tp id.TopicPartition) bool { return !run.includes(tp) })
	for _, tp := range partitions {
		for _, p := range t.state(tp).parts() {
			run.meter.total += p.Size
		}
	}
	worker := &importWorker{reader: newReader(), output: bufio.NewWriter(nil)}
	for _, tp := range partitions {
		disposable := &target{Source: t.Source, Target: scratch, Corrupt: t.Corrupt, fs: t.fs, manifest: manifest{}}
		r := &replicaImport{
			importWorker: worker,
			run:          run,
			target:       disposable,
			tp:           tp,
			source:       sources[tp],
			dir:          disposable.replicaDir(tp),
			checkpoints:  checkpoints,
		}
		err := r.rehearse(ctx, t, result)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if blamesImport(err) {
			err = errors.Join(err, t.remove(tp), t.commit())
		}
		if err != nil {
			result.Failures = append(result.Failures, fmt.Errorf("%s cannot be read back: %w", replicaName(tp), err))
		}
	}
	return nil
}

// blamesImport reports whether a rehearsal has failed because of the imported files. Other failures, such
// as a full disk, are no reason to discard them.
func blamesImport(err error) bool {
	_, corruptLog := errors.AsType[*log.CorruptError](err)
	hasInvalidBytes := corruptLog || isCorrupt(err)
	contradictsManifest := errors.Is(err, errDamagedImport) || errors.Is(err, log.ErrImportState)
	return hasInvalidBytes || contradictsManifest
}

// rehearse checks one replica, and adds it to result. r.target is the scratch directory, where it runs the
// last step of Finish (complete) on a copy from prepared.
func (r *replicaImport) rehearse(ctx context.Context, prepared *target, result *Rehearsal) error {
	if err := errors.Join(os.RemoveAll(r.target.Target), os.MkdirAll(r.dir, 0o700), os.MkdirAll(r.target.digestDir(r.tp), 0o700)); err != nil {
		return err
	}
	state, err := r.copyFrom(prepared)
	if err != nil {
		return err
	}
	if len(state.Segments) == 0 && segmentBytes(r.source) > 0 {
		result.Unprepared = append(result.Unprepared, replicaName(r.tp))
		return nil
	}
	r.closing = log.CloseAll(r.target.fs, r.target.Target)
	if err := errors.Join(r.complete(state), r.closing.End()); err != nil {
		return err
	}
	state = r.target.state(r.tp)
	summary := *state.Summary
	summary.HighWatermark = min(summary.HighWatermark, summary.End) // Kafka has continued since
	want, err := r.target.digests(r.tp, state.parts()).from(summary.Start)
	if err != nil {
		return err
	}
	l, recovery, err := log.Open(r.target.fs, r.dir, log.Config{}, 0)
	if err != nil {
		return err
	}
	defer func() { _ = l.Abandon() }()
	got, err := r.readBack(ctx, l, result)
	if err != nil {
		return err
	}
	differs := got != want || l.LogEnd() != summary.End
	if differs || len(recovery.Damaged) > 0 {
		return fmt.Errorf("%w: offsets %d to %d differ from what was imported",
			errDamagedImport, summary.Start, summary.End)
	}
	result.Logs = append(result.Logs, summary)
	return nil
}

// copyFrom copies a prepared replica, without the segments that Kafka has deleted or rewritten since.
// Sealed segments are hard-linked: a log replaces such a file before it changes it.
func (r *replicaImport) copyFrom(prepared *target) (state replicaState, err error) {
	sources, err := listSegments(r.source, 0, r.target.Corrupt)
	if err != nil {
		return state, err
	}
	segments, from := prepared.state(r.tp).Segments, prepared.replicaDir(r.tp)
	if len(segments) == 0 || segments[len(segments)-1].Linked { // Prepare did not reach the active segment
		return state, nil
	}
	active := segments[len(segments)-1].lastPart().Files()[0]
	for _, s := range segments {
		i, found := slices.BinarySearchFunc(sources, s.Base, func(s sourceSegment, base id.Offset) int { return cmp.Compare(s.base, base) })
		// Prepare leaves no links, so a linked segment is available only while Kafka still has the indexed file.
		available := !s.Linked || found && s.sameFile(sources[i]) && r.linkParts(sources[i], &s)
		if !available {
			continue
		}
		state.Segments = append(state.Segments, s)
		for _, p := range s.Parts {
			for _, name := range s.ownFiles(p) {
				err = cmp.Or(err, duplicate(from, r.dir, name, filepath.Ext(name) == ".log" && name != active))
			}
			if p.Digest.Samples > 0 {
				err = cmp.Or(err, duplicate(prepared.digestDir(r.tp), r.target.digestDir(r.tp), segmentName(p.Base, digestSuffix), true))
			}
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %w", errDamagedImport, err)
	}
	return state, err
}

// duplicate copies a file to another directory, or links it if that is allowed and possible.
func duplicate(from, to, name string, mayLink bool) error {
	if mayLink && os.Link(filepath.Join(from, name), filepath.Join(to, name)) == nil {
		return nil
	}
	in, err := os.Open(filepath.Join(from, name))
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	out, err := os.OpenFile(filepath.Join(to, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) { // an empty segment shares the producer state of the one before it
		return nil
	} else if err != nil {
		return err
	}
	_, err = io.Copy(spaceGuard{out, to, whileRehearsing}, in)
	return errors.Join(err, out.Close())
}

// readBack fetches the whole log, which verifies each checksum, and returns its digest.
func (r *replicaImport) readBack(ctx context.Context, l *log.Log, result *Rehearsal) (digest uint64, err error) {
	for next := l.LogStart(); next < l.LogEnd(); {
		data, err := l.Read(log.Fetch{Offset: next, MaxBytes: bufferSize, UpTo: log.All, MinOneBatch: true})
		if err = cmp.Or(err, r.run.meter.read(ctx, int64(len(data)))); err != nil || len(data) == 0 {
			return digest, err
		}
		result.Bytes += int64(len(data))
		err = splitBatches(data, func(b record.Batch) error {
			if digest, next = digest+hashBatch(b), b.LastOffset()+1; !b.IsControl() {
				result.Records += int64(b.Count())
			}
			return nil
		})
		if err != nil {
			return 0, err
		}
	}
	return digest, nil
}
