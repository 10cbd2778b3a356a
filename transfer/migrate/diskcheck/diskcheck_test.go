package diskcheck

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestSpinningDiskIsMeasuredAndJudged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, timing, began := vfs.NewMem(nil), disktime.NewFiles(disktime.Devices["spinning"]), time.Now()
		d, err := MeasureDevice(t.Context(), vfs.WithFaults(mem, func(op vfs.Op) error { timing.Await(op); return nil }), "/d/probe")
		if err != nil || d.Overwrite.Round(time.Millisecond) != 8*time.Millisecond || math.Abs(d.BytesPerSecond-160e6) > 5e6 {
			t.Fatalf("measured %+v, %v; want 8 ms and 160 MB/s", d, err)
		}
		if left, _ := mem.ReadDir("/d"); len(left) > 0 || time.Since(began) > 3*time.Second {
			t.Errorf("the probe took %v and left %v", time.Since(began), left)
		}
		for _, c := range []struct {
			load         Load
			free         int64
			synced, want bool
		}{
			{Load{}, 1e12, true, true},
			{Load{20e6, 300}, 1e12, true, true},
			{Load{20e6, 300}, 5e8, true, false},
			{Load{20e6, 3000}, 1e12, true, false},
			{Load{80e6, 30}, 1e12, true, false},
			{Load{80e6, 30}, 1e12, false, true},
		} {
			if got := Predict(d, c.load, c.free, c.synced); got.KeepsUp != c.want || got.CommitMs < 8 || (got.AcksAllMs >= 8) != c.synced {
				t.Errorf("%+v: predicted %+v", c, got)
			}
		}
	})
}

func TestFailedProbeIsAnError(t *testing.T) {
	full := vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
		if op.Kind == vfs.OpWriteAt {
			return syscall.ENOSPC
		}
		return nil
	})
	if _, err := MeasureDevice(t.Context(), full, "/d"); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}

func TestLoadIsTheHigherOfThePresentAndTheAverage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem(nil)
		write := func(partition, base, size int, age time.Duration) {
			dir := fmt.Sprint("/k/t-", partition)
			path := fmt.Sprintf("%s/%020d.log", dir, base)
			if err := errors.Join(mem.MkdirAll(dir), vfs.WriteTail(mem, path, 0, make([]byte, size)), mem.SetModTime(path, time.Now().Add(-age))); err != nil {
				t.Fatal(err)
			}
		}
		scan := func() Segments {
			s, err := Scan(mem, []string{"/k"})
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		write(0, 0, 5000, 90*time.Second)
		write(0, 50, 1000, 0)
		write(1, 0, 9000, time.Hour)
		first := scan()
		time.Sleep(10 * time.Second)
		if got, want := scan().Since(first), (Load{10, 1}); got != want {
			t.Errorf("in a quiet moment: %+v, want %+v", got, want)
		}
		write(0, 60, 2000, 0)
		write(1, 0, 10000, 0)
		if got, want := scan().Since(first), (Load{300, 2}); got != want {
			t.Errorf("after a roll and an append: %+v, want %+v", got, want)
		}
	})
}

func TestOnlyANonEmptySegmentMakesAPartitionActive(t *testing.T) {
	mem := vfs.NewMem(nil)
	for path, size := range map[string]int{"/k/empty-0/0.log": 0, "/k/index-0/0.index": 5, "/k/deleted-0/0.log": 5} {
		err := errors.Join(mem.MkdirAll(filepath.Dir(path)), vfs.WriteTail(mem, path, 0, make([]byte, size)), mem.SetModTime(path, time.Now()))
		if err != nil {
			t.Fatal(err)
		}
	}
	deleting := vfs.WithFaults(mem, func(op vfs.Op) error {
		if op.Name == "/k/deleted-0/0.log" {
			return syscall.ENOENT
		}
		return nil
	})
	s, err := Scan(deleting, []string{"/k"})
	if got := s.Since(s); err != nil || got != (Load{}) {
		t.Errorf("got %+v, %v", got, err)
	}
	_, err = Scan(mem, []string{"/unmounted"})
	if err == nil {
		t.Error("a missing log directory counts as idle")
	}
}

func TestProbeThatCannotCreateItsFilesIsAnError(t *testing.T) {
	for _, failing := range []vfs.OpKind{vfs.OpMkdirAll, vfs.OpCreate} {
		readOnly := vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
			if op.Kind == failing {
				return syscall.EROFS
			}
			return nil
		})
		_, err := MeasureDevice(t.Context(), readOnly, "/d")
		if !errors.Is(err, syscall.EROFS) {
			t.Errorf("%v: got %v", failing, err)
		}
	}
}
