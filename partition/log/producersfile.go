package log

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A producers file is a snapshot of a log's idempotent producers (producers.go), like Kafka's .snapshot file. It is
// named by an offset, and describes the batches below that offset. This file encodes, decodes and removes such files.

// A producers file: "BPS1", CRC-32C of the rest, count; per producer, ids ascending: id 8, epoch 2, lastSeen 8,
// batches 1; per batch: firstSeq 4, lastSeq 4, base 8, last 8, timestamp 8. Big-endian.
//
// A log that has had a transaction writes "BPS2", which has more: per producer, before its batches, the
// coordinator epoch 4 of its last marker and the first offset 8 of its open transaction (-1: none); and at the end
// a count of ended transactions, with first offset 8 and marker 8 of each. Builds that read only BPS1 serve no
// cluster with transactions.
const (
	producersMagic         = "BPS1"
	producersMagicWithTxns = "BPS2"
	producersHeader        = 12
	producerSize           = 19
	producerTxnSize        = 12
	producerBatchSize      = 32
	producersCRCOffset     = 4
	endedTransactionSize   = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// producerSnapshot is the producer state at an offset, as in a producers file.
type producerSnapshot struct {
	producers     producers
	transactional bool // the log has had a transaction
	ended         []endedTransaction
}

func (s producerSnapshot) encode() []byte {
	magic := producersMagic
	if s.transactional {
		magic = producersMagicWithTxns
	}
	out := append([]byte(magic), 0, 0, 0, 0)
	out = binary.BigEndian.AppendUint32(out, uint32(len(s.producers)))
	for _, pid := range slices.Sorted(maps.Keys(s.producers)) {
		p := s.producers[pid]
		out = binary.BigEndian.AppendUint64(out, uint64(pid))
		out = binary.BigEndian.AppendUint16(out, uint16(p.epoch))
		out = binary.BigEndian.AppendUint64(out, uint64(p.lastSeen))
		out = append(out, byte(len(p.batches)))
		if s.transactional {
			first := id.Offset(-1)
			if p.open != nil {
				first = p.open.first
			}
			out = binary.BigEndian.AppendUint32(out, uint32(p.coordinator))
			out = binary.BigEndian.AppendUint64(out, uint64(first))
		}
		for _, b := range p.batches {
			out = binary.BigEndian.AppendUint32(out, uint32(b.firstSeq))
			out = binary.BigEndian.AppendUint32(out, uint32(b.lastSeq))
			out = binary.BigEndian.AppendUint64(out, uint64(b.base))
			out = binary.BigEndian.AppendUint64(out, uint64(b.last))
			out = binary.BigEndian.AppendUint64(out, uint64(b.timestamp))
		}
	}
	if s.transactional {
		out = binary.BigEndian.AppendUint32(out, uint32(len(s.ended)))
		for _, e := range s.ended {
			out = binary.BigEndian.AppendUint64(out, uint64(e.first))
			out = binary.BigEndian.AppendUint64(out, uint64(e.marker))
		}
	}
	binary.BigEndian.PutUint32(out[producersCRCOffset:], crc32.Checksum(out[producersCRCOffset+4:], castagnoli))
	return out
}

// decodeSnapshot is false for anything encode did not write.
func decodeSnapshot(p []byte) (s producerSnapshot, ok bool) {
	if len(p) < producersHeader ||
		binary.BigEndian.Uint32(p[producersCRCOffset:]) != crc32.Checksum(p[producersCRCOffset+4:], castagnoli) {
		return s, false
	}
	switch string(p[:producersCRCOffset]) {
	case producersMagic:
	case producersMagicWithTxns:
		s.transactional = true
	default:
		return s, false
	}
	n := binary.BigEndian.Uint32(p[8:])
	p = p[producersHeader:]
	s.producers = producers{}
	for range n {
		if len(p) < producerSize {
			return s, false
		}
		pr := &producer{epoch: int16(binary.BigEndian.Uint16(p[8:])), lastSeen: int64(binary.BigEndian.Uint64(p[10:])),
			coordinator: -1}
		s.producers[int64(binary.BigEndian.Uint64(p))] = pr
		batches := int(p[18])
		p = p[producerSize:]
		if s.transactional {
			if len(p) < producerTxnSize {
				return s, false
			}
			pr.coordinator = int32(binary.BigEndian.Uint32(p))
			if first := id.Offset(binary.BigEndian.Uint64(p[4:])); first >= 0 {
				pr.open = &openTransaction{first: first}
			}
			p = p[producerTxnSize:]
		}
		if batches > rememberedBatches || len(p) < batches*producerBatchSize {
			return s, false
		}
		for range batches {
			pr.batches = append(pr.batches, producerBatch{
				firstSeq: int32(binary.BigEndian.Uint32(p)), lastSeq: int32(binary.BigEndian.Uint32(p[4:])),
				base: id.Offset(binary.BigEndian.Uint64(p[8:])), last: id.Offset(binary.BigEndian.Uint64(p[16:])),
				timestamp: int64(binary.BigEndian.Uint64(p[24:])),
			})
			p = p[producerBatchSize:]
		}
	}
	if s.transactional {
		if len(p) < 4 || len(p) != 4+int(binary.BigEndian.Uint32(p))*endedTransactionSize {
			return s, false
		}
		for p = p[4:]; len(p) > 0; p = p[endedTransactionSize:] {
			s.ended = append(s.ended,
				endedTransaction{id.Offset(binary.BigEndian.Uint64(p)), id.Offset(binary.BigEndian.Uint64(p[8:]))})
		}
	}
	return s, len(p) == 0
}

// removeSnapshotsAbove durably removes the producers files that describe batches from an offset on.
func (d logFiles) removeSnapshotsAbove(end id.Offset) error {
	offsets, err := offsetsOf(d.fs, d.dir, producersSuffix)
	if err != nil {
		return err
	}
	offsets = slices.DeleteFunc(offsets, func(o id.Offset) bool { return o <= end })
	if len(offsets) == 0 {
		return nil
	}
	for _, o := range offsets {
		err := removeFiles(d.fs, d.dir, o, producersSuffix)
		if err != nil {
			return err
		}
	}
	return d.fs.SyncDir(d.dir)
}

// pruneProducers removes the snapshots that are not at the base of one of v's segments. A truncation needs only
// those, because it replays the batches of its segment.
func (d logFiles) pruneProducers(v *version) error {
	offsets, err := offsetsOf(d.fs, d.dir, producersSuffix)
	if err != nil {
		return err
	}
	for _, o := range offsets {
		_, sealed := slices.BinarySearchFunc(v.sealed, o, compareBase)
		if !sealed && o != v.active.base {
			if err := d.fs.Remove(segmentPath(d.dir, o, producersSuffix)); err != nil {
				return err
			}
		}
	}
	return nil
}
