package console

import (
	"bufio"
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// One address may use only half of the download slots.
func TestDownloadSlotsPerAddress(t *testing.T) {
	var d downloaders
	for range 2 {
		for i, host := range []string{"a", "a", "a", "b", "b", "c"} {
			if err := d.enter(host); (err != nil) != (i == 2 || i == 5) {
				t.Fatalf("download %d: %v", i, err)
			}
		}
		for _, host := range []string{"b", "a", "a", "b"} {
			d.leave(host)
		}
	}
}

// chunkRecorder collects its input and tracks the largest write.
type chunkRecorder struct {
	all     []byte
	largest int
}

func (p *chunkRecorder) Write(b []byte) (int, error) {
	p.all, p.largest = append(p.all, b...), max(p.largest, len(b))
	return len(b), nil
}

// A large record is encoded in bounded chunks, without splitting a UTF-8 sequence.
func TestLargeRecordIsExportedInPieces(t *testing.T) {
	text, binary := strings.Repeat("\x01€😀\"<", 100_000), bytes.Repeat([]byte{0xff, 1}, 100_000)
	r := record.Record{Key: binary, Value: []byte(text)}
	r.SetHeaders(slices.Repeat([]record.Header{{Key: "h", Value: []byte{}}}, maxExportedHeaders+3))
	var out chunkRecorder
	w := bufio.NewWriter(&out)
	if err := writeLine(w, id.TopicPartition{Topic: "t"}, &r); err != nil || w.Flush() != nil {
		t.Fatal(err)
	}
	var got struct {
		Key            struct{ Base64 []byte }
		Value          string
		Headers        []struct{ Key string }
		HeadersLeftOut int
	}
	if err := json.Unmarshal(out.all, &got); err != nil || got.Value != text || !bytes.Equal(got.Key.Base64, binary) || len(got.Headers) != maxExportedHeaders || got.HeadersLeftOut != 3 {
		t.Errorf("the record did not round-trip: %v", err)
	}
	if out.largest > 6*exportPiece {
		t.Errorf("the largest write was %d bytes", out.largest)
	}
}
