package format

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// The checksum is right in each case, so only the check of the field can reject the block.
func TestBlockMustMatchItsIndexEntry(t *testing.T) {
	for name, c := range map[string]struct {
		size            int
		bytes           int64
		aborts, version uint32
		want            error
	}{
		"empty":                 {trailerSize, 0, 0, version, nil},
		"newer":                 {trailerSize, 0, 0, version + 1, ErrNewer},
		"shorter than its size": {trailerSize + 1, 0, 0, version, store.ErrCorrupt},
		"without its batches":   {trailerSize, 1, 0, version, store.ErrCorrupt},
		"negative length":       {trailerSize, -abortSize, 1, version, store.ErrCorrupt},
	} {
		data := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, c.aborts), c.version)
		b := Block{Bytes: c.bytes, Size: c.size, CRC: crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))}
		if _, _, err := b.Decode(binary.BigEndian.AppendUint32(data, b.CRC)); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, _, err := (Block{Size: 1}).Decode([]byte{0}); !errors.Is(err, store.ErrCorrupt) {
		t.Errorf("shorter than a trailer: %v", err)
	}
}

func TestRecordWithoutATimestampAgesFromItsFileTime(t *testing.T) {
	batch := func(timestamp int64) []byte {
		return must(record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: timestamp}}))
	}
	span := func(batches ...[]byte) Span {
		return must(new(Object).Add(0, tier.Batches{Data: slices.Concat(batches...), End: 1, ModTime: 99})).Span
	}
	timed, untimed := batch(5), batch(record.NoTimestamp)
	for i, s := range []Span{span(untimed, timed), span(untimed).Join(span(timed)), span(timed).Join(span(untimed))} {
		if s.Newest() != 99 {
			t.Errorf("span %d: %+v", i, s)
		}
	}
	if s := span(timed).Join(span(timed)); s.Newest() != 5 {
		t.Errorf("%+v", s)
	}
	if _, err := new(Object).Add(0, tier.Batches{Data: timed[:len(timed)-1]}); err == nil {
		t.Error("a truncated batch was accepted")
	}
}

// The collector deletes only what these functions recognize.
func TestForeignKeysAreNotRecognized(t *testing.T) {
	const overflow = "99999999999999999999"
	for _, round := range []string{overflow + "-1", "1-" + overflow} {
		if _, ours := RoundOf("objects/00/" + round + "-0000000000000000.pack"); ours {
			t.Errorf("round %s is recognized", round)
		}
	}
	for key, want := range map[string]bool{
		"points/1-2-20000101T000000.000Z-d-partial": true,
		"1-2-20000101T000000.000Z":                  false,
		"points/01-2-20000101T000000.000Z":          false,
		"points/1-2-20001301T000000.000Z":           false,
		"points/notes":                              false,
	} {
		if _, ours := ParsePointKey(key); ours != want {
			t.Errorf("%s is recognized: %t", key, ours)
		}
	}
}

func TestIncompleteDocumentIsNotStored(t *testing.T) {
	s := storetest.New()
	_, err := WriteSnapshot(t.Context(), s, Round{}, func(io.Writer) error { return io.ErrUnexpectedEOF })
	if !errors.Is(err, io.ErrUnexpectedEOF) || len(s.Keys("")) > 0 {
		t.Errorf("%v, keys %v", err, s.Keys(""))
	}
}

func TestErrorsOfObjectsNameTheRemedyOnce(t *testing.T) {
	s := storetest.New()
	key := must(WriteSnapshot(t.Context(), s, Round{}, func(io.Writer) error { return nil }))
	_, wrongKind := ReadPoint(t.Context(), s, key)
	_, missing := ReadSnapshot(t.Context(), s, "missing")
	s.Corrupt(key)
	_, corrupt := ReadSnapshot(t.Context(), s, key)
	for name, err := range map[string]error{key: corrupt, "missing": missing, "not a point": wrongKind} {
		if !IsLost(err) || strings.Count(err.Error(), name) != 1 || strings.Count(err.Error(), "barnabas backup verify") != 1 {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := Decode[id.Offset](PageKind, must(Encode(PageKind, "text"))); !IsLost(err) {
		t.Errorf("a body of another type: %v", err)
	}
	if _, err := Select(nil, backupapi.Selector{}); err == nil || !strings.Contains(err.Error(), "has no recovery points") {
		t.Errorf("an empty store: %v", err)
	}
}

func TestPointsAreFoundByListingOrHead(t *testing.T) {
	listed, hidden, deleted := PointInfo{TimeMs: 1}, PointInfo{TimeMs: 2}, PointInfo{TimeMs: 3}
	for n, failed := 0, true; failed; n++ {
		s := storetest.New()
		must(0, errors.Join(
			WritePoint(t.Context(), s, &Point{PointInfo: listed}),
			WritePoint(t.Context(), s, &Point{PointInfo: hidden}),
			s.Put(t.Context(), PointPrefix+"notes", nil),
			WriteHead(t.Context(), s, Head{Points: []PointInfo{listed, hidden}})))
		s.Hide(func(key string) bool { return key == hidden.Key() })
		hook, request := storetest.FailNth(n)
		s.Before(hook)
		all, listErr := ListPoints(t.Context(), s)
		existing, existingErr := ExistingPoints(t.Context(), s, []PointInfo{listed, deleted})
		_, hiddenErr := ExistingPoints(t.Context(), s, all)
		failed = request() != ""
		if errors.Is(errors.Join(listErr, existingErr, hiddenErr), store.ErrDenied) != failed {
			t.Errorf("the failure of %q was not reported", request())
		}
		if !failed && (len(all) != 2 || !slices.Equal(existing, all[:1]) || !errors.Is(hiddenErr, ErrShortListing)) {
			t.Errorf("points %v, of which %v are listed: %v", all, existing, hiddenErr)
		}
	}
}
