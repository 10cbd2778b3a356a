package peerwire

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// fill gives every field a distinct value, so that a field which the compact form lacks fails the tests.
func fill(v reflect.Value, last *int64) {
	*last++
	switch {
	case v.CanInt():
		v.SetInt(-*last)
	case v.CanUint():
		v.SetUint(uint64(*last))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), last)
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field, last)
		}
	default:
		if v.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		}
		for i := range v.Len() {
			fill(v.Index(i), last)
		}
	}
}

// checkDecoding checks that payload decodes to want, and that no shorter or longer one decodes at all.
func checkDecoding[M any](t *testing.T, decode func([]byte) (*M, error), payload []byte, want *M) {
	t.Helper()
	if got, err := decode(payload); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
	for n := range payload {
		if _, err := decode(payload[:n]); err == nil {
			t.Errorf("%d of %d bytes were accepted", n, len(payload))
		}
	}
	if _, err := decode(append(payload, 0)); err == nil {
		t.Error("a further byte was accepted")
	}
}

func TestCompactRequestKeepsEveryField(t *testing.T) {
	full := new(Request)
	fill(reflect.ValueOf(full).Elem(), new(int64))
	full.AcknowledgedOnly = false // only a final fetch has it
	full.Positions[0].Generation, full.Positions[1].Generation = 0, 0
	full.Positions[0].Leave, full.Positions[1].Fit = false, false
	least := &Request{Compact: true, Positions: make([]replication.Position, 100), Forgotten: make([]state.TopicIDPartition, 100)}
	for _, req := range []*Request{full, least} {
		checkDecoding(t, DecodeRequest, req.Encode(), req)
	}
}

func TestCompactResponseKeepsEveryField(t *testing.T) {
	full := new(Response)
	fill(reflect.ValueOf(full).Elem(), new(int64))
	full.AcknowledgedOnly, full.Settled = false, nil // only a final fetch has them
	least := &Response{AcceptsCompact: true, Partitions: make([]replication.Response, 100)}
	for _, res := range []*Response{full, least} {
		checkDecoding(t, DecodeResponse, bytes.Join(res.EncodeCompact(), nil), res)
	}
}

func TestCompactCountsAreBounded(t *testing.T) {
	for _, count := range []int64{-1, 1 << 40} {
		if _, err := DecodeResponse(appendNumbers(beginCompact(0, nil), 0, 0, count)); err == nil {
			t.Errorf("%d partitions were accepted", count)
		}
	}
}
