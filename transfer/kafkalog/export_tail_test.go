package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestExportBeginsAgainAfterRetentionHasDeletedAllOfIt(t *testing.T) {
	for name, unread := range map[string]int{"all batches were read": 0, "one was not": 1} {
		t.Run(name, func(t *testing.T) {
			l := newLiveLog(t, 2)
			l.produce(2)
			l.round()
			l.produce(unread)
			l.roll()
			start := l.LogEnd()
			l.produce(1)
			check(t, l.Retention().SetLogStart(start, l.now))
			result := l.finish()
			dir, _ := l.exportAtOnce()
			sameRecords(t, readKafka(t, l.exported()), readKafka(t, dir))
			if result.Start != start || len(l.restarts) != 1 || !errors.Is(l.restarts[0], errOutdated) {
				t.Errorf("got %+v after %v", result, l.restarts)
			}
		})
	}
}

func TestRoundDoesNotSkipRecordsThatWereDeletedUnread(t *testing.T) {
	l := newLiveLog(t, 2)
	l.produce(1)
	l.round()
	l.produce(1)
	l.roll()
	l.produce(1)
	check(t, l.Retention().SetLogStart(4, l.now))
	l.round()
	l.expectSameFiles()
}

func TestReplicaThatNoRoundHasSeenIsExportedInThePause(t *testing.T) {
	l := newLiveLog(t, 2)
	l.produce(2)
	own, err := l.following.ReadStoppedLog(l.replica.Path)
	if err != nil || own.End != 4 {
		t.Fatalf("got %+v, %v", own, err)
	}
	l.expectSameFiles()
}

// Another broker may have become the leader without the last records of a stopped node.
func TestRoundLeavesOnlyTheEndOfAStoppedLog(t *testing.T) {
	l := newLiveLog(t, 2)
	l.produce(1)
	l.roll()
	large := make([]byte, divergenceMargin/5) // a batch has two records, so the margin reaches into the second of four
	for range 4 {
		l.append(record.PlainHeader(), "k", large)
	}
	leader, err := ReadStoppedLog(l.replica.Path)
	check(t, err)
	var read int64
	check(t, l.following.Round(t.Context(), []ExportReplica{l.replica}, RoundOptions{NodeStopped: true, Progress: func(done, _ int64) { read = done }}))
	if batches := read / int64(2*len(large)); batches != 1 {
		t.Errorf("the round has read %d of the large batches", batches)
	}
	leader.End = 4
	l.replica.Leader = &leader.Position
	if result := l.finish(); result.End != 4 || l.restarts != nil {
		t.Errorf("got %+v after %v", result, l.restarts)
	}
}

func TestLeaderReadsTheEndOfALongLogFromNearby(t *testing.T) {
	l := newLiveLog(t, 2)
	value := make([]byte, seekPointSpacing/2)
	for range 2 * maxSeekPoints {
		l.append(record.PlainHeader(), "k", value)
	}
	l.round()
	end := l.LogEnd()
	own, err := l.following.ReadStoppedLog(l.replica.Path)
	check(t, err)
	// The seek points near the end remain, so a reading from there never gets to this corruption.
	f, err := os.OpenFile(filepath.Join(l.replica.Path, segmentName(0, ".log")), os.O_WRONLY, 0)
	check(t, err)
	_, err = f.WriteAt([]byte("damage"), int64(2*maxSeekPoints-12)*seekPointSpacing)
	check(t, errors.Join(err, f.Close()))
	for offset := end - 16; offset < end; offset += 2 {
		chunk, err := own.Chunk(Place{Offset: offset})
		if err != nil || record.Batch(chunk.Batches).BaseOffset() != offset {
			t.Fatalf("offset %d: %v", offset, err)
		}
	}
	_, err = own.Chunk(Place{Offset: end - 40})
	if !strings.Contains(fmt.Sprint(err), "restore the segment from another replica") {
		t.Errorf("got %v", err)
	}
}

func TestAbortOrAFullDiskDoesNotBeginAnExportAgain(t *testing.T) {
	leader, l := newLiveLog(t, 2), newLiveLog(t, 2)
	leader.produce(2)
	l.produce(1)
	l.round()
	theirs, err := ReadStoppedLog(leader.replica.Path)
	check(t, err)
	l.replica.Leader = &theirs.Position
	for _, cause := range []error{context.Canceled, syscall.ENOSPC, syscall.EDQUOT} {
		ctx, abort := context.WithCancel(t.Context())
		l.replica.Fetch = func(context.Context, Place) (Chunk, error) {
			if cause == context.Canceled {
				abort()
			}
			return Chunk{}, cause
		}
		_, err = l.following.Finish(ctx, []ExportReplica{l.replica}, nil, nil, func(why error) { t.Errorf("it began again: %v", why) })
		abort()
		if !errors.Is(err, cause) {
			t.Errorf("got %v, want %v", err, cause)
		}
	}
}

// An old release takes the log start offset from the name of the first segment.
func TestOldFormatExportDropsDeletedRecordsOfItsOnlySegment(t *testing.T) {
	l := newLiveLog(t, 0)
	l.produce(3)
	l.round()
	check(t, l.Retention().SetLogStart(2, l.now))
	l.round()
	l.expectSameFiles()
}
