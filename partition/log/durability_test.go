package log

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// durableChange is an operation that promises a durable result.
type durableChange struct {
	// prepare returns the disk and the operation.
	prepare func(t *testing.T) (*testDisk, func() error)
	// order has steps of the operation, as stepOf names them, that crash safety needs in this order.
	order string
}

// onFixture prepares a change of a log with the given segments, whose last record is not synced.
func onFixture(change func(*fixture) error, segments ...int) func(*testing.T) (*testDisk, func() error) {
	return func(t *testing.T) (*testDisk, func() error) {
		f := newFixture(t, segments...)
		f.follow(numbered(t, f.LogEnd(), 1))
		return f.disk, func() error { return change(f) }
	}
}

// onRecovery prepares an Open of a log that has the given segments and then the damage.
func onRecovery(cfg Config, damage func(*fixture), segments ...int) func(*testing.T) (*testDisk, func() error) {
	return func(t *testing.T) (*testDisk, func() error) {
		f := newFixture(t, segments...)
		damage(f)
		return f.disk, func() error {
			_, _, err := Open(f.disk, logDir, cfg, now)
			return err
		}
	}
}

// onMapped prepares a change of the log of newMappedLog, with a disk of its own.
func onMapped(change func(*Log) error) func(*testing.T) (*testDisk, func() error) {
	return func(t *testing.T) (*testDisk, func() error) {
		disk := intercept(newMappedLog(t, 0, record.None).fs)
		l, _, err := Open(disk, mappedDir, Config{}, 0)
		must(t, err)
		return disk, func() error { return change(l) }
	}
}

// onMappedRecovery prepares an Open of the last segments of newMappedLog, after the loss of a file.
func onMappedRecovery(lost string) func(*testing.T) (*testDisk, func() error) {
	return func(t *testing.T) (*testDisk, func() error) {
		m := newMappedLog(t, 0, record.None)
		l := m.open(m.fs, mappedDir)
		must(t, l.FilledFrom(0, 30)) // Open does not read the Tail of a compacted log
		must(t, errors.Join(l.Retention().SetLogStart(20, 0), m.fs.Remove(lost)))
		disk := intercept(m.fs)
		return disk, func() error {
			_, _, err := Open(disk, mappedDir, Config{}, 0)
			return err
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

var durableChanges = map[string]durableChange{
	"roll": {
		onFixture(func(f *fixture) error { return f.Roll(now) }, 1),
		"sync 0.log, rename 0.index.tmp, rename 2.producers.tmp, syncdir t-0, create 2.log, " +
			"syncdir t-0, rename barnabas.checkpoint.tmp",
	},
	"background roll": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t)
			f.reopen(Config{SegmentBytes: 14, BackgroundRolls: true})
			f.rolls.manual = true
			f.lead(txnBatch(t, 7, 0, 0, 1))
			return f.disk, func() error {
				_, err := f.AppendAsLeader(numbered(t, 0, 0), 0, now)
				return errors.Join(err, f.rolls.finish(), errorOf(f.Sync()))
			}
		},
		"sync 0.log, create 1.log, sync 0.txnindex, sync 0.index, rename 1.producers.1.tmp, syncdir t-0, " +
			"rename barnabas.checkpoint.1.tmp",
	},
	"checkpoint": {
		onFixture(func(f *fixture) error { return f.Checkpoint() }, 1),
		"sync 0.log, rename leader-epoch-checkpoint.tmp, syncdir t-0, rename barnabas.checkpoint.tmp",
	},
	"close": {
		onFixture(func(f *fixture) error { return f.Close() }, 1),
		"sync 0.log, rename 0.timeindex.tmp, syncdir t-0, rename barnabas.checkpoint.tmp",
	},
	"shutdown": {
		onFixture(func(f *fixture) error {
			closing := CloseAll(f.disk, "data")
			return errors.Join(closing.Close(f.Log), closing.End())
		}, 1),
		"sync 0.log, rename barnabas.closed.tmp",
	},
	"truncation": {
		onFixture(func(f *fixture) error { return errorOf(f.TruncateTo(1)) }, 2, 1, 1),
		"rename barnabas.checkpoint.tmp, syncdir t-0, remove 3.log, syncdir t-0, remove 2.log, syncdir t-0, " +
			"truncate 0.log, sync 0.log, rename leader-epoch-checkpoint.tmp",
	},
	"truncation aside": {
		onFixture(func(f *fixture) error { return errorOf(f.TruncateAside(1, "id", nil)) }, 2, 1),
		"sync 2.log, rename 1.log.tmp, syncdir t-0.id-stray, rename 2.log, syncdir t-0.id-stray, syncdir t-0, " +
			"truncate 0.log",
	},
	"reset": {
		onFixture(func(f *fixture) error { return f.TruncateFullyAndStartAt(9, now) }, 1, 1),
		"rename barnabas.checkpoint.tmp, syncdir t-0, remove 1.log, syncdir t-0, remove 0.log, syncdir t-0, " +
			"create 9.log",
	},
	"deletion of records": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t, 1, 0)
			f.follow(numbered(t, 1, 0), numbered(t, 2, 0))
			return f.disk, func() error { return f.Retention().SetLogStart(2, now) }
		},
		"sync 1.log, rename barnabas.checkpoint.tmp, syncdir t-0, remove 0.log",
	},
	"compaction": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t, 1)
			f.roll()
			f.abortedTransaction(7)
			f.roll()
			return f.disk, func() error { return f.compactAll(nil) }
		},
		"rename compacted.tmp, syncdir t-0, rename 0.log.tmp, syncdir t-0, remove 0.log, remove 1.log, syncdir t-0, " +
			"rename 0-3.swap",
	},
	"patch": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t, 2, 0)
			f.corruptRecord(0, 1)
			return f.disk, func() error { return errorOf(f.Repairer().Patch(1, numbered(t, 1, 0))) }
		},
		"sync 0.log",
	},
	"rewrite": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t, 3, 0)
			f.corruptRecord(0, 1)
			plan, err := f.Repairer().PlanRewrite(1, func(id.Offset, id.Offset) [][]byte { return nil })
			must(t, err)
			return f.disk, func() error { return errorOf(plan.Apply("id", func(int64) error { return nil })) }
		},
		"sync 1.log.damaged, syncdir t-0.id-stray, rename 0.log.repair.tmp",
	},
	"move": {
		onFixture(func(f *fixture) error {
			m, err := BeginMove(f.disk, logDir, "data/other", "id")
			if err != nil {
				return err
			}
			return errors.Join(f.Close(), m.End(func(int) error { return nil }))
		}, 1),
		"syncdir t-0.id-future, rename t-0.id-future",
	},
	"setting a log aside": {
		onFixture(func(f *fixture) error { return errors.Join(f.Close(), errorOf(SetAside(f.disk, logDir, "id"))) }),
		"rename t-0, syncdir data",
	},
	"deletion of a log": {
		onFixture(func(f *fixture) error {
			return errors.Join(f.Abandon(), Discard(f.disk, logDir, "id"), errorOf(FinishDeletes(f.disk, "data")))
		}),
		"rename t-0, syncdir data, remove 0.log",
	},
	"import": {
		func(t *testing.T) (*testDisk, func() error) {
			disk := newTestDisk()
			imported := ImportedLog{Segments: []ImportedSegment{importSegment(t, disk, nil, numbered(t, 0, 1))}}
			must(t, WriteMetadata(disk, logDir, id.TopicID{}))
			// An interrupted attempt has left this file.
			must(t, writeUnsynced(disk, logDir+"/"+epochsFile, encodeEpochs(imported.Epochs())))
			return disk, func() error {
				closing := CloseAll(disk, "data")
				return errors.Join(errorOf(closing.CompleteImport(logDir, imported)), closing.End())
			}
		},
		"syncdir t-0, rename barnabas.closed.tmp",
	},
	"truncation of a mapped segment": {
		onMapped(func(l *Log) error { return errorOf(l.TruncateTo(25)) }),
		"rename 20.log.copy.tmp, syncdir t-0, remove 20.posmap, syncdir t-0, truncate 20.log",
	},
	"setting a mapped segment aside": {
		onMapped(func(l *Log) error { return errorOf(l.TruncateAside(15, "id", nil)) }),
		"rename 20.posmap.tmp, syncdir t-0.id-stray, rename 20.log",
	},
	"seeding producers": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t)
			return f.disk, func() error { return f.Producers().Seed(0, seedOf(7), now) }
		},
		"rename 0.producers.tmp, syncdir t-0",
	},
	"truncation during a background roll": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t)
			f.reopen(Config{SegmentBytes: 14, BackgroundRolls: true})
			f.rolls.manual = true
			f.lead(numbered(t, 0, 0), numbered(t, 0, 0))
			return f.disk, func() error { return errorOf(f.TruncateTo(0)) }
		},
		"rename barnabas.checkpoint.1.tmp, rename barnabas.checkpoint.tmp, truncate 0.log",
	},
	"topic ID": {
		func(t *testing.T) (*testDisk, func() error) {
			disk := newFixture(t).disk
			return disk, func() error { return WriteMetadata(disk, logDir, id.TopicID{1}) }
		},
		"rename partition.metadata.tmp, syncdir t-0",
	},
	"index entry behind corruption": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t, 3, 0)
			f.corruptOffset(0, f.position(1), 9)
			return f.disk, func() error { return f.Repairer().IndexBehindCorruption(1) }
		},
		"rename 0.index.tmp, syncdir t-0",
	},
	"repair of a transaction index": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t)
			f.abortedTransaction(7)
			f.roll()
			f.overwrite(pathOf(0, txnIndexSuffix), nil)
			return f.disk, func() error { return errorOf(f.Repairer().RebuildTxnIndexes(func() error { return nil })) }
		},
		"rename 0.txnindex.tmp, syncdir t-0",
	},
	"recovery of an unfinished roll": {
		onRecovery(Config{}, func(f *fixture) { f.remove(checkpointPath, pathOf(1, producersSuffix)) }, 1, 1),
		"rename 1.producers.tmp, syncdir t-0",
	},
	"recovery of a torn write": {
		onRecovery(Config{Synced: true}, func(f *fixture) { f.corruptRecord(0, 1) }, 2),
		"truncate 0.log, sync 0.log",
	},
	"recovery of trailing garbage": {
		onRecovery(Config{}, func(f *fixture) {
			writeAt(f.t, f.disk, pathOf(0, logSuffix), f.position(1), []byte("garbage"))
		}, 1, 1),
		"truncate 0.log, sync 0.log",
	},
	"recovery of a corrupt synced header": {
		onRecovery(Config{DurableTo: 3}, func(f *fixture) { f.corruptOffset(0, f.position(1), 9) }, 3),
		"rename barnabas.checkpoint.tmp, rename 2.log.tmp, syncdir t-0, truncate 0.log, sync 0.log, " +
			"create 1-1.skipped, syncdir t-0",
	},
	"recovery of a start mark": {
		onRecovery(Config{}, func(f *fixture) {
			must(f.t, f.disk.Rename(pathOf(0, logSuffix), pathOf(2, startSuffix)))
		}, 1, 1, 1),
		"syncdir t-0, truncate 2.start.tmp, remove 1.log",
	},
	"recovery of a corrupt map": {
		func(t *testing.T) (*testDisk, func() error) {
			disk := intercept(newMappedLog(t, 0, record.None).fs)
			must(t, vfs.WriteFileAtomic(disk, segmentPath(mappedDir, 0, positionMapSuffix), nil))
			return disk, func() error {
				_, _, err := Open(disk, mappedDir, Config{}, 0)
				return err
			}
		},
		"remove 0.timeindex, syncdir t-0, rename 0.posmap.tmp, syncdir t-0, rename 0.index.tmp",
	},
	"epoch before the log start": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t)
			must(t, f.TruncateFullyAndStartAt(5, now))
			return f.disk, func() error { return f.SetEpochBefore(5, 2) }
		},
		"rename leader-epoch-checkpoint.tmp, syncdir t-0",
	},
	"wide hole": {
		onFixture(func(f *fixture) error {
			return errors.Join(errorOf(f.AppendAsFollower(numbered(f.t, farOffset, 1), now)), errorOf(f.Sync()))
		}),
		"rename compacted.tmp, create 1.log, rename compacted.tmp, create 4294967296.log, syncdir t-0, remove 1.log",
	},
	"wide hole in an empty log": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t)
			return f.disk, func() error {
				return errors.Join(errorOf(f.AppendAsFollower(numbered(t, farOffset, 1), now)), errorOf(f.Sync()))
			}
		},
		"create 4294967296.log, rename barnabas.checkpoint.tmp, syncdir t-0, remove 0.log",
	},
	"first transaction index": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t, 1, 0)
			f.abortedTransaction(7)
			return f.disk, func() error { // the empty index of the first segment need not be durable
				return errors.Join(f.Close(), syncFile(f.disk.mem, pathOf(0, txnIndexSuffix)))
			}
		},
		"create 0.txnindex, rename 1.txnindex.tmp, syncdir t-0, rename 3.producers.tmp",
	},
	"import of a segment": {
		func(t *testing.T) (*testDisk, func() error) {
			disk := newTestDisk()
			first := importSegment(t, disk, nil, assigned(txnBatch(t, 7, 0, 0, 1), 0, 0))
			return disk, func() error {
				im, err := BeginImport(disk, logDir, 1, &first)
				if err != nil {
					return err
				}
				im.Add(abortMarker(t, 7, 1))
				return errors.Join(errorOf(im.Close()), disk.SyncDir(logDir))
			}
		},
		"sync 1.index, sync 1.timeindex, rename 1.txnindex.tmp, rename 2.producers.tmp",
	},
	"rewrite of skipped batches": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t, 2)
			f.abortedTransaction(7)
			f.roll()
			f.corruptRecord(0, 1)
			f.overwrite(f.files.skippedPath(skippedBatches{1, 1}), nil)
			f.reopen(Config{})
			plan, err := f.Repairer().PlanRewrite(1, func(id.Offset, id.Offset) [][]byte { return nil })
			must(t, err)
			return f.disk, func() error { return errorOf(plan.Apply("id", func(int64) error { return nil })) }
		},
		"rename 0-4.swap, remove 4.producers, syncdir t-0, remove 1-1.skipped",
	},
	"recovery of a repaired skip": {
		onRecovery(Config{}, func(f *fixture) { f.overwrite(f.files.skippedPath(skippedBatches{1, 1}), nil) }, 2, 1),
		"remove 2.producers, syncdir t-0, remove 1-1.skipped",
	},
	"recovery of a swap": {
		onRecovery(Config{}, func(f *fixture) {
			f.overwrite(swapPath(logDir, 0, 2), slices.Concat(numbered(f.t, 0, 0), numbered(f.t, 1, 0)))
		}, 1, 1, 1),
		"syncdir t-0, remove 0.log, remove 1.log, syncdir t-0, rename 0-2.swap",
	},
	"recovery of a reset": {
		onRecovery(Config{}, func(f *fixture) {
			f.overwrite(checkpointPath, checkpoint{start: 9}.encode())
			f.overwrite(pathOf(0, copySuffix), nil)
		}, 1, 1),
		"remove 0.log, remove 1.log, syncdir t-0, remove 1.producers, syncdir t-0, create 9.log",
	},
	"recovery of a lost segment": {
		onRecovery(Config{}, func(f *fixture) { f.remove(pathOf(0, logSuffix)) }, 1, 1),
		"create 0.log, rename 0.index.tmp, syncdir t-0",
	},
	"recovery of lost derived files": {
		onRecovery(Config{}, func(f *fixture) {
			f.abortedTransaction(7)
			f.roll()
			f.remove(epochsPath, pathOf(0, txnIndexSuffix))
		}),
		"rename 0.txnindex.tmp, rename leader-epoch-checkpoint.tmp, syncdir t-0, rename barnabas.checkpoint.tmp",
	},
	"recovery of a corrupt offset in a compacted log": {
		onRecovery(Config{DurableTo: 2}, func(f *fixture) {
			f.follow(numbered(f.t, 9, 0))
			must(f.t, f.compaction.noteCompacted(10, 0))
		}, 1),
		"truncate 0.log, sync 0.log, rename compacted.tmp",
	},
	"truncation of aborted transactions": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t)
			f.abortedTransaction(7)
			f.abortedTransaction(8)
			f.roll()
			return f.disk, func() error { return errorOf(f.TruncateTo(2)) }
		},
		"truncate 0.log, sync 0.log, remove 4.producers, syncdir t-0",
	},
	"second roll": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t, 1)
			must(t, f.Close())
			f.reopen(Config{})
			f.lead(numbered(t, 0, 0))
			return f.disk, func() error { return f.Roll(now) }
		},
		"rename 2.producers.tmp, rename barnabas.checkpoint.tmp, syncdir t-0, remove 1.producers",
	},
	"import of a compacted log": {
		func(t *testing.T) (*testDisk, func() error) {
			disk := newTestDisk()
			plain := importSegment(t, disk, nil, numbered(t, 0, 0))
			last := importSegment(t, disk, &plain, assigned(txnBatch(t, 7, 0, 0, 1), 2, 0), abortMarker(t, 7, 3))
			imported := ImportedLog{Segments: []ImportedSegment{plain, last}}
			return disk, func() error {
				closing := CloseAll(disk, "data")
				return errors.Join(errorOf(closing.CompleteImport(logDir, imported)), closing.End())
			}
		},
		"rename 0.txnindex.tmp, rename compacted.tmp, rename partition.metadata.tmp, rename barnabas.closed.tmp",
	},
	"start after a clean close": {
		onRecovery(Config{}, func(f *fixture) {
			must(f.t, errors.Join(f.FilledFrom(0, 1), f.Close())) // Open does not read the Tail of a compacted log
		}, 1),
		"readat 0.log",
	},
	"recovery of a lost map": {
		onMappedRecovery(segmentPath(mappedDir, 20, positionMapSuffix)),
		"rename 20.posmap.tmp, syncdir t-0, rename 20.index.tmp",
	},
	"recovery of a mapped newest segment": {
		onMappedRecovery(segmentPath(mappedDir, 30, logSuffix)),
		"rename 20.log.copy.tmp, syncdir t-0, remove 20.posmap, syncdir t-0",
	},
	"checkpoint after a start mark": {
		func(t *testing.T) (*testDisk, func() error) {
			f := newFixture(t, 1, 2)
			f.disk.fail(vfs.OpCreate, "", syscall.ENOSPC)
			must(t, f.Retention().SetLogStart(2, now))
			f.disk.before = nil
			return f.disk, f.Checkpoint
		},
		"rename barnabas.checkpoint.tmp, syncdir t-0, remove 2.start.tmp, syncdir t-0",
	},
}

var paddedOffset = regexp.MustCompile(`\b0+(\d)`)

// stepOf names an operation by its kind and its file, without the directory and leading zeros.
func stepOf(op vfs.Op) string {
	return op.Kind.String() + " " + paddedOffset.ReplaceAllString(filepath.Base(op.Name), "$1")
}

func TestChangesTakeTheirStepsInACrashSafeOrder(t *testing.T) {
	for name, c := range durableChanges {
		t.Run(name, func(t *testing.T) {
			disk, change := c.prepare(t)
			awaited := strings.Split(c.order, ", ")
			unsynced := map[string]bool{}
			var mu sync.Mutex // a new segment and its name are synced concurrently
			disk.before = func(op vfs.Op) error {
				mu.Lock()
				defer mu.Unlock()
				if len(awaited) > 0 && awaited[0] == stepOf(op) {
					awaited = awaited[1:]
				}
				switch op.Kind {
				case vfs.OpWriteAt, vfs.OpSync:
					unsynced[op.Name] = op.Kind == vfs.OpWriteAt
				case vfs.OpRename:
					wantEqual(t, op.Name+" is renamed before its sync", unsynced[op.Name], false)
				}
				return nil
			}
			must(t, change())
			wantPrinted(t, "missing steps", awaited, "[]")
		})
	}
}

// filesOf returns the content of each file below a directory.
func filesOf(t *testing.T, disk vfs.FS, dir string) map[string]string {
	files := map[string]string{}
	names, err := disk.ReadDir(dir)
	must(t, err)
	for _, name := range names {
		path := filepath.Join(dir, name)
		info, err := disk.Stat(path)
		must(t, err)
		if info.IsDir {
			maps.Copy(files, filesOf(t, disk, path))
			continue
		}
		data, err := vfs.ReadFile(disk, path)
		must(t, err)
		files[path] = string(data)
	}
	return files
}

// A removed file may return, because recovery removes it again.
func TestChangesSurviveAPowerLossAfterTheyReturn(t *testing.T) {
	for name, c := range durableChanges {
		disk, change := c.prepare(t)
		must(t, change())
		durable := filesOf(t, disk.afterPowerLoss(), "/")
		for path, content := range filesOf(t, disk.mem, "/") {
			kept, exists := durable[path]
			isEmptiedMark := strings.HasSuffix(path, startSuffix) // only its name counts
			if !exists || (kept != content && !isEmptiedMark) {
				t.Errorf("%s: %s is not durable", name, path)
			}
		}
	}
}

func TestChangesReportEachFailedWrite(t *testing.T) {
	kinds := []vfs.OpKind{vfs.OpCreate, vfs.OpWriteAt, vfs.OpTruncate, vfs.OpSync, vfs.OpSyncDir, vfs.OpRename}
	for name, c := range durableChanges {
		for moment := int64(1); ; moment++ {
			disk, change := c.prepare(t)
			var writes atomic.Int64
			var failed string
			disk.before = func(op vfs.Op) error {
				if !slices.Contains(kinds, op.Kind) {
					return nil
				}
				n := writes.Add(1)
				if n != moment {
					return nil
				}
				failed = stepOf(op)
				return syscall.EIO
			}
			err := change()
			if failed == "" {
				break
			}
			if !errors.Is(err, syscall.EIO) {
				t.Errorf("%s: write %d, %s, failed, but the result is %v", name, moment, failed, err)
			}
		}
	}
}

// An error that passed for a missing or corrupt file would make recovery discard or rebuild valid state.
func TestRecoveryReportsEachFailedRead(t *testing.T) {
	f := newFixture(t, 2)
	f.abortedTransaction(7)
	f.roll()
	must(t, f.FilledFrom(1, 1))
	f.abortedTransaction(8)
	f.sync()
	kinds := []vfs.OpKind{vfs.OpOpen, vfs.OpOpenRW, vfs.OpReadAt, vfs.OpReadDir, vfs.OpSize}
	for moment := 1; ; moment++ {
		disk := intercept(f.disk.afterPowerLoss())
		reads, failed := 0, ""
		disk.before = func(op vfs.Op) error {
			if !slices.Contains(kinds, op.Kind) {
				return nil
			}
			reads++
			if reads != moment {
				return nil
			}
			failed = stepOf(op)
			return errInjected
		}
		_, _, err := Open(disk, logDir, Config{DurableTo: 5}, now)
		if failed == "" {
			break
		}
		if !errors.Is(err, errInjected) {
			t.Errorf("read %d, %s, failed, but the result is %v", moment, failed, err)
		}
	}
}

func TestStartFromADescriptionSyncsLaterAppends(t *testing.T) {
	f := newFixture(t, 1)
	must(t, saveDescription(f.Log))
	f.follow(numbered(t, 1, 0))
	wantEqual(t, "resumes", f.resumes(Config{DurableTo: 1}), true)
	l, _ := open(t, f.disk.afterPowerLoss(), Config{})
	wantEqual(t, "log end after a power loss", l.LogEnd(), 2)
}

// Appends continue in the old segment, which Open would end at the base of the new one.
func TestFailedRollDurablyRemovesItsSegment(t *testing.T) {
	f := newFixture(t, 1)
	f.disk.once(vfs.OpCreate, logSuffix, func() {
		f.disk.before = func(op vfs.Op) error {
			f.disk.before = nil
			must(t, f.disk.SyncDir(logDir)) // the name reaches the disk although the call fails
			return syscall.EIO
		}
	})
	wantError(t, f.Roll(now), syscall.EIO)
	_, err := f.disk.afterPowerLoss().Stat(pathOf(1, logSuffix))
	wantError(t, err, vfs.ErrNotExist)
}

func TestSkipIsDurableOnceRecorded(t *testing.T) {
	f := newFixture(t, 2)
	must(t, f.files.recordSkips(&version{}, nil)(&CorruptError{Offset: 1}))
	_, err := f.disk.afterPowerLoss().Stat(f.files.skippedPath(skippedBatches{1, 1}))
	wantError(t, err, nil)
}

func TestVolumeSyncBeforeARollDoesNotCoverTheNewName(t *testing.T) {
	f := newFixture(t, 1)
	f.reopen(Config{SegmentBytes: 14, BackgroundRolls: true})
	f.rolls.manual = true
	f.lead(numbered(t, 0, 0))
	must(t, f.rolls.finish())
	mark := f.Mark()
	f.lead(numbered(t, 0, 0))
	f.SyncedTo(mark)
	f.sync()
	l, _ := open(t, f.disk.afterPowerLoss(), Config{})
	wantEqual(t, "log end after a power loss", l.LogEnd(), 3)
}

// dispensableReads matches the steps, as stepOf names them, that a change can do without. Any change can do
// without an index, which it replaces by a scan.
var dispensableReads = map[string]string{
	"background roll":                     "readdir", // the next roll removes old snapshots
	"truncation during a background roll": "readdir",
	"reset":                               "stat leader-epoch-checkpoint", // it is then replaced
	"recovery of a reset":                 "stat leader-epoch-checkpoint",
	"import":                              "checkpoint|metadata",        // so are these
	"recovery of lost derived files":      "readat 0.log",               // the log's Tail is then unknown
	"deletion of a log":                   "readdir t-0.id-delete|stat", // they only measure its size
	"recovery of an unfinished roll":      "open 1.producers|open partition.metadata",
	"recovery of a torn write":            "open partition.metadata", // all headers are then checked first
	"recovery of a corrupt map":           "leader-epoch-checkpoint",
	"recovery of a lost map":              "leader-epoch-checkpoint",
	"import of a compacted log":           "checkpoint|metadata",
	// These search behind corruption in more than one way.
	"index entry behind corruption":       "readat 0.log",
	"recovery of a corrupt synced header": "readat 0.log",
	"rewrite":                             "readat 0.log",
	"rewrite of skipped batches":          "readat 0.log",
}

// A change that went on without a file, or with one that it was to remove, could lose records or restore them.
func TestChangesReportEachFailedReadOrRemoval(t *testing.T) {
	const indexReads = `^(open|size|readat) \d+\.(time)?index$`
	kinds := []vfs.OpKind{vfs.OpOpen, vfs.OpOpenRW, vfs.OpReadAt, vfs.OpReadDir, vfs.OpSize, vfs.OpStat, vfs.OpRemove}
	for name, c := range durableChanges {
		dispensable := regexp.MustCompile(indexReads + "|" + cmp.Or(dispensableReads[name], "^$"))
		for moment := 1; ; moment++ {
			disk, change := c.prepare(t)
			failed := disk.failAt(moment, kinds)
			err := change()
			if *failed == "" {
				break
			}
			isReported := strings.Contains(fmt.Sprint(err), errInjected.Error())
			isHarmless := err == nil && dispensable.MatchString(*failed)
			if !isReported && !isHarmless {
				t.Errorf("%s: operation %d, %s, failed, but the result is %v", name, moment, *failed, err)
			}
		}
	}
}

func TestFailedLogReportsItsFirstError(t *testing.T) {
	f := newFixture(t)
	f.failSync()
	wantError(t, f.durability.fail("truncate", syscall.ENOSPC), syscall.EIO)
	wantError(t, errorOf(f.Sync()), syscall.EIO)
}

func TestClosedLogRefusesEveryChange(t *testing.T) {
	f := newFixture(t, 2, 1)
	must(t, f.Close())
	f.disk.before = func(op vfs.Op) error { return fmt.Errorf("%s after Close", stepOf(op)) }
	for name, err := range map[string]error{
		"AppendAsLeader":          errorOf(f.AppendAsLeader(numbered(t, 0, 0), 0, now)),
		"AppendAsFollower":        errorOf(f.AppendAsFollower(numbered(t, 3, 0), now)),
		"BeginEpoch":              f.BeginEpoch(1),
		"SetEpochBefore":          f.SetEpochBefore(1, 1),
		"Seed":                    f.Producers().Seed(0, seedOf(7), now),
		"Roll":                    f.Roll(now),
		"RollOlder":               f.RollOlder(now+1, now),
		"Sync":                    errorOf(f.Sync()),
		"Checkpoint":              f.Checkpoint(),
		"SetLogStart":             f.Retention().SetLogStart(1, now),
		"TruncateTo":              errorOf(f.TruncateTo(1)),
		"TruncateAside":           errorOf(f.TruncateAside(1, "id", nil)),
		"TruncateFullyAndStartAt": f.TruncateFullyAndStartAt(9, now),
		"FilledFrom":              f.FilledFrom(1, 1),
		"Patch":                   errorOf(f.Repairer().Patch(1, numbered(t, 1, 0))),
	} {
		wantEqual(t, name+" is refused", errors.Is(err, ErrClosed), true)
	}
	wantError(t, f.Close(), nil)
}

func TestCloseReportsAnErrorOfEachSegment(t *testing.T) {
	for base := range id.Offset(2) {
		f := newFixture(t, 1, 1)
		f.disk.fail(vfs.OpClose, pathOf(base, logSuffix), syscall.EIO)
		wantError(t, f.Close(), syscall.EIO)
	}
}
