package record

import (
	"bytes"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
)

func prepareOld(t *testing.T, set []byte, c Compression) Prepared {
	t.Helper()
	p, err := NewCodecs(0).PrepareProduce(set, ProduceRules{
		MaxBatchBytes: 1 << 20, Now: messageset.Timestamp, Compression: c,
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestGrowthOfUncompressedRecordsIsACloseUpperBound(t *testing.T) {
	for magic := range int8(2) {
		for _, count := range []int{1, 10, 200} {
			for size, slack := range map[int]int{0: 1, 10: 1, 50: 1, 100: 3, 5000: 3} { // slack is per record
				set := bytes.Repeat(messageset.Message(0, magic, 0, make([]byte, size)), count)
				p := prepareOld(t, set, Compression{})
				want := int64(len(p.Batches) - len(set))
				if got := p.Growth(magic); got < want || got > want+int64(slack*count) {
					t.Errorf("%d messages of %d bytes in format %d: got %d, want %d", count, size, magic, got, want)
				}
			}
		}
	}
}

func TestGrowthOfCompressedRecords(t *testing.T) {
	set := messageset.Message(0, 0, int8(Gzip), messageset.Gzip(messageset.Message(0, 0, 0, make([]byte, 1000))))
	kept := prepareOld(t, set, Compression{})
	if got, want := kept.Growth(0), int64(len(kept.Batches)-len(set)); got != want {
		t.Errorf("with the producer's codec: got %d, want %d", got, want)
	}
	changed := prepareOld(t, set, Compression{Enforced: true, Codec: Snappy})
	if got := changed.Growth(0); got != HeaderSize-msgOverheadV0 {
		t.Errorf("with another codec, the growth is %d instead of the header's", got)
	}
}

func TestBatchWithoutClientRecordsHasNoGrowth(t *testing.T) {
	empty := make(Batch, HeaderSize)
	control := Batch(prepareOld(t, messageset.Message(0, 0, 0, nil), Compression{}).Batches)
	control[atAttributes+1] |= attrControl
	if empty.Growth(0) != 0 || control.Growth(0) != 0 {
		t.Errorf("an empty batch has grown by %d, and a control batch by %d", empty.Growth(0), control.Growth(0))
	}
}
