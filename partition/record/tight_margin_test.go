package record

import (
	"bytes"
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
)

// A client repeats a fetch or a produce that fails, so a hopeless one must not run the slow encoders.
func TestTightEncodersRunOnlyWithinTheirMargin(t *testing.T) {
	for _, c := range []struct {
		codec   Codec
		kind    string
		percent int // the default encoder's output, relative to the limit
		tried   bool
	}{
		{Gzip, "csv", 125, true},
		{Gzip, "csv", 135, false},
		{Gzip, "random", 195, true},
		{Gzip, "random", 205, false},
		{Snappy, "csv", 145, true},
		{Snappy, "csv", 155, false},
		{LZ4, "csv", 165, true},
		{LZ4, "csv", 175, false},
	} {
		runs := 0
		replaceTightEncoders(t, c.codec, func(_ *Codecs, _ int8, src []byte) ([]byte, error) {
			runs++
			return src, nil
		})
		codecs, value := NewCodecs(0), messageset.Document(c.kind, 50_000)
		batch, err := codecs.Build(nil, headerWith(c.codec), []Record{{Value: value}})
		must(t, err)
		limit := len(batch) * 100 / c.percent
		_, err = codecs.DownConvert(nil, batch, DownRules{MaxBytes: limit})
		must(t, err)
		_, err = codecs.recompress(batch, value, Compression{Enforced: true, Codec: c.codec}, limit)
		if !errors.Is(err, ErrTooLarge) {
			t.Errorf("%+v: recompression got %v", c, err)
		}
		_, err = codecs.buildWithin(nil, headerWith(c.codec), []Record{{Value: value}}, legacyLimit{maxBytes: limit})
		if !errors.Is(err, ErrTooLarge) {
			t.Errorf("%+v: conversion got %v", c, err)
		}
		if want := map[bool]int{true: 3}[c.tried]; runs != want {
			t.Errorf("%+v: %d runs, want %d", c, runs, want)
		}
	}
}

// The default encoder leaves such text uncompressed, and the tight ones gain more than on any other.
func TestMigratedTextWithoutRepetitionsIsDelivered(t *testing.T) {
	value := messageset.Document("random", 150_000)
	for i := range value {
		value[i] = 'a' + value[i]%26
	}
	c, set := NewCodecs(0), messageset.Strongest(0, int8(Gzip), value)
	batch, err := c.UpConvert(nil, set, 0)
	must(t, err)
	if got := consume(t, c, batch, DownRules{MaxBytes: len(set)}); len(got) != 1 {
		t.Errorf("a message of %d bytes that is stored in %d is not delivered", len(set), len(batch))
	}
}

// fixedWrapper is a WrapperCache that has the same wrapper for every batch.
type fixedWrapper []byte

func (f fixedWrapper) Append(dst []byte, _ Batch, _ int8) []byte { return append(dst, f...) }
func (fixedWrapper) Put(Batch, int8, []byte)                     {}

func TestRecordThatCannotFitIsCompressedOnce(t *testing.T) {
	marker := bytes.Repeat([]byte("first attempt "), 1000)
	rec := Record{Timestamp: NoTimestamp, Value: messageset.Document("csv", 50_000)}
	for name, c := range map[string]struct {
		magic   int8
		records []Record
		reused  bool
	}{
		"one record":     {0, []Record{rec}, true},
		"two records":    {0, []Record{rec, {Offset: 1, Timestamp: NoTimestamp}}, false},
		"another format": {1, []Record{rec}, false},
	} {
		codecs := NewCodecs(0)
		batch, err := codecs.Build(nil, headerWith(Gzip), c.records)
		must(t, err)
		cache := fixedWrapper(messageset.Message(0, c.magic, int8(Gzip), marker))
		down, err := codecs.DownConvert(nil, batch, DownRules{Magic: c.magic, MaxBytes: 1000, Cache: cache})
		must(t, err)
		if reused := bytes.Contains(down.Set, marker[:100]); reused != c.reused {
			t.Errorf("%s: reuse of the first wrapper is %t", name, reused)
		}
	}
}
