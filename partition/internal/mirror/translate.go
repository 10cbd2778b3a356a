package mirror

import (
	"bytes"
	"fmt"
	"math"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file brings the writes that a mirror forwards into a form that the source cluster accepts. A lane is the
// queue of one partition's writes (lane.go), and a run is those of them that are sent as one batch.

// The first versions of Produce with a feature.
const (
	produceWithTimestamps = 2
	produceWithBatches    = 3
	produceWithZstd       = 7
	// produceOfKafka4 is offered by brokers that take no message sets. It is also the last with topic names.
	produceOfKafka4 = 12
)

var errHeaders = fmt.Errorf("%w: the mirror's source cannot store headers: send them after the promotion", record.ErrUnsupportedFormat)

// formatLimits is what a lane knows about the source's partition. A broker may offer more than a topic can store,
// which only its refusals show.
type formatLimits struct {
	produceVersion int16 // the broker's highest, up to produceOfKafka4
	known          bool  // produceVersion is set
	noBatches      bool
	noZstd         bool
}

func (f formatLimits) lacksSequences() bool {
	return f.known && f.batchless()
}

func (f formatLimits) batchless() bool { return f.noBatches || f.produceVersion < produceWithBatches }

// versionFor returns the version of the request for a write. An old producer's message set stays one if it can.
func (f formatLimits) versionFor(w *Write) int16 {
	staysMessageSet := w.MessageSet != nil && f.produceVersion < produceOfKafka4
	switch {
	case f.batchless(), staysMessageSet:
		return min(f.produceVersion, produceWithTimestamps)
	case f.noZstd:
		return min(f.produceVersion, produceWithZstd-1)
	}
	return f.produceVersion
}

// encoding is how the writes of one request are sent.
type encoding struct {
	version int16
	own     state.ProducerRange // the IDs that cannot be mistaken for those of the source's producers
}

// keepsProducer reports whether the source checks the sequence of a write. Such a batch is never merged.
func (e encoding) keepsProducer(w *Write) bool {
	return e.version >= produceWithBatches && e.own.Contains(w.Batch.ProducerID())
}

// encode returns the records of a run, whose writes have the same codec.
func (e encoding) encode(run []*Write) (data []byte, err error) {
	first, magic := run[0], int8(2)
	if e.version < produceWithBatches {
		magic = int8(e.version / produceWithTimestamps)
	}
	sentMagic, _, isSet := record.PeekEncoding(first.MessageSet)
	if isSet && len(run) == 1 && magic < 2 && sentMagic <= magic {
		return first.MessageSet, nil
	}
	header := plainHeader(first.Batch.Codec())
	if header.Codec == record.Zstd && e.version < produceWithZstd {
		header.Codec = record.Gzip
	}
	if e.keepsProducer(first) {
		header.ProducerID, header.ProducerEpoch, header.BaseSequence = first.Batch.ProducerID(), first.Batch.ProducerEpoch(), first.Batch.BaseSequence()
	}
	// A message set has no producer ID anyway.
	dropsProducer := magic == 2 && header.ProducerID != first.Batch.ProducerID()
	data = first.Batch
	if len(run) > 1 || header.Codec != first.Batch.Codec() || dropsProducer {
		if data, err = rebuild(run, header, 0); err != nil {
			return nil, err
		}
	}
	if magic == 2 {
		return data, nil
	}
	return messageSet(data, magic)
}

func plainHeader(codec record.Codec) record.BatchHeader {
	h := record.PlainHeader()
	h.Codec = codec
	return h
}

// rebuild returns one batch with the records of a run, except for the first skip.
func rebuild(run []*Write, h record.BatchHeader, skip int) ([]byte, error) {
	var records []record.Record
	for _, w := range run {
		err := eachRecord(w.Batch, func(r *record.Record) error {
			own := record.Record{Offset: id.Offset(len(records) - skip), Timestamp: r.Timestamp, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
			if r.HeaderCount() > 0 {
				own.SetHeaders(r.Headers())
			}
			records = append(records, own)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	c := codecs.Get().(*record.Codecs)
	defer codecs.Put(c)
	return c.Build(nil, h, records[skip:])
}

// checkNoHeaders returns errHeaders if a record of a batch has any.
func checkNoHeaders(b record.Batch) error {
	return eachRecord(b, func(r *record.Record) error {
		if r.HeaderCount() > 0 {
			return errHeaders
		}
		return nil
	})
}

func messageSet(b record.Batch, magic int8) ([]byte, error) {
	if err := checkNoHeaders(b); err != nil {
		return nil, err
	}
	c := codecs.Get().(*record.Codecs)
	defer codecs.Put(c)
	down, err := c.DownConvert(nil, b, record.DownRules{Magic: magic, MaxBytes: math.MaxInt32, AtLeastOne: true})
	return down.Set, err
}
