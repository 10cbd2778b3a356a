package log

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// derivedState describes a log's offsets, epochs, transactions, producers and segment timestamps.
func derivedState(t *testing.T, l *Log) string {
	t.Helper()
	aborted, err := l.Aborted(l.LogStart(), All)
	if err != nil {
		return err.Error()
	}
	out := fmt.Sprint("from ", l.LogStart(), " to ", l.LogEnd(), ", epochs ", l.Epochs(), ", open ", l.Producers().OpenTransactions(), ", aborted ", aborted, ", stable")
	for hw := l.LogStart(); hw <= l.LogEnd(); hw++ {
		out += fmt.Sprint(" ", l.FirstUnstable(hw))
	}
	for _, p := range l.Producers().List() {
		out += fmt.Sprintf(", producer %d epoch %d up to %d", p.ID, p.Epoch, p.LastSequence)
	}
	segments, err := l.Segments()
	for _, s := range segments { // retention depends on these
		out += fmt.Sprint(", newest of ", s.Base, " ", s.MaxTimestamp, err)
	}
	return out
}

// A bit flip or truncation in any file other than a segment does not change the recovered state.
func TestCorruptAuxiliaryFiles(t *testing.T) {
	for _, closed := range []bool{true, false} {
		fsys := vfs.NewMem(nil)
		cfg := Config{SegmentBytes: 500, IndexIntervalBytes: 100}
		l, _ := open(t, fsys, cfg)
		seq := map[int64]int32{}
		for i := range 8 {
			epoch := id.LeaderEpoch(i / 3)
			for pid := int64(1); pid <= 3; pid++ {
				_, err := l.AppendAsLeader(txnBatch(t, pid, 0, seq[pid], 1), epoch, now)
				must(t, err)
				seq[pid]++
				if (i+int(pid))%3 == 0 {
					_, err := l.AppendMarker(marker(pid, 0, pid == 1), epoch, now)
					must(t, err)
				}
			}
		}
		if closed {
			must(t, l.Close())
		} else {
			_, err := l.Sync()
			must(t, err)
		}
		clone := func() *vfs.Mem { return fsys.CrashClone(newRand(1), vfs.Crash{Keep: 1}) }
		reopened, _ := open(t, clone(), cfg)
		want := derivedState(t, reopened)
		names, err := fsys.ReadDir(l.files.dir)
		must(t, err)
		faults := map[string]int{}
		for _, n := range names {
			if strings.HasSuffix(n, logSuffix) {
				continue
			}
			name := l.files.dir + "/" + n
			info, err := fsys.Stat(name)
			must(t, err)
			check := func(what string, corrupt func(vfs.FS)) {
				disk := clone()
				corrupt(disk)
				l, _, err := Open(disk, l.files.dir, cfg, now)
				got := ""
				if err == nil {
					got = derivedState(t, l)
				} else {
					got = err.Error()
				}
				if got != want {
					kind := n[strings.LastIndexByte(n, '.')+1:]
					faults[kind]++
					if faults[kind] <= 3 {
						t.Errorf("closed %t, %s, %s:\n got %s\nwant %s", closed, n, what, got, want)
					}
				}
			}
			for at := range info.Size {
				check(fmt.Sprint("byte ", at), func(f vfs.FS) { flipBits(t, f, name, at, 1<<(at%8)) })
			}
			for _, left := range []int64{0, info.Size / 2, info.Size - 1} {
				if left < 0 {
					continue
				}
				check(fmt.Sprint("truncated to ", left), func(fs vfs.FS) {
					f, err := fs.OpenRW(name)
					must(t, err)
					must(t, f.Truncate(left))
				})
			}
		}
		t.Log(faults)
	}
}
