package log

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// uncheckedHeaderBytes are a batch's base offset, length, leader epoch and magic byte, which its CRC does not cover.
const uncheckedHeaderBytes = 17

// After any bit of those fields has flipped, a log opens, and either reports corruption or can be copied whole by a new
// replica. Otherwise that replica would retry for ever, and nothing would repair the log.
func TestFlippedHeaderBitIsReportedOrHarmless(t *testing.T) {
	nothing := func(*fixture) {}
	save := func(f *fixture) { must(f.t, saveDescription(f.Log)) }
	for name, c := range map[string]struct {
		before, after func(*fixture) // the appends
		keepsRunning  bool
	}{
		"while running":             {before: nothing, after: nothing, keepsRunning: true},
		"after a kill":              {before: nothing, after: nothing},
		"after a shutdown":          {before: nothing, after: (*fixture).shutDown},
		"in a sealed segment":       {before: nothing, after: (*fixture).roll},
		"below a saved description": {before: nothing, after: save},
		"appended since a shutdown": {before: func(f *fixture) { f.Log = describe(f.t, f.Log, true) }, after: nothing},
	} {
		for _, epochs := range [][]id.LeaderEpoch{{3}, {1, 1, 3}} {
			t.Run(fmt.Sprint(name, epochs), func(t *testing.T) {
				t.Parallel()
				end := id.Offset(len(epochs))
				for i := range len(epochs) * uncheckedHeaderBytes * 8 {
					batch, at, bit := i/8/uncheckedHeaderBytes, i/8%uncheckedHeaderBytes, i%8
					f := newFixture(t)
					c.before(f)
					for offset, epoch := range epochs {
						f.follow(numbered(t, id.Offset(offset), epoch))
					}
					f.sync()
					c.after(f)
					flipBits(t, f.disk, pathOf(0, logSuffix), f.position(batch)+int64(at), 1<<bit)
					l, found := f.Log, Recovery{}
					var err error
					if !c.keepsRunning {
						l, found, err = openAgain(f.disk, logDir, Config{DurableTo: end, EpochsBelow: 5})
					}
					reported := found.Rot || len(found.Damaged) > 0
					if err == nil && !reported {
						err = copyToNewReplica(t, l, end)
					}
					if _, corrupt := errors.AsType[*CorruptError](err); err != nil && !corrupt {
						t.Errorf("batch %d, byte %d, bit %d: %v", batch, at, bit, err)
					}
				}
			})
		}
	}
}

// copyToNewReplica fetches the numbered batches below end into an empty log.
func copyToNewReplica(t *testing.T, leader *Log, end id.Offset) error {
	follower, _ := open(t, vfs.NewMem(nil), Config{})
	for offset := range end {
		data, err := leader.Read(Fetch{Offset: offset, UpTo: All, MinOneBatch: true})
		if err != nil {
			return err
		}
		if len(data) == 0 || !bytes.Equal(data, numbered(t, offset, record.Batch(data).LeaderEpoch())) {
			return fmt.Errorf("offset %d is read as %x", offset, data)
		}
		_, err = follower.AppendAsFollower(data, now)
		if err != nil {
			return fmt.Errorf("the follower rejects offset %d: %v", offset, err)
		}
	}
	return nil
}

func TestCorruptEpochIsLoggedOnce(t *testing.T) {
	for stored, want := range map[id.LeaderEpoch]int{2: 0, noEpoch: 0, 3: 1, -2: 1} {
		var logged bytes.Buffer
		f := newFixture(t)
		f.reopen(Config{Logger: slog.New(slog.NewTextHandler(&logged, nil))})
		f.follow(numbered(t, 0, 2))
		f.overwrite(pathOf(0, logSuffix), numbered(t, 0, stored))
		for range 2 {
			wantEqual(t, "served epoch", readAll(t, f.Log)[0].LeaderEpoch(), 2)
		}
		wantEqual(t, fmt.Sprint("warnings for epoch ", stored), strings.Count(logged.String(), "leader epoch of a batch is corrupt"), want)
	}
}
