package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// jsonRecord is a line of `consume --format json` and of `produce --format json`.
type jsonRecord struct {
	Topic     string `json:"topic"`
	Partition *int32 `json:"partition"`
	Offset    int64  `json:"offset"`
	Timestamp *int64 `json:"timestamp"` // milliseconds
	jsonPair
	Headers []jsonPair `json:"headers,omitempty"`
}

// jsonPair is a key and a value. A JSON string cannot hold invalid UTF-8, so such data also appears in base64, which takes precedence on input.
type jsonPair struct {
	Key         *string `json:"key"`
	Value       *string `json:"value"`
	KeyBase64   []byte  `json:"keyBase64,omitempty"`
	ValueBase64 []byte  `json:"valueBase64,omitempty"`
}

func pairOf(key, value []byte) jsonPair {
	p := jsonPair{Key: text(key), Value: text(value)}
	if !utf8.Valid(key) {
		p.KeyBase64 = key
	}
	if !utf8.Valid(value) {
		p.ValueBase64 = value
	}
	return p
}

func (p jsonPair) bytes() (key, value []byte) {
	key, value = p.KeyBase64, p.ValueBase64
	if key == nil && p.Key != nil {
		key = []byte(*p.Key)
	}
	if value == nil && p.Value != nil {
		value = []byte(*p.Value)
	}
	return key, value
}

func text(b []byte) *string {
	if b == nil {
		return nil
	}
	s := string(b)
	return &s
}

func printJSON(w *bufio.Writer, r *kgo.Record) error {
	ms := r.Timestamp.UnixMilli()
	v := jsonRecord{Topic: r.Topic, Partition: &r.Partition, Offset: r.Offset, Timestamp: &ms, jsonPair: pairOf(r.Key, r.Value)}
	for _, h := range r.Headers {
		v.Headers = append(v.Headers, pairOf([]byte(h.Key), h.Value))
	}
	return json.NewEncoder(w).Encode(v)
}

// parseJSON rejects unknown fields: an application's own JSON would otherwise become a tombstone.
func parseJSON(line []byte) (*kgo.Record, error) {
	var v *jsonRecord
	dec := json.NewDecoder(bytes.NewReader(line))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&v); err != nil {
		return nil, err
	}
	if v == nil || !utf8.Valid(line) || len(bytes.TrimSpace(line[dec.InputOffset():])) > 0 {
		return nil, errors.New("expected one object in UTF-8")
	}
	r := &kgo.Record{Partition: -1}
	if v.Partition != nil {
		r.Partition = *v.Partition
	}
	r.Key, r.Value = v.bytes()
	if v.Timestamp != nil && *v.Timestamp >= 0 { // the oldest message format has none
		r.Timestamp = time.UnixMilli(*v.Timestamp)
	}
	for _, h := range v.Headers {
		key, value := h.bytes()
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(key), Value: value})
	}
	return r, nil
}
