package record

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
)

// sentSet is a producer's wrapper around inner. Its gzip stream differs from any that the broker makes.
func sentSet(magic int8, inner []byte) []byte { return sentStream(magic, messageset.Gzip(inner)) }

func sentStream(magic int8, stream []byte) []byte {
	return set(message{magic: magic, codec: Gzip, value: stream})
}

func tailedRules() ProduceRules {
	return ProduceRules{Version: 2, MaxBatchBytes: 1 << 20, Now: testNow, WantsWrapper: func(int) bool { return true }}
}

func TestConsumerGetsTheProducersStreamOnlyForAWholeBatchInALargeFetch(t *testing.T) {
	messages := logLines(1, 30, 100)
	messages[3].key, messages[4].value, messages[5].timestamp = []byte{}, nil, testNow+500
	stream := messageset.Gzip(set(messages...))
	// The fields of the producer's wrapper are not passed on.
	payload := set(message{offset: 77, magic: 1, codec: Gzip, timestamp: 3, key: []byte("key"), value: stream})
	prepared, err := NewCodecs(0).PrepareProduce(payload, tailedRules())
	must(t, err)
	Batch(prepared.Batches).Assign(1000, 4)
	want := set(message{offset: 1029, magic: 1, codec: Gzip, timestamp: testNow + 500, value: stream})
	for name, tc := range map[string]struct {
		change   func(*DownRules)
		getsSent bool
	}{
		"smallest fetch":         {func(*DownRules) {}, true},
		"smaller fetch":          {func(r *DownRules) { r.MaxBytes-- }, false},
		"magic 0":                {func(r *DownRules) { r.Magic = 0 }, false},
		"start inside the batch": {func(r *DownRules) { r.From = 1001 }, false},
		"end inside the batch":   {func(r *DownRules) { r.UpTo = 1029 }, false},
	} {
		rules := DownRules{Magic: 1, MaxBytes: fastGzipMinFetch, Transient: true, StandardLZ4: true, From: 1000}
		tc.change(&rules)
		converted := convertAll(t, prepared.Batches, rules)
		rules.Cache = wrapperMap{}
		prepared.OfferWrapper(rules.Cache)
		got := convertAll(t, prepared.Batches, rules)
		if tc.getsSent && !bytes.Equal(got, want) || !tc.getsSent && !bytes.Equal(got, converted) {
			t.Errorf("%s: got %x", name, got)
		}
		gotRecords, err := readSet(NewCodecs(0), got)
		must(t, err)
		wantRecords, err := readSet(NewCodecs(0), converted)
		must(t, err)
		must(t, diffRecords(gotRecords, wantRecords))
	}
}

func TestWhichConversionsUseSentWrappers(t *testing.T) {
	for _, tc := range []struct {
		codec    Codec
		magic    int8
		maxBytes int
		want     bool
	}{{Gzip, 1, 1 << 20, true}, {Snappy, 1, 1 << 20, false}, {Gzip, 0, 1 << 20, false}, {Gzip, 1, fastGzipMinFetch - 1, false}} {
		rules := DownRules{Magic: tc.magic, MaxBytes: tc.maxBytes, Transient: true}
		if rules.UsesSentWrappers(tc.codec) != tc.want {
			t.Errorf("%+v", tc)
		}
	}
}

func TestUnusualWrapperIsStoredButNotPassedOn(t *testing.T) {
	inner := set(logLines(1, 3, 100)...)
	usual := sentSet(1, inner)
	// withInner changes the last inner message, which has no value, and renews its size and CRC.
	withInner := func(change func(m []byte) []byte) []byte {
		m := change(set(message{offset: 3, magic: 1, timestamp: testNow}))
		binary.BigEndian.PutUint32(m[atLength:], uint32(len(m)-PrefixSize))
		binary.BigEndian.PutUint32(m[atMsgCRC:], crc32.ChecksumIEEE(m[atMsgMagic:]))
		return sentSet(1, slices.Concat(inner, m))
	}
	var named bytes.Buffer
	w := gzip.NewWriter(&named)
	w.Name = "name"
	_, err := w.Write(inner)
	must(t, err)
	must(t, w.Close())
	stream := messageset.Gzip(inner)
	single := set(logLines(1, 1, 100)...)
	enforce := func(codec Codec) func(*ProduceRules) {
		return func(r *ProduceRules) { r.Compression = Compression{Enforced: true, Codec: codec} }
	}
	for name, tc := range map[string]struct {
		payload  []byte
		change   func(*ProduceRules)
		passedOn bool
	}{
		"usual":                    {payload: usual, passedOn: true},
		"unchanged inner":          {payload: withInner(func(m []byte) []byte { return m }), passedOn: true},
		"topic enforces gzip":      {payload: usual, change: enforce(Gzip), passedOn: true},
		"topic enforces snappy":    {payload: usual, change: enforce(Snappy)},
		"snappy in a gzip topic":   {payload: set(wrap(t, Snappy, message{magic: 1}, inner)), change: enforce(Gzip)},
		"plain in a gzip topic":    {payload: set(message{magic: 1, value: []byte("v")}), change: enforce(Gzip)},
		"LogAppendTime":            {payload: usual, change: func(r *ProduceRules) { r.TimestampType = LogAppendTime }},
		"no consumer":              {payload: usual, change: func(r *ProduceRules) { r.WantsWrapper = func(int) bool { return false } }},
		"nobody to ask":            {payload: usual, change: func(r *ProduceRules) { r.WantsWrapper = nil }},
		"too large for a fetch":    {payload: sentSet(1, set(logLines(1, 1, fastGzipMinFetch)...))},
		"magic 0":                  {payload: sentSet(0, set(logLines(0, 3, 100)...))},
		"two wrappers":             {payload: slices.Concat(sentSet(1, single), sentSet(1, single))},
		"gap in the offsets":       {payload: withInner(func(m []byte) []byte { m[7]++; return m })},
		"unknown attribute":        {payload: withInner(func(m []byte) []byte { m[atMsgAttrs] |= 0x40; return m })},
		"inner LogAppendTime":      {payload: withInner(func(m []byte) []byte { m[atMsgAttrs] |= msgAttrLogAppendTime; return m })},
		"null with length -2":      {payload: withInner(func(m []byte) []byte { m[len(m)-1]--; return m })},
		"bytes after a value":      {payload: withInner(func(m []byte) []byte { return append(m, 0) })},
		"padding after the inner":  {payload: sentSet(1, slices.Concat(inner, []byte{0}))},
		"bytes after the stream":   {payload: sentStream(1, slices.Concat(stream, []byte("trailing bytes")))},
		"stream without a trailer": {payload: sentStream(1, stream[:len(stream)-8])},
		"two gzip members":         {payload: sentStream(1, slices.Concat(messageset.Gzip(nil), stream))},
		"gzip header with a name":  {payload: sentStream(1, named.Bytes())},
	} {
		rules := tailedRules()
		if tc.change != nil {
			tc.change(&rules)
		}
		prepared, err := NewCodecs(0).PrepareProduce(tc.payload, rules)
		if err != nil || (prepared.Wrapper != nil) != tc.passedOn {
			t.Errorf("%s: a wrapper of %d bytes, %v", name, len(prepared.Wrapper), err)
		}
	}
}

// Asking uses up a part of the log's allowance, and the comparison that follows takes time.
func TestNobodyIsAskedForAPayloadOfAnotherShape(t *testing.T) {
	rules := tailedRules()
	rules.WantsWrapper = func(int) bool { t.Error("asked"); return false }
	one := sentSet(1, set(logLines(1, 1, 100)...))
	for _, payload := range [][]byte{sentSet(0, set(logLines(0, 1, 100)...)), slices.Concat(one, one)} {
		_, err := NewCodecs(0).PrepareProduce(payload, rules)
		must(t, err)
	}
}

func TestWrapperThatBecomesSeveralBatchesIsNotPassedOn(t *testing.T) {
	inner := set(logLines(1, 2, 50_000)...)
	stream, err := NewCodecs(0).compressTightly(Gzip, 1, inner, 0)
	must(t, err)
	payload, rules := sentStream(1, stream), tailedRules()
	rules.MaxBatchBytes = len(payload)
	prepared, err := NewCodecs(0).PrepareProduce(payload, rules)
	must(t, err)
	_, rest, err := Next(prepared.Batches)
	if err != nil || len(rest) == 0 || prepared.Wrapper != nil {
		t.Errorf("%d bytes after the first batch, a wrapper of %d bytes, %v", len(rest), len(prepared.Wrapper), err)
	}
}
