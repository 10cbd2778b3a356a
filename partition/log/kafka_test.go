package log

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// kafka-dump-log validates our batches, records and indexes, before and after compaction.
//
// The tool of 1.1.1 reports index mismatches, because entries held a batch's first offset until 1.1
// and hold its last since 2.0, as ours do. Brokers accept both.
func TestKafkaReadsOurLogs(t *testing.T) {
	testtool.Need(t, testtool.Kafka44)
	dir := filepath.Join(t.TempDir(), "t-0")
	l, _, err := Open(vfs.OS(), dir, Config{SegmentBytes: 60_000, TopicID: id.TopicID{1, 2, 3}}, now)
	must(t, err)
	records := 0
	for i := range 400 {
		recs := make([]record.Record, 1+i%7)
		for j := range recs {
			recs[j] = record.Record{Offset: id.Offset(j), Timestamp: now + int64(i*37%101), Key: fmt.Append(nil, (i+j)%300), Value: bytes.Repeat([]byte{byte(i)}, 40+i%300)}
		}
		records += len(recs)
		h := record.PlainHeader()
		h.Codec = record.Codec(i % 5)
		if i%3 == 0 { // only one producer: the tool complains about the timestamp of emptied batches
			h.ProducerID, h.ProducerEpoch, h.BaseSequence = 1, int16(i), 0
		}
		b, err := record.NewCodecs(0).Build(nil, h, recs)
		must(t, err)
		_, err = l.AppendAsLeader(b, id.LeaderEpoch(i/100), now)
		must(t, err)
	}
	must(t, l.Close())
	checkWithKafkaDump(t, dir, 400, records)

	l, _, err = Open(vfs.OS(), dir, Config{SegmentBytes: 60_000, TopicID: id.TopicID{1, 2, 3}}, now)
	must(t, err)
	must(t, l.Roll(now))
	_, err = l.Cleaner().Compact(t.Context(), CompactRules{UpTo: All, Now: now, DeletesKept: 1000, MemoryBytes: 1 << 20, DeletesTo: All})
	must(t, err)
	must(t, l.Close())
	batches := 0
	_, err = Inspect(vfs.OS(), dir, func(id.Offset, int64, record.Batch) error { batches++; return nil })
	must(t, err)
	checkWithKafkaDump(t, dir, batches, 300)
}

// checkWithKafkaDump runs kafka-dump-log, checks its counts and returns its transaction index
// lines.
func checkWithKafkaDump(t *testing.T, dir string, batches, records int) (aborted []string) {
	t.Helper()
	var files []string
	for _, suffix := range []string{logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix} {
		found, err := filepath.Glob(filepath.Join(dir, "*"+suffix))
		must(t, err)
		files = append(files, found...)
	}
	cmd := testtool.JavaCommand(t.Context(), t, testtool.Kafka44, "org.apache.kafka.tools.DumpLogSegments", "--deep-iteration", "--files", strings.Join(files, ","))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	gotBatches, gotRecords, faults := 0, 0, ""
	for line := range strings.Lines(string(out)) {
		switch {
		case strings.HasPrefix(line, "baseOffset: ") && strings.Contains(line, "isvalid: true"):
			gotBatches++
		case strings.HasPrefix(line, "| offset: "):
			gotRecords++
		case strings.HasPrefix(line, "version: 0 producerId: "):
			aborted = append(aborted, strings.TrimSpace(line))
		case strings.HasPrefix(line, "Dumping "), strings.HasPrefix(line, "Log starting offset: "), strings.HasPrefix(line, "offset: "),
			strings.HasPrefix(line, "timestamp: "), strings.HasSuffix(line, " is empty.\n"):
		case strings.HasPrefix(line, "Non-consecutive offsets"), strings.Contains(line, " is followed by "): // holes, and the first offset of a segment
		default:
			faults += line
		}
	}
	if gotBatches != batches || gotRecords != records || faults != "" {
		t.Errorf("Kafka reads %d batches and %d records, want %d and %d; it finds: %s", gotBatches, gotRecords, batches, records, faults)
	}
	return aborted
}
