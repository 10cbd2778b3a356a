package format

import (
	"bytes"
	"compress/gzip"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func TestBlockDetectsEveryChangedByte(t *testing.T) {
	batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Offset: 5, Timestamp: record.NoTimestamp}})
	if err != nil {
		t.Fatal(err)
	}
	in := tier.Batches{Data: batch, End: 6, ModTime: 99, Aborted: []tier.RemoteAbort{{ProducerID: 1, First: 2, Marker: 8}}}
	var o Object
	b, err := o.Add(3, in)
	if err != nil || b.Base != 3 || b.End != 6 || b.Newest() != 99 {
		t.Fatalf("block %+v, error %v", b, err)
	}
	if data, aborted, err := b.Decode(o.Data); err != nil || !bytes.Equal(data, batch) || !slices.Equal(aborted, in.Aborted) {
		t.Fatalf("decoded %x, %v, %v", data, aborted, err)
	}
	for i := range o.Data {
		flipped := bytes.Clone(o.Data)
		flipped[i] ^= 1
		for _, data := range [][]byte{flipped, o.Data[:i]} {
			if _, _, err := b.Decode(data); !errors.Is(err, store.ErrCorrupt) {
				t.Fatalf("byte %d of %d: %v", i, len(data), err)
			}
		}
	}
}

func TestDocumentHeader(t *testing.T) {
	for text, want := range map[string]error{
		"barnabas manifest 1\n" + `{"end":7,"addedLater":true}`: nil,
		"barnabas manifest 2\n{}":                               ErrNewer,
		"barnabas page 1\n{}":                                   store.ErrCorrupt,
		"barnabas manifest 1\n{":                                store.ErrCorrupt,
		"":                                                      store.ErrCorrupt,
	} {
		var data bytes.Buffer
		w := gzip.NewWriter(&data)
		if _, err := w.Write([]byte(text)); errors.Join(err, w.Close()) != nil {
			t.Fatal("compression failed")
		}
		if m, err := Decode[Manifest](ManifestKind, data.Bytes()); !errors.Is(err, want) || err == nil && m.End != 7 {
			t.Errorf("%q: got %+v and %v, want %v", text, m, err, want)
		}
		if _, err := Decode[Manifest](ManifestKind, data.Bytes()[:data.Len()-1]); !errors.Is(err, store.ErrCorrupt) {
			t.Errorf("%q without its last byte: %v", text, err)
		}
	}
}

func TestSelect(t *testing.T) {
	names := []string{"1-9-20270101T000000.000Z", "1-10-20270101T000100.000Z-d", "2-3-20270101T000200.000Z", "2-4-20270101T000300.000Z-partial", "README"}
	s := storetest.New()
	for _, name := range names {
		if err := s.Put(t.Context(), PointPrefix+name, nil); err != nil {
			t.Fatal(err)
		}
	}
	points, err := ListPoints(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	at := func(second int) backupapi.Selector {
		return backupapi.Selector{At: time.Date(2027, 1, 1, 0, 0, second, 0, time.UTC)}
	}
	for by, want := range map[backupapi.Selector]string{
		{}: names[2], {Point: names[3]}: names[3], {Point: "README"}: "", at(-1): "", at(59): names[0], at(60): names[1], at(999): names[2],
	} {
		if got, err := Select(points, by); (err != nil) != (want == "") || err == nil && got.Name() != want {
			t.Errorf("%+v: got %s and error %v, want %q", by, got.Name(), err, want)
		}
	}
}
