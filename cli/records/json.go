// Package records converts records to and from the text formats of `consume`, `produce` and
// `log dump`.
package records

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/base/terminal"
)

// jsonRecord is a line of `consume --format json`.
type jsonRecord struct {
	Topic     string `json:"topic"`
	Partition *int32 `json:"partition"`
	Offset    int64  `json:"offset"`
	Timestamp *int64 `json:"timestamp"` // milliseconds
	Pair
	Headers []Pair `json:"headers,omitempty"`
}

// Pair is a key and a value. A JSON string cannot hold invalid UTF-8, so such data also appears
// in base64, which takes precedence on input.
type Pair struct {
	Key         *string `json:"key"`
	Value       *string `json:"value"`
	KeyBase64   []byte  `json:"keyBase64,omitempty"`
	ValueBase64 []byte  `json:"valueBase64,omitempty"`
}

// PairOf returns the JSON form of a key and a value.
func PairOf(key, value []byte) Pair {
	p := Pair{Key: text(key), Value: text(value)}
	if !utf8.Valid(key) {
		p.KeyBase64 = key
	}
	if !utf8.Valid(value) {
		p.ValueBase64 = value
	}
	return p
}

// inputRecord is a line of `consume --format json`, of `log dump --records -o json`, or of a
// download from the console.
type inputRecord struct {
	Topic, Marker      string
	Partition          *int32
	Offset, ProducerID int64
	Timestamp          *int64
	inputPair
	Headers        []inputPair
	HeadersLeftOut int
}

type inputPair struct {
	Key, Value             inputBytes
	KeyBase64, ValueBase64 []byte
}

func (p inputPair) bytes() (key, value []byte) {
	key, value = p.KeyBase64, p.ValueBase64
	if key == nil {
		key = p.Key.data
	}
	if value == nil {
		value = p.Value.data
	}
	return key, value
}

// inputBytes is null, a string, or {"base64": ...} as the console writes binary data.
type inputBytes struct {
	data    []byte
	present bool // the field appears, even if it is null
}

func (b *inputBytes) UnmarshalJSON(data []byte) error {
	*b = inputBytes{present: true}
	var plain *string
	var binary map[string][]byte
	switch {
	case json.Unmarshal(data, &plain) == nil:
		if plain != nil {
			b.data = []byte(*plain)
		}
	case json.Unmarshal(data, &binary) == nil && len(binary) == 1 && binary["base64"] != nil:
		b.data = binary["base64"]
	default:
		return errors.New(`a key or value must be a string, null or {"base64": "..."}`)
	}
	return nil
}

// MarkerLine is the error for a transaction marker in a log dump: commit or abort.
type MarkerLine string

func (m MarkerLine) Error() string { return string(m) + " marker" }

func text(b []byte) *string {
	if b == nil {
		return nil
	}
	return new(string(b))
}

func printJSON(w *bufio.Writer, r *kgo.Record) error {
	ms := r.Timestamp.UnixMilli()
	v := jsonRecord{Topic: r.Topic, Partition: &r.Partition, Offset: r.Offset, Timestamp: &ms, Pair: PairOf(r.Key, r.Value)}
	for _, h := range r.Headers {
		v.Headers = append(v.Headers, PairOf([]byte(h.Key), h.Value))
	}
	return terminal.NewJSONEncoder(w).Encode(v)
}

// ErrNoValue accompanies the record of a line that is valid, but has no field for its value.
var ErrNoValue = errors.New(`it has no "value"; to delete its key, write "value": null or add --tombstone`)

// ParseJSON rejects unknown fields: an application's own JSON would otherwise become a tombstone.
func ParseJSON(line []byte) (*kgo.Record, error) {
	var v *inputRecord
	dec := json.NewDecoder(bytes.NewReader(line))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&v); err != nil {
		return nil, err
	}
	if v == nil || !utf8.Valid(line) || len(bytes.TrimSpace(line[dec.InputOffset():])) > 0 {
		return nil, errors.New("expected one object in UTF-8")
	}
	switch {
	case v.Marker == "commit" || v.Marker == "abort":
		return nil, MarkerLine(v.Marker)
	case v.Marker != "":
		return nil, errors.New("a marker must be commit or abort")
	case v.HeadersLeftOut > 0:
		return nil, errors.New("the console omitted some of its headers; export it with consume")
	}
	r := &kgo.Record{Partition: -1}
	if v.Partition != nil {
		r.Partition = *v.Partition
	}
	r.Key, r.Value = v.bytes()
	if v.Timestamp != nil {
		r.Timestamp = time.UnixMilli(max(*v.Timestamp, -1)) // -1 means none, as in the oldest message format
	}
	for _, h := range v.Headers {
		key, value := h.bytes()
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(key), Value: value})
	}
	if !v.Value.present && v.ValueBase64 == nil {
		return r, ErrNoValue
	}
	return r, nil
}
