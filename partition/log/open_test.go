package log

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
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
	o := opener{l: unopened(f.disk, logDir), placeholder: noPlaceholder}
	o.l.writer.cfg = Config{}.withDefaults()
	must(t, o.open())
	wantEqual(t, "snapshots", len(o.rollSnapshots), maxUnfinishedRolls)
}

func TestRecoveryDistrustsATransactionWhoseMarkerMayBeCompacted(t *testing.T) {
	f := newFixture(t)
	f.lead(txnBatch(t, 7, 0, 0, 1))
	f.roll()
	must(t, f.SetLogStart(1, now))
	f.follow(numbered(t, 2, 0)) // the marker was at offset 1
	must(t, f.FilledFrom(2, 0))
	f.reopen(Config{})
	wantPrinted(t, "open transactions", f.OpenTransactions(), "[]")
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
	must(t, f.SeedProducers(0, seedOf(7), now))
	f.reopen(Config{})
	must(t, f.Close())
	wantEqual(t, "Close wrote a checkpoint", f.has(checkpointPath), true)
}

func TestRecoveryStoresALogStartThatItHasDerived(t *testing.T) {
	f := newFixture(t, 1, 1)
	must(t, f.SetLogStart(1, now))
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
	f.disk.once(vfs.OpRemove, deletedSuffix, func() { must(t, f.RemoveDeleted(All)) })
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
	must(t, f.SetLogStart(2, now))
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
	wantEqual(t, "producers", f.ProducerCount(), 0)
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
