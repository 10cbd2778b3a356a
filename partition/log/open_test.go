package log

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

const checkpointPath = logDir + "/" + checkpointFile

func TestLogOpensWhenItsQuotaIsExceeded(t *testing.T) {
	f := newFixture(t, 2)
	f.disk.fail(vfs.OpWriteAt, logSuffix, syscall.EDQUOT)
	f.reopen(Config{})
	wantEqual(t, "log end", f.LogEnd(), 2)
}

func TestRecoveryHoldsABoundedNumberOfSnapshots(t *testing.T) {
	f := newFixture(t)
	for base := range id.Offset(maxUnfinishedRolls + 3) {
		f.overwrite(pathOf(base, logSuffix), numbered(t, base, 0))
	}
	o := newOpener(unopened(f.disk, logDir, Config{}.withDefaults()), 0)
	must(t, errorOf(o.open()))
	wantEqual(t, "snapshots", len(o.rollSnapshots), maxUnfinishedRolls)
}

func TestRecoveryDistrustsATransactionWhoseMarkerMayBeCompacted(t *testing.T) {
	f := newFixture(t)
	f.lead(txnBatch(t, 7, 0, 0, 1))
	f.roll()
	must(t, f.Retention().SetLogStart(1, now))
	f.follow(numbered(t, 2, 0)) // the marker was at offset 1
	must(t, f.FilledFrom(2, 0))
	f.reopen(Config{})
	wantPrinted(t, "open transactions", f.Producers().OpenTransactions(), "[]")
}

// A log of this broker that begins above 0 has a checkpoint.
func TestKafkaSegmentAboveZeroIsRefusedBeforeAnyWrite(t *testing.T) {
	f := newFixture(t)
	var legacy describedFile
	legacy.appendLegacyMessage()
	f.remove(pathOf(0, logSuffix))
	f.overwrite(pathOf(6, logSuffix), legacy.data)
	must(t, WriteMetadata(f.disk, logDir, id.TopicID{1}))
	f.disk.fail(vfs.OpWriteAt, "", errors.New("Kafka's directory was written"))
	_, _, err := Open(f.disk, logDir, Config{TopicID: id.TopicID{1}}, now)
	wantError(t, err, ErrLegacyFormat)
}

func TestSeededLogDoesNotCountAsUnused(t *testing.T) {
	f := newFixture(t)
	must(t, f.Producers().Seed(0, seedOf(7), now))
	f.reopen(Config{})
	must(t, f.Close())
	wantEqual(t, "Close wrote a checkpoint", f.has(checkpointPath), true)
}

func TestRecoveryStoresALogStartThatItHasDerived(t *testing.T) {
	f := newFixture(t, 1, 1)
	must(t, f.Retention().SetLogStart(1, now))
	f.remove(checkpointPath)
	f.reopen(Config{})
	stored, _, err := readCheckpoint(f.disk, logDir)
	must(t, err)
	wantEqual(t, "stored log start", stored.start, 1)
}

func TestRecoveryReplacesAnEpochFileThatTheBatchesContradict(t *testing.T) {
	f := newFixture(t)
	f.follow(numbered(t, 0, 2), numbered(t, 1, 3))
	must(t, f.files.writeEpochs([]EpochStart{{1, 0}}))
	f.reopen(Config{})
	stored, err := readEpochs(f.disk, logDir)
	must(t, err)
	wantPrinted(t, "stored epochs", stored, "[{2 0} {3 1}]")
}

// RemoveDeleted may run at any time.
func TestLeftoverMayDisappearDuringRecovery(t *testing.T) {
	f := newFixture(t, 1)
	f.overwrite(pathOf(0, deletedSuffix), nil)
	f.disk.once(vfs.OpRemove, deletedSuffix, func() { must(t, f.Retention().RemoveDeleted(All)) })
	f.reopen(Config{})
	wantEqual(t, "log end", f.LogEnd(), 1)
}

func TestHoleBetweenSegmentsIsNoCorruptionInALooseLog(t *testing.T) {
	f := newLooseFixture(t)
	found, err := Inspect(f.disk, logDir, nil)
	must(t, err)
	wantPrinted(t, "found by Inspect", found.Damaged, "[]")
	f.remove(logDir + "/" + epochsFile) // so that all headers are read
	wantPrinted(t, "found by Open", f.reopen(Config{}).Damaged, "[]")
}

func TestRecoveryOfALooseLogReportsWhatNoHoleExplains(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"the first segment is lost":          func(f *fixture) { f.remove(pathOf(0, logSuffix)) },
		"a batch lies in the second segment": func(f *fixture) { f.corruptOffset(0, 0, farOffset) },
	} {
		f := newLooseFixture(t)
		change(f)
		wantEqual(t, name, len(f.reopen(Config{}).Damaged), 1)
	}
}

func TestLooseLogTakesItsEndFromTheCleanCheckpoint(t *testing.T) {
	f := newLooseFixture(t)
	f.corruptOffset(farOffset, 0, farOffset+5)
	f.reopen(Config{})
	wantEqual(t, "log end", f.LogEnd(), farOffset+1)
}

func TestOnlyAFullDiskExcusesAnUnwrittenIndex(t *testing.T) {
	for _, c := range []struct {
		suffix      string
		fault, want error
	}{
		{indexSuffix, syscall.ENOSPC, nil},
		{indexSuffix, syscall.EIO, syscall.EIO},
		{txnIndexSuffix, syscall.EIO, syscall.EIO},
	} {
		f := newFixture(t)
		f.abortedTransaction(7)
		f.roll()
		f.remove(pathOf(0, c.suffix))
		f.disk.fail(vfs.OpCreate, c.suffix+".tmp", c.fault)
		_, _, err := Open(f.disk, logDir, Config{}, now)
		wantError(t, err, c.want)
	}
}

func TestTornTailDoesNotHideAnEarlierCorruptMarker(t *testing.T) {
	f := newFixture(t)
	f.abortedTransaction(7)
	markerEnd := f.Size()
	f.lead(numbered(t, 0, 0), numbered(t, 0, 0))
	flip(t, f.disk, pathOf(0, logSuffix), markerEnd-1)
	must(t, truncateFile(f.disk.mem, pathOf(0, logSuffix), f.Size()-1))
	r := f.reopen(Config{DurableTo: 3})
	if len(r.Damaged) != 1 || r.Damaged[0].Position == unknownPosition || r.CutAt != 3 {
		t.Errorf("recovered %+v, want the marker's position and a truncation at 3", r)
	}
}

func TestBadBatchBeforeAValidOneIsSaved(t *testing.T) {
	for corrupt, want := range map[int]bool{1: true, 2: false} {
		f := newFixture(t, 3)
		f.corruptRecord(0, corrupt)
		r := f.reopen(Config{})
		wantEqual(t, "bit rot", r.Rot, want)
		wantEqual(t, "saved", f.has(pathOf(0, fmt.Sprintf(".log.%d.damaged", f.position(corrupt)))), want)
	}
}

func TestTornTailBesideOtherCorruptionIsNotHarmless(t *testing.T) {
	f := newFixture(t, 2, 2)
	f.corruptRecord(0, 0)
	f.corruptRecord(2, 1)
	found, err := Inspect(f.disk, logDir, nil)
	must(t, err)
	wantEqual(t, "corrupt segments", len(found.Damaged), 2)
	wantEqual(t, "only torn", found.Torn, false)
}

func TestRecoveryWritesAMissingSnapshotOnlyAboveTheCompactedRange(t *testing.T) {
	for cleaned, want := range map[id.Offset]bool{0: true, 1: false} {
		f := newFixture(t)
		f.lead(idempotentBatch(t, 7, 0, 0, 1))
		f.roll()
		must(t, f.compaction.noteCompacted(cleaned, 1))
		f.remove(checkpointPath, pathOf(1, producersSuffix))
		f.reopen(Config{})
		wantEqual(t, fmt.Sprint("written if cleaned up to ", cleaned), f.has(pathOf(1, producersSuffix)), want)
	}
}

func TestSkipsOfDeletedRecordsAreForgotten(t *testing.T) {
	f := newFixture(t, 3)
	must(t, f.Retention().SetLogStart(2, now))
	skip := skippedBatches{1, 1}
	f.overwrite(f.files.skippedPath(skip), nil)
	f.reopen(Config{})
	wantEqual(t, "the file stays", f.has(f.files.skippedPath(skip)), false)
	wantError(t, f.files.removeSkipped([]skippedBatches{skip}), nil) // a full disk leaves a skip without a file
}

func TestInspectTakesOnlyAnUnsyncedBatchForTorn(t *testing.T) {
	for _, synced := range []bool{false, true} {
		f := newFixture(t, 1, 1)
		if synced {
			must(t, f.Checkpoint())
		}
		f.corruptRecord(1, 0)
		found, err := Inspect(f.disk, logDir, nil)
		must(t, err)
		wantEqual(t, "torn", found.Torn, !synced)
	}
}

func TestRecoveryWritesACheckpointOnlyIfTheOldOneWouldMislead(t *testing.T) {
	loseLast := func(f *fixture) { must(t, truncateFile(f.disk.mem, pathOf(1, logSuffix), f.position(1))) }
	tearLast := func(f *fixture) { f.corruptRecord(1, 1) }
	for name, c := range map[string]struct {
		change    func(*fixture)
		durableTo id.Offset
		want      bool
	}{
		"a kill":                             {func(*fixture) {}, 0, false},
		"a torn write behind synced records": {tearLast, 2, false},
		"a torn write of unknown position":   {tearLast, 0, true},
		"synced records are lost":            {loseLast, 3, true},
		"they were lost before a Close":      {func(f *fixture) { must(t, f.Close()) }, 4, true},
		"the recovery point is too high": {func(f *fixture) {
			must(t, f.Checkpoint())
			loseLast(f)
		}, 0, true},
		"the epoch file is rebuilt": {func(f *fixture) { f.remove(logDir + "/" + epochsFile) }, 0, true},
	} {
		f := newFixture(t, 1, 2)
		c.change(f)
		written := false
		f.disk.once(vfs.OpRename, checkpointFile+".tmp", func() { written = true })
		f.reopen(Config{DurableTo: c.durableTo})
		wantEqual(t, name, written, c.want)
	}
}

func TestLogThatHasLostAllRecordsDoesNotCountAsUnused(t *testing.T) {
	f := newFixture(t)
	f.reopen(Config{DurableTo: 3})
	wantEqual(t, "has a checkpoint", f.has(checkpointPath), true)
}

func TestRecoveryRemovesLeftovers(t *testing.T) {
	f := newFixture(t, 1)
	f.overwrite(pathOf(0, copySuffix), nil)
	f.reopen(Config{})
	wantEqual(t, "the file stays", f.has(pathOf(0, copySuffix)), false)
}

// Later starts trust the file for sealed segments.
func TestRecoveryStoresTheEpochsOfSealedSegments(t *testing.T) {
	f := newFixture(t)
	f.follow(numbered(t, 0, 2))
	f.overwrite(pathOf(1, logSuffix), nil) // a roll that did not end
	f.reopen(Config{})
	stored, err := readEpochs(f.disk, logDir)
	must(t, err)
	wantPrinted(t, "stored epochs", stored, "[{2 0}]")
}

func TestSealedSegmentThatEndsEarlyIsReportedUnlessTheLogIsLoose(t *testing.T) {
	for _, hasIndex := range []bool{true, false} {
		f, loose := newFixture(t, 2, 0), newLooseFixture(t)
		must(t, truncateFile(f.disk.mem, pathOf(0, logSuffix), f.position(1)))
		if !hasIndex {
			f.remove(pathOf(0, indexSuffix))
			loose.remove(pathOf(0, indexSuffix))
		}
		wantEqual(t, "corrupt segments", len(f.reopen(Config{}).Damaged), 1)
		wantEqual(t, "corrupt segments of a loose log", len(loose.reopen(Config{}).Damaged), 0)
	}
}

// Retention would otherwise delete the segment too early or too late.
func TestTimeIndexThatTheBatchesContradictIsRebuilt(t *testing.T) {
	for name, c := range map[string]struct {
		last    timeEntry
		rebuilt bool
	}{
		"correct":            {timeEntry{30, 1}, false},
		"a later time":       {timeEntry{40, 1}, true},
		"an earlier maximum": {timeEntry{10, 0}, true},
		"an earlier batch":   {timeEntry{30, 0}, true},
		"a later batch":      {timeEntry{30, 2}, true},
	} {
		for _, sealed := range []bool{true, false} {
			f := newFixture(t)
			for _, timestamp := range []int64{10, 30, 20} {
				f.lead(batchAt(t, 1, 10, "v", timestamp, nil))
			}
			if sealed {
				f.roll()
			}
			must(t, f.Close())
			f.overwrite(pathOf(0, timeIndexSuffix), encodeTimes([]timeEntry{c.last}))
			wantEqual(t, fmt.Sprint(name, ", sealed ", sealed), f.reopen(Config{}).ScannedBytes > 0, c.rebuilt)
		}
	}
}

func TestCleanCloseDoesNotHideACorruptLastHeader(t *testing.T) {
	f := newFixture(t, 3)
	must(t, f.Close())
	f.corruptOffset(0, f.position(2), 7)
	r := f.reopen(Config{})
	wantEqual(t, "log end", f.LogEnd(), 2)
	wantEqual(t, "the synced batch is saved", r.Rot, true)
	wantEqual(t, "lost below", r.LostBelow, 3)
}

func TestRecoverySyncsTheNewestSegmentUnlessItIsKnownToBeDurable(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  Config
		want bool
	}{
		"the file system was synced": {Config{Synced: true, DurableTo: 2}, false},
		"it was not":                 {Config{DurableTo: 2}, true},
		"a batch was written again":  {Config{Synced: true, DurableTo: 1}, true},
	} {
		f := newFixture(t, 2)
		synced := false
		f.disk.once(vfs.OpSync, logSuffix, func() { synced = true })
		f.reopen(c.cfg)
		wantEqual(t, name, synced, c.want)
	}
}

// A retry of the lost batch would be acknowledged as a duplicate, once the log has regrown.
func TestSnapshotBeyondTheRecoveredEndIsDiscarded(t *testing.T) {
	f := newFixture(t, 1)
	f.lead(idempotentBatch(t, 7, 0, 0, 1))
	must(t, f.Close())
	must(t, truncateFile(f.disk.mem, pathOf(0, logSuffix), f.position(1)))
	f.reopen(Config{})
	wantEqual(t, "producers", f.Producers().Count(), 0)
	wantEqual(t, "the snapshot stays", f.has(pathOf(2, producersSuffix)), false)
}

func TestRecoveryWritesNoSnapshotBehindCorruption(t *testing.T) {
	f := newFixture(t, 2, 1)
	f.corruptRecord(0, 0)
	f.remove(checkpointPath, pathOf(2, producersSuffix))
	f.reopen(Config{})
	wantEqual(t, "written", f.has(pathOf(2, producersSuffix)), false)
}

func TestProducersBehindCorruptionAreRecovered(t *testing.T) {
	f := newFixture(t, 1)
	f.lead(idempotentBatch(t, 7, 0, 0, 1))
	f.roll()
	f.lead(numbered(t, 0, 0))
	f.corruptRecord(0, 0)
	f.remove(checkpointPath, pathOf(2, producersSuffix))
	f.reopen(Config{})
	wantPrinted(t, "producers", producerIDs(f.Log), "[7]")
}

func TestCloseWritesOnlyIfRecoveryHasFoundSomethingToStore(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fixture)
		want   bool
	}{
		"as it was closed":     {func(*fixture) {}, false},
		"the snapshot is lost": {func(f *fixture) { f.remove(pathOf(2, producersSuffix)) }, true},
		"an index is lost":     {func(f *fixture) { f.remove(pathOf(0, indexSuffix)) }, true},
	} {
		f := newFixture(t, 2)
		must(t, f.Close())
		c.change(f)
		f.reopen(Config{})
		written := false
		f.disk.once(vfs.OpCreate, "", func() { written = true })
		must(t, f.Close())
		wantEqual(t, name, written, c.want)
	}
}

func TestLogWithoutEpochsDoesNotCountAsUnused(t *testing.T) {
	f := newFixture(t)
	f.follow(numbered(t, 0, -1))
	wantEqual(t, "clean after a kill", f.reopen(Config{}).Clean, false)
}

func TestRecoveryPointOfAnEmptiedLogIsLowered(t *testing.T) {
	f := newFixture(t, 3)
	must(t, f.Checkpoint())
	f.overwrite(pathOf(0, logSuffix), nil)
	wantEqual(t, "lost below", f.reopen(Config{}).LostBelow, 3)
	stored, _, err := readCheckpoint(f.disk, logDir)
	must(t, err)
	wantEqual(t, "stored recovery point", stored.recovery, 0)
}

// The file may be one of Kafka's, which would have to be copied.
func TestRebuildingIndexesDoesNotTruncateAnIntactSegment(t *testing.T) {
	f := newFixture(t, 2, 1)
	f.remove(pathOf(0, indexSuffix))
	f.disk.fail(vfs.OpTruncate, pathOf(0, logSuffix), syscall.EIO)
	wantEqual(t, "rebuilt indexes", f.reopen(Config{}).RebuiltIndexes, 1)
}

func TestLargestTimestampIsVerifiedWhereverItsBatchIs(t *testing.T) {
	for name, c := range map[string]struct {
		timestamps []int64
		last       timeEntry
		rebuilt    bool
	}{
		"the first batch refutes it": {[]int64{30, 10, 10, 20}, timeEntry{20, 3}, true},
		"a middle batch confirms it": {[]int64{10, 30, 20, 20}, timeEntry{30, 1}, false},
		"a middle batch refutes it":  {[]int64{10, 30, 20, 20}, timeEntry{25, 1}, true},
	} {
		f := newFixture(t)
		f.reopen(Config{IndexIntervalBytes: 1})
		for _, timestamp := range c.timestamps {
			f.lead(batchAt(t, 1, 10, "v", timestamp, nil))
		}
		f.roll()
		f.overwrite(pathOf(0, timeIndexSuffix), encodeTimes([]timeEntry{c.last}))
		wantEqual(t, name, f.reopen(Config{}).RebuiltIndexes == 1, c.rebuilt)
	}
}

func TestLargeSyncedBatchIsRecoveredFromItsHeader(t *testing.T) {
	f := newFixture(t)
	f.lead(batch(t, 1, 2*headerWindow, "v", nil))
	r := f.reopen(Config{DurableTo: 1})
	wantPrinted(t, "corruption", r.Damaged, "[]")
	wantEqual(t, "scanned bytes", r.ScannedBytes, 0)
}

// In a loose log, the log end cannot reveal either change.
func TestCleanCheckpointVouchesOnlyForTheSegmentAsItWasClosed(t *testing.T) {
	const magicByte = 16
	for name, c := range map[string]struct {
		change func(*fixture)
		want   id.Offset
	}{
		"a newer segment of the same size": {func(f *fixture) {
			f.overwrite(pathOf(farOffset+1, logSuffix), assigned(f.content(pathOf(0, logSuffix)), farOffset+1, 0))
			f.overwrite(pathOf(farOffset+1, indexSuffix), nil)
			f.overwrite(pathOf(farOffset+1, timeIndexSuffix), nil)
		}, farOffset + 2},
		"a corrupt header": {func(f *fixture) { flip(t, f.disk, pathOf(farOffset, logSuffix), magicByte) }, farOffset},
	} {
		f := newLooseFixture(t)
		c.change(f)
		f.reopen(Config{})
		wantEqual(t, name, f.LogEnd(), c.want)
	}
}

func TestBatchOfACompactedLogMustEndAtTheSyncedOffset(t *testing.T) {
	for name, c := range map[string]struct{ durableTo, want id.Offset }{
		"the last batch was synced elsewhere": {3, 2},
		"it follows an unsynced hole":         {2, 10},
		"it was synced there":                 {10, 10},
		"nothing was synced":                  {0, 10},
	} {
		f := newFixture(t)
		f.follow(numbered(t, 0, 0), numbered(t, 1, 0), numbered(t, 9, 0))
		r := f.reopen(Config{DurableTo: c.durableTo})
		wantEqual(t, name+": log end", f.LogEnd(), c.want)
		wantEqual(t, name+": saved", r.Rot, c.want < c.durableTo)
	}
}

func TestProducersOfDeletedRecordsAreKeptUnlessAMarkerMayBeCompacted(t *testing.T) {
	for name, c := range map[string]struct {
		first       []byte
		deletesFrom id.Offset
		want        string
	}{
		"no transaction":          {idempotentBatch(t, 7, 0, 0, 1), 2, "[7]"},
		"no marker is missing":    {txnBatch(t, 7, 0, 0, 1), 1, "[7]"},
		"a marker may be missing": {txnBatch(t, 7, 0, 0, 1), 2, "[]"},
	} {
		for how, rebuild := range map[string]func(*fixture){
			"recovered": func(f *fixture) { f.reopen(Config{}) },
			"truncated": func(f *fixture) { f.truncateTo(2) },
		} {
			f := newFixture(t)
			f.lead(c.first)
			must(t, f.Retention().SetLogStart(1, now))
			f.follow(numbered(t, 1, 0), numbered(t, 2, 0))
			must(t, f.FilledFrom(c.deletesFrom, 0))
			rebuild(f)
			wantPrinted(t, name+", "+how, producerIDs(f.Log), c.want)
		}
	}
}

func TestRecoveryWritesAMissingSnapshotIfCompactionHasRemovedNoMarker(t *testing.T) {
	f := newFixture(t, 1, 0)
	must(t, f.compaction.noteCompacted(1, 0))
	f.remove(checkpointPath, pathOf(1, producersSuffix))
	f.reopen(Config{})
	wantEqual(t, "written", f.has(pathOf(1, producersSuffix)), true)
}

func TestRecoveryForgetsTheProducersOfTheBatchesThatItTruncates(t *testing.T) {
	for kept := range id.Offset(2) {
		f := newFixture(t, int(kept))
		f.follow(assigned(idempotentBatch(t, 7, 0, 0, 1), 9, 0))
		f.reopen(Config{DurableTo: kept + 1})
		wantEqual(t, "log end", f.LogEnd(), kept)
		wantPrinted(t, "producers", producerIDs(f.Log), "[]")
	}
}

// A file that ends below the synced offset is scanned twice.
func TestRecoveryAppliesEachBatchOnce(t *testing.T) {
	for _, durableTo := range []id.Offset{0, 5} {
		f := newFixture(t, 1)
		f.abortedTransaction(7)
		f.lead(numbered(t, 0, 0))
		f.reopen(Config{DurableTo: durableTo})
		found, err := f.Aborted(0, All)
		must(t, err)
		wantPrinted(t, "aborted", found, "[{7 1}]")
	}
}

func TestRecoveryAppliesOnlyBatchesBehindTheSnapshot(t *testing.T) {
	f := newFixture(t)
	f.lead(idempotentBatch(t, 7, 0, 0, 1))
	f.Producers().Expire(now + 1)
	must(t, f.Close())
	f.reopen(Config{})
	f.lead(idempotentBatch(t, 8, 0, 0, 1))
	f.reopen(Config{})
	wantPrinted(t, "producers", producerIDs(f.Log), "[8]")
}

func TestDirectoryOfAnotherTopicIsExaminedForOldFormatsFirst(t *testing.T) {
	for name, c := range map[string]struct {
		topic id.TopicID
		bases []id.Offset
		own   bool
	}{
		"this topic":       {id.TopicID{1}, []id.Offset{0}, true},
		"another topic":    {id.TopicID{2}, []id.Offset{0}, false},
		"several segments": {id.TopicID{1}, []id.Offset{0, 5}, false},
	} {
		f := newFixture(t)
		must(t, WriteMetadata(f.disk, logDir, c.topic))
		for _, base := range c.bases {
			f.overwrite(pathOf(base, logSuffix), nil)
		}
		o := newOpener(unopened(f.disk, logDir, Config{TopicID: id.TopicID{1}}.withDefaults()), 0)
		wantEqual(t, name, o.isOwnFirstSegment(), c.own)
	}
}

func TestLostOldestSegmentRaisesOnlyAnUnknownLogStart(t *testing.T) {
	for name, c := range map[string]struct {
		lost      []string
		durableTo id.Offset
		want      id.Offset
	}{
		"a checkpoint":    {nil, 0, 0},
		"a synced offset": {[]string{checkpointPath}, 2, 0},
		"neither":         {[]string{checkpointPath}, 0, 1},
	} {
		f := newFixture(t, 1, 1)
		f.remove(append(c.lost, pathOf(0, logSuffix))...)
		r := f.reopen(Config{DurableTo: c.durableTo})
		wantEqual(t, name+": log start", f.LogStart(), c.want)
		wantEqual(t, name+": reported", len(r.Damaged) > 0, c.want == 0)
	}
}
