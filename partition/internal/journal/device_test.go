package journal

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// onSpinningDisk appends as a producer or follower for a virtual minute, while the kernel writes back every
// 30 s. The disk's bandwidth and the journal have a 32nd of their usual sizes, to save memory.
func onSpinningDisk(t *testing.T, partitions, bytesPerSecond int, producer bool, check func(longestCommit time.Duration, perSecond []int)) {
	const linger, scale = 200 * time.Millisecond, 32
	synctest.Test(t, func(t *testing.T) {
		device := disktime.Devices["spinning"]
		device.BytesPerSecond /= scale
		d, timing := &disk{t: t, mem: vfs.NewMem(nil)}, disktime.NewFiles(device)
		timed := vfs.WithFaults(d.mem, func(op vfs.Op) error { timing.Await(op); return nil })
		volume, err := vfs.OpenVolume(timed, root)
		d.Journal = New(timed, root, slog.New(slog.DiscardHandler), func() bool { return volume.Sync() == nil })
		sizes := Sizes{Due: 32 << 20 / scale, Limit: 256 << 20 / scale, Ample: true}
		must(t, errors.Join(err, vfs.EnsureDir(d, root), d.Replay(), d.Start(sizes.Due)))
		d.tuner.resize(sizes)
		var files []vfs.File
		for p := range partitions {
			files = append(files, d.create(p))
		}
		ctx, stop := context.WithCancel(t.Context())
		var background sync.WaitGroup
		background.Go(func() { d.Maintain(ctx, func() Sizes { return sizes }) })
		background.Go(func() {
			for clock.Sleep(ctx, 30*time.Second) {
				_ = volume.Sync()
			}
		})
		batch := make([]byte, bytesPerSecond/scale/partitions/int(time.Second/linger))
		began, perSecond, longest, bypassed := time.Now(), make([]int, 3), time.Duration(0), 0
		for round := 0; time.Since(began) < time.Minute; round++ {
			perSecond[time.Since(began)/(20*time.Second)] += len(batch) * partitions * scale / 20
			due := time.Now()
			for _, f := range files {
				if producer {
					d.Pace(len(batch))
				}
				if _, err := f.WriteAt(batch, int64(round*len(batch))); err != nil || !Covers(f) {
					bypassed++
				}
			}
			d.Commit()
			longest = max(longest, time.Since(due))
			time.Sleep(time.Duration(round+1)*linger - time.Since(began))
		}
		stop()
		background.Wait()
		must(t, d.Stop())
		if bypassed > 0 {
			t.Errorf("%d appends bypassed the journal", bypassed)
		}
		check(longest, perSecond)
	})
}

func TestCommitsDoNotWaitForWritebackOnASpinningDisk(t *testing.T) {
	onSpinningDisk(t, 200, 10e6, true, func(longest time.Duration, _ []int) {
		if longest > 300*time.Millisecond {
			t.Errorf("a commit took %v", longest)
		}
	})
}

func TestThroughputStaysLevelBeyondTheLimitOfTheDisk(t *testing.T) {
	onSpinningDisk(t, 200, 150e6, true, func(_ time.Duration, perSecond []int) {
		if min(perSecond[0], perSecond[1], perSecond[2]) < 35e6 {
			t.Errorf("the rates were %v, want at least 35 MB/s throughout", perSecond)
		}
	})
}

func TestReadsYieldOnlyToARotationThatIsBehind(t *testing.T) {
	const read = 10 * time.Millisecond
	for _, c := range []struct {
		latency time.Duration
		lag     lag
		want    time.Duration
	}{{4 * time.Millisecond, 0, read}, {4 * time.Millisecond, 1, 4 * read}, {fastLatency, 1, read}} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk(t)
			f := d.create(0)
			d.commit(f, "a")
			d.tuner.device.latency, d.tuner.lag = c.latency, c.lag
			d.setHook(func(vfs.Op) error { time.Sleep(read); return nil })
			began := time.Now()
			if _, err := f.ReadAt(make([]byte, 1), 0); err != nil || time.Since(began) != c.want {
				t.Errorf("%+v: the read took %v, %v", c, time.Since(began), err)
			}
		})
	}
}

// Followers are not paced like producers, and still must not overrun a rotation of many segments.
func TestFollowersDoNotOverrunTheJournal(t *testing.T) {
	onSpinningDisk(t, 1500, 150e6, false, func(_ time.Duration, perSecond []int) {
		if min(perSecond[0], perSecond[1], perSecond[2]) < 10e6 {
			t.Errorf("the rates were %v, want at least 10 MB/s throughout", perSecond)
		}
	})
}

func TestBulkAppendsBypassTheJournalOfASlowDisk(t *testing.T) {
	for _, c := range []struct {
		latency   time.Duration
		bytes     int
		journaled bool
	}{{2 * time.Millisecond, 100_000, true}, {2 * time.Millisecond, 250_000, false}, {8 * time.Millisecond, 500_000, true}, {8 * time.Millisecond, 1_000_000, false}} {
		d := newDisk(t)
		f := d.create(0)
		d.tuner.device.latency = c.latency
		_, err := f.WriteAt(make([]byte, c.bytes), 0)
		if err != nil || Covers(f) != c.journaled {
			t.Errorf("%+v: journaled = %t, %v", c, Covers(f), err)
		}
	}
}

func TestBusyVolumeIsNotTakenForASpinningDisk(t *testing.T) {
	for name, seeks := range map[string]bool{"cloud-3000": false, "spinning": true} {
		synctest.Test(t, func(t *testing.T) {
			d, timing := &disk{t: t, mem: vfs.NewMem(nil)}, disktime.NewFiles(disktime.Devices[name])
			timed := vfs.WithFaults(d.mem, func(op vfs.Op) error { timing.Await(op); return nil })
			d.Journal = New(timed, root, slog.New(slog.DiscardHandler), func() bool { return false })
			must(t, errors.Join(vfs.EnsureDir(d, root), d.Replay()))
			ctx, stop := context.WithCancel(t.Context())
			var producers sync.WaitGroup
			for p := range 4 {
				f, batch := d.create(p), make([]byte, 500_000)
				producers.Go(func() {
					for ctx.Err() == nil {
						_, err := f.WriteAt(batch, 0)
						if err = errors.Join(err, f.Sync()); err != nil {
							t.Error(err)
							return
						}
					}
				})
			}
			err := d.Start(1 << 20)
			stop()
			producers.Wait()
			if err != nil || d.tuner.device.seeks() != seeks {
				t.Errorf("%s has a latency of %v, %v", name, d.tuner.device.latency, err)
			}
		})
	}
}

func TestMeasurementDelaysSyncsOnlyBriefly(t *testing.T) {
	const usualSyncs = 6 // of three pairs of headers
	for latency, wantRounds := range map[time.Duration]int{5 * time.Millisecond: quietRounds, maxQuiet / 2: 1} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk(t)
			must(t, errors.Join(d.Stop(), appendTo(d.create(0), string(make([]byte, fastAppend+1)))))
			syncs := 0
			d.setHook(func(op vfs.Op) error {
				if op.Kind == vfs.OpSync {
					syncs++
					time.Sleep(latency)
				}
				return nil
			})
			must(t, d.Start(1<<20))
			if rounds := (syncs - usualSyncs) / 2; rounds != wantRounds {
				t.Errorf("latency %v: measured %d more times, want %d", latency, rounds, wantRounds)
			}
		})
	}
}

func TestProducersWaitOnlyForAFrameThatWouldTakeTheirAppend(t *testing.T) {
	for _, c := range []struct {
		name        string
		bytes       int
		failed      bool
		wantCommits int
	}{
		{name: "a small append", bytes: 1, wantCommits: 1},
		{name: "a large append", bytes: fastAppend + 1},
		{name: "after a failed rotation", bytes: 1, failed: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk(t)
			d.commit(d.create(0), "a")
			for range fastFrame / fastAppend {
				d.Pace(fastAppend)
			}
			if c.failed {
				d.fail(fileNames[0], syscall.EIO, vfs.OpWriteAt)
				_ = d.Rotate()
			}
			commits := d.operationsOf(vfs.OpSync, func() { d.Pace(c.bytes) })
			if commits != c.wantCommits {
				t.Errorf("%s: waited for %d commits, want %d", c.name, commits, c.wantCommits)
			}
		})
	}
}

func TestRationIsRenewedWithoutAStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		d.tuner.device.latency = slowLatency
		d.tuner.noteStep(rationedLag, 0.001)
		d.Pace(1000)
		began := time.Now()
		d.Pace(1000)
		if waited := time.Since(began); waited != rationLasts {
			t.Errorf("the producer waited for %v, want %v", waited, rationLasts)
		}
	})
}
