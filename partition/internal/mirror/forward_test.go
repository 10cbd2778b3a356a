package mirror

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const ownProducer = state.FirstForwardedProducerID + 5

// writeOf returns a write with one record for each letter of values. A capital letter has a header.
func writeOf(t *testing.T, codec record.Codec, producer int64, sequence int32, values string) *Write {
	h := plainHeader(codec)
	if producer >= 0 {
		h.ProducerID, h.ProducerEpoch, h.BaseSequence = producer, 0, sequence
	}
	var records []record.Record
	for i, letter := range values {
		r := record.Record{Offset: id.Offset(i), Timestamp: 1000, Value: []byte{byte(letter)}}
		if letter <= 'Z' {
			r.SetHeaders([]record.Header{{Key: "h", Value: r.Value}})
		}
		records = append(records, r)
	}
	b, err := record.NewCodecs(0).Build(nil, h, records)
	if err != nil {
		t.Fatal(err)
	}
	return &Write{Batch: b}
}

// summary describes what the source receives.
func summary(t *testing.T, data []byte) string {
	magic, codec, _ := record.PeekEncoding(data)
	batches, _, err := decode(data)
	if err != nil {
		t.Fatal(err)
	}
	var values strings.Builder
	for b := range each(batches) {
		err = errors.Join(err, eachRecord(b, func(r *record.Record) error {
			values.Write(r.Value)
			for _, h := range r.Headers() {
				fmt.Fprintf(&values, "(%s)", h.Value)
			}
			return nil
		}))
	}
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(magic, " ", codec, " ", record.Batch(batches).ProducerID() >= 0, " ", values.String())
}

func TestWritesAreEncodedAsTheSourceAccepts(t *testing.T) {
	plain := func(codec record.Codec, values string) *Write { return writeOf(t, codec, -1, 0, values) }
	none, gzip := record.None.String(), record.Gzip.String()
	for name, c := range map[string]struct {
		version int16
		run     []*Write
		want    string
	}{
		"own producer":       {12, []*Write{writeOf(t, record.None, ownProducer, 3, "aB")}, "2 " + none + " true aB(B)"},
		"an earlier ID":      {12, []*Write{writeOf(t, record.None, 7, 3, "aB")}, "2 " + none + " false aB(B)"},
		"zstd before 2.1":    {5, []*Write{writeOf(t, record.Zstd, ownProducer, 3, "ab")}, "2 " + gzip + " true ab"},
		"zstd":               {7, []*Write{plain(record.Zstd, "ab")}, "2 " + record.Zstd.String() + " false ab"},
		"merged":             {12, []*Write{plain(record.Gzip, "aB"), plain(record.Gzip, "C")}, "2 " + gzip + " false aB(B)C(C)"},
		"format 1":           {2, []*Write{writeOf(t, record.Zstd, ownProducer, 3, "ab")}, "1 " + gzip + " false ab"},
		"merged in format 0": {1, []*Write{plain(record.None, "a"), plain(record.None, "bc")}, "0 " + none + " false abc"},
	} {
		data, err := encoding{c.version, state.FirstForwardedProducerID}.encode(c.run)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := summary(t, data); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
	if _, err := (encoding{version: 2}).encode([]*Write{plain(record.Gzip, "aB")}); !errors.Is(err, record.ErrUnsupportedFormat) {
		t.Errorf("headers for format 1: %v", err)
	}
}

func TestMessageSetsPassUnchangedWhereTheyCan(t *testing.T) {
	w := writeOf(t, record.Snappy, -1, 0, "ab")
	set, err := messageSet(w.Batch, 1)
	if err != nil {
		t.Fatal(err)
	}
	w.MessageSet = set
	for highest, wantMagic := range map[int16]int8{1: 0, 2: 1, 11: 1, produceOfKafka4: 2} {
		data, err := encoding{version: formatLimits{produceVersion: highest}.versionFor(w)}.encode([]*Write{w})
		if magic, _, _ := record.PeekEncoding(data); err != nil || magic != wantMagic || bytes.Equal(data, set) != (wantMagic == 1) {
			t.Errorf("up to Produce v%d: magic %d, %v", highest, magic, err)
		}
	}
}

func TestRefusedFormatsAreTriedOnce(t *testing.T) {
	w, limits := writeOf(t, record.Zstd, -1, 0, "a"), formatLimits{produceVersion: 9}
	for _, step := range []struct {
		refusal *kerr.Error
		want    int16
	}{
		{kerr.MessageTooLarge, 9}, {kerr.UnsupportedCompressionType, 6}, {kerr.UnsupportedCompressionType, 6},
		{kerr.UnsupportedForMessageFormat, 2}, {kerr.UnsupportedForMessageFormat, 2},
	} {
		was := limits.versionFor(w)
		retries := limits.learn(step.refusal.Code, was)
		if now := limits.versionFor(w); now != step.want || retries != (now != was) {
			t.Errorf("%s at v%d: continues with v%d, and retries: %v", step.refusal.Message, was, now, retries)
		}
	}
}

func TestOnlyTheUncopiedRecordsAreAppendedLocally(t *testing.T) {
	w := writeOf(t, record.Gzip, 7, 0, "abc")
	var appended []byte
	w.AppendLocally = func(records []byte) { appended = records }
	if err := appendLocally(w, 2); err != nil {
		t.Fatal(err)
	}
	if got, want := summary(t, appended), fmt.Sprint("2 ", record.Gzip, " false c"); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestLaneRecognizesRetriesAndKeepsTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sequences{}
		batch := func(sequence int32) record.Batch { return writeOf(t, record.None, 7, sequence, "a").Batch }
		for n := range int32(rememberedBatches + 1) {
			s.noteStored(batch(n), Outcome{BaseOffset: id.Offset(100 + n)})
		}
		if _, found := s.find(batch(0)); found {
			t.Error("the memory is not bounded")
		}
		if o, found := s.find(batch(1)); !found || o.BaseOffset != 101 {
			t.Errorf("a retry: %+v, %v", o, found)
		}
		const last = math.MaxInt32
		s.noteFailed(batch(last))
		s.noteFailed(batch(0))
		if !s.overtakes(batch(0)) || s.overtakes(batch(last)) || s.overtakes(batch(last-1)) {
			t.Error("only the batches after the first that has failed must wait")
		}
		s.noteArrival(batch(last))
		if s.overtakes(batch(0)) {
			t.Error("a batch still waits after the retry")
		}
		s.noteFailed(batch(8))
		time.Sleep(retryPatience)
		if s.overtakes(batch(9)) {
			t.Error("a producer that has given a batch up stays blocked")
		}
		time.Sleep(sequenceMemory)
		s.expire()
		if s.knows(batch(9)) {
			t.Error("an idle producer is kept")
		}
	})
}

func TestOnlyOffsetsThatWereNotForwardedAreDirect(t *testing.T) {
	o := origins{explained: 10}
	for i, step := range []struct {
		own             offsetSpan
		decided, logEnd id.Offset
		direct          bool
	}{
		{offsetSpan{12, 15}, 10, 15, false}, // a request for 10 and 11 is still under way
		{offsetSpan{10, 12}, 15, 15, false},
		{offsetSpan{3, 4}, 15, 15, false}, // a retry
		{offsetSpan{16, 17}, 17, 17, true},
		{offsetSpan{17, 20}, 18, 18, false},
		{offsetSpan{20, 21}, 22, 22, true},
		{offsetSpan{}, 5, 5, false}, // a resync
		{offsetSpan{}, 6, 6, true},
	} {
		now := time.Unix(int64(i+1), 0)
		o.noteForwarded(step.own.from, step.own.to, now)
		o.account(step.decided, step.logEnd, now)
		if o.direct.Equal(now) != step.direct {
			t.Errorf("step %d: direct is %v, want %v", i, !step.direct, step.direct)
		}
	}
}
