package log

import (
	"context"
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func appendUntimed(t *testing.T, l *Log, n int) {
	t.Helper()
	records := make([]record.Record, n)
	for i := range records {
		records[i] = record.Record{Offset: id.Offset(i), Timestamp: record.NoTimestamp}
	}
	b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), records)
	must(t, err)
	_, err = l.AppendAsLeader(b, 0, now)
	must(t, err)
}

func wantUntimed(t *testing.T, l *Log, from, to, want id.Offset) {
	t.Helper()
	got, found, err := l.TimeIndex().FirstUntimed(t.Context(), from, to)
	if !found {
		got = -1
	}
	if got != want || err != nil {
		t.Errorf("in [%d, %d): %d, %v; want %d", from, to, got, err, want)
	}
}

func TestFirstUntimed(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{})
	appendUntimed(t, l, 1)
	for range 100 { // several steps, which end inside of batches
		appendN(t, l, 3, 0)
	}
	must(t, l.Restorer().AppendGap(301, 310, nil, record.NoTimestamp, now)) // a batch with neither records nor a timestamp
	must(t, l.Roll(now))
	appendUntimed(t, l, 200)
	appendN(t, l, 1, 0)
	for range 2 { // the second time with what the first has remembered
		wantUntimed(t, l, 1, 310, -1)
		wantUntimed(t, l, 1, All, 310)
		wantUntimed(t, l, 0, All, 0)
		wantUntimed(t, l, 400, All, 400)
		wantUntimed(t, l, 510, All, -1)
		wantUntimed(t, l, 5, 5, -1)
	}

	wantUntimed(t, l, 1, 310, -1)
	_, err := l.TruncateTo(151)
	must(t, err)
	appendUntimed(t, l, 1)
	wantUntimed(t, l, 1, All, 151)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := l.TimeIndex().FirstUntimed(ctx, 0, All); !errors.Is(err, context.Canceled) {
		t.Errorf("after a cancellation: %v", err)
	}
}

func TestFirstUntimedDoesNotPassCorruption(t *testing.T) {
	disk := vfs.NewMem(nil)
	l, _ := open(t, disk, Config{})
	appendN(t, l, 1, 0)
	second := l.Size()
	appendUntimed(t, l, 1)
	appendN(t, l, 1, 0)
	must(t, l.Roll(now))
	f := l.segments.current.Load().sealed[0].log
	_, err := f.WriteAt(make([]byte, record.HeaderSize), second)
	must(t, err)
	if _, _, err := l.TimeIndex().FirstUntimed(t.Context(), 0, All); !errors.Is(err, record.ErrCorrupt) {
		t.Errorf("a batch that may lack timestamps was passed: %v", err)
	}
}
