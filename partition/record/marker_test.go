package record

import (
	"encoding/hex"
	"testing"
)

// The bytes are those of Apache Kafka 4.4.0's MemoryRecords.withEndTransactionMarker.
func TestMarkersAreKafkas(t *testing.T) {
	for _, c := range []struct {
		commit bool
		want   string
	}{
		{true, "0000000000000000000000420000000002edfb2c970030000000000000015d3ef798000000015d3ef798000000000000001267000cffffffff000000012000000008000000010c00000000006300"},
		{false, "000000000000000000000042000000000219c5fadf0030000000000000015d3ef798000000015d3ef798000000000000001267000cffffffff000000012000000008000000000c00000000006300"},
	} {
		m := Marker{ProducerID: 4711, ProducerEpoch: 12, Commit: c.commit, CoordinatorEpoch: 99, Timestamp: goldenTime}
		data, err := AppendMarker(nil, m)
		if err != nil {
			t.Fatal(err)
		}
		b := Batch(data)
		b.Assign(0, 0)
		if got := hex.EncodeToString(b); got != c.want {
			t.Errorf("commit %t:\n%s, want\n%s", c.commit, got, c.want)
		}
		if got, ok := b.Marker(); !ok || got != m || b.Check() != nil {
			t.Errorf("read as %+v %t, want %+v", got, ok, m)
		}
		if _, ok := Batch(Emptied(nil, b)).Marker(); ok {
			t.Error("an emptied batch decoded as a marker")
		}
		if _, ok := b[:HeaderSize].Marker(); ok {
			t.Error("a batch header alone decoded as a marker")
		}
	}
	if _, err := AppendMarker(nil, Marker{ProducerID: NoProducer}); err == nil {
		t.Error("a marker without a producer ID was accepted")
	}
}

func FuzzMarker(f *testing.F) {
	b, err := AppendMarker(nil, Marker{ProducerID: 1})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(_ *testing.T, data []byte) {
		if len(data) >= HeaderSize {
			Batch(data).Marker() // header scans call it before checking the CRC
		}
	})
}
