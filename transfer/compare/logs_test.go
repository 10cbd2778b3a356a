package compare

import (
	"context"
	"hash/maphash"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// textLog has one word per offset: key=value, key= for a tombstone, _ for a gap, and a leading -
// below the log start. A transactional record ends in + if committed, ! if aborted and ? if open.
// At "expire", retention overtakes the reader; at "fail", reading fails.
type textLog []string

func (l textLog) Bounds(context.Context) (Bounds, error) {
	start := int64(strings.Count(strings.Join(l, ""), "-"))
	return Bounds{start, int64(len(l)), start}, nil
}

func (l textLog) Read(_ context.Context, from, to int64) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		for offset := from; offset < to; offset++ {
			word := l[offset]
			switch word {
			case "_":
				continue
			case "expire":
				for i := range offset + 1 {
					l[i] = "-"
				}
				fallthrough
			case "fail":
				yield(nil, kerr.OffsetOutOfRange)
				return
			}
			content := strings.TrimRight(word, "+!?")
			key, value, data := strings.Cut(content, "=")
			r := &Record{Offset: offset, Key: []byte(key), Control: !data, Transactional: content != word,
				Outcome: map[string]Outcome{"!": Aborted, "?": Undecided}[word[len(content):]], Checksum: maphash.String(seed, content)}
			if value != "" {
				r.Value = []byte(value)
			}
			if !yield(r, nil) {
				return
			}
		}
	}
}

func TestLogs(t *testing.T) {
	plain, compacted, adopted := Partition{}, Partition{Compacted: true}, Partition{Compacted: true, Writable: true}
	expired := Partition{Expired: func(_ context.Context, start int64) (bool, error) { return start <= 1, nil }}
	for name, c := range map[string]struct {
		p                    Partition
		source, copied, want string
	}{
		"equal":                 {plain, "- a=1 _ b=1! abort", "- a=1 _ b=1! abort", ""},
		"content":               {plain, "a=1 a=2 a=3", "a=1 a=9 a=9", "2 with different checksums, the first at offset 1"},
		"missing":               {plain, "a=1 a=2 a=3", "a=1 _ a=3", "1 missing from the copy"},
		"missing last":          {plain, "a=1 a=2", "a=1 _", "1 missing from the copy"},
		"extra":                 {plain, "_ a=2", "a=1 a=2", "1 only in the copy"},
		"short":                 {plain, "a=1 a=2", "a=1", "ends at offset 2 and the copy at 1"},
		"long":                  {plain, "a=1", "a=1 a=2", "ends at offset 1 and the copy at 2"},
		"resurrected":           {plain, "- a=2", "a=1 a=2", "has deleted the offsets below 1"},
		"expired":               {expired, "a=1 a=2 a=3", "- a=2 a=3", ""},
		"deleted early":         {expired, "a=1 a=2 a=3", "- - a=3", "starts at offset 0 and the copy at 2"},
		"overtaken":             {plain, "a=1 expire a=3", "a=1 a=2 a=9", "the first at offset 2"},
		"unreadable":            {plain, "a=1 fail", "a=1 a=2", "unreadable"},
		"abort not indexed":     {plain, "a=1! abort", "a=1+ abort", "aborted on the other"},
		"decided later":         {adopted, "a=1? b=1?", "_ b=1! abort", ""},
		"cleaned differently":   {compacted, "_ b=1 a=2 b=2", "a=1 _ a=2 b=2", ""},
		"replaced after switch": {adopted, "a=1 b=1", "_ b=1 a=2", ""},
		"last value lost":       {adopted, "a=1 b=1", "_ b=1 b=2", "1 missing from the copy"},
		"replaced by aborted":   {compacted, "a=1 a=2! abort", "_ a=2! abort", "1 missing from the copy"},
		"tombstone cleaned":     {compacted, "_ _ b=1", "a=1 a= b=1", ""},
		"deleted key stays":     {compacted, "_ _ b=1", "a=1 _ b=1", "1 only in the copy"},
		"tombstone missed":      {compacted, "a=1 a= b=1", "a=1 _ b=1", "1 missing from the copy, the first at offset 1"},
		"aborted and cleaned":   {compacted, "_ _ b=1", "a=1! abort b=1", ""},
		"aborted is committed":  {compacted, "_ _ b=1+ commit", "a=1+ _ b=1+ commit", "1 only in the copy"},
		"marker missed":         {compacted, "a=1+ commit b=1", "a=1? _ b=1", "1 missing from the copy, the first at offset 1"},
	} {
		c.p.Source, c.p.Copy = textLog(strings.Fields(c.source)), textLog(strings.Fields(c.copied))
		var r Report
		r.Logs(t.Context(), []Partition{c.p}, Options{})
		if len(r.Differences) != min(len(c.want), 1) || !strings.Contains(r.String(), c.want) {
			t.Errorf("%s: want %q, got\n%s", name, c.want, &r)
		}
	}
}

func TestSettleKeepsLastingDifferences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		r := Settle(t.Context(), time.Minute, func(r *Report) {
			if attempts++; attempts == 1 {
				r.Topic("new", 1, 0)
				return
			}
			r.Differ(KindOffset, "stuck", "%d", attempts)
			r.Differ(KindOffset, []string{"even", "odd"}[attempts%2], "delayed")
		})
		if len(r.Differences) != 1 || r.Differences[0].Subject != "stuck" {
			t.Error(r)
		}
	})
}

func TestEquivalentSettings(t *testing.T) {
	var r Report
	r.Settings("t", map[string]string{"cleanup.policy": "Delete, compact", "retention.ms": "-3600000", "ratio": ".50", "flush.ms": "9223372036854775807"},
		map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "-1", "ratio": "0.5", "flush.ms": "9223372036854775806"})
	if len(r.Differences) != 1 || r.Differences[0].Subject != "t flush.ms" {
		t.Error(&r)
	}
}
