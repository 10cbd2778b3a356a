package disktime

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestRequestsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		drive, volume := Queue{Device: Devices["spinning"]}, Queue{Device: Devices["cloud-500"]}
		for _, c := range []struct {
			name string
			ends time.Time
			ms   time.Duration
		}{
			{"a seek and a write", drive.Transfer(1e6, 160e3, true), 5},
			{"its continuation", drive.Transfer(1160e3, 160e3, true), 6},
			{"a flush", drive.Flush(), 10},
			{"a flush without writes", drive.Flush(), 10},
			{"one operation", volume.Transfer(0, 4096, true), 3},
			{"another, whose latency overlaps", volume.Transfer(0, 4096, true), 5},
		} {
			if got := time.Until(c.ends); got != c.ms*time.Millisecond {
				t.Errorf("%s ends after %v, want %d ms", c.name, got, c.ms)
			}
		}
	})
}

func TestSyncOfTheVolumeSeeksToEachFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files, began := NewFiles(Devices["spinning"]), time.Now()
		for _, name := range []string{"/d/a", "/d/b", "/d/a"} {
			files.Await(vfs.Op{Kind: vfs.OpWriteAt, Name: name, Len: 160e3})
		}
		files.Await(vfs.Op{Kind: vfs.OpSync, Name: "/d"})
		files.Await(vfs.Op{Kind: vfs.OpSync, Name: "/d/a"})
		if got, want := time.Since(began), (2*4+3+4)*time.Millisecond; got != want {
			t.Errorf("the syncs took %v, want %v", got, want)
		}
	})
}
