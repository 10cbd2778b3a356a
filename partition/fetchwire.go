package partition

import (
	"encoding/binary"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Piece is one partition's records, to be sent without copying at position At of a response.
type Piece struct {
	At      int
	Records []byte
	File    *Stretch // in place of Records
}

// Size is how many bytes the records have.
func (p *Piece) Size() int {
	if p.File != nil {
		return p.File.Size
	}
	return len(p.Records)
}

// AppendFetchResponse encodes a Fetch response body (v0 to v18) like kmsg, except that it appends
// the records to pieces instead of copying them. files is nil, or has an entry per partition that
// is set if its records are in a file. SnapshotId is never encoded.
func AppendFetchResponse(dst []byte, res *kmsg.FetchResponse, files []*Stretch, pieces []Piece) ([]byte, []Piece) {
	w := fetchWriter{dst: dst, files: files, pieces: pieces, version: res.Version, flexible: res.IsFlexible()}
	if w.version >= 1 {
		w.int32(res.ThrottleMillis)
	}
	if w.version >= 7 {
		w.int16(res.ErrorCode)
		w.int32(res.SessionID)
	}
	w.length(len(res.Topics))
	for t := range res.Topics {
		topic := &res.Topics[t]
		if w.version >= 13 {
			w.dst = append(w.dst, topic.TopicID[:]...)
		} else {
			w.string(topic.Topic)
		}
		w.length(len(topic.Partitions))
		for p := range topic.Partitions {
			w.partition(&topic.Partitions[p])
		}
		w.tags(nil)
	}
	w.end(res)
	return w.dst, w.pieces
}

type fetchWriter struct {
	dst      []byte
	files    []*Stretch // of the partitions that are still to come
	pieces   []Piece
	version  int16
	flexible bool
}

func (w *fetchWriter) partition(p *kmsg.FetchResponseTopicPartition) {
	w.int32(p.Partition)
	w.int16(p.ErrorCode)
	w.int64(p.HighWatermark)
	if w.version >= 4 {
		w.int64(p.LastStableOffset)
	}
	if w.version >= 5 {
		w.int64(p.LogStartOffset)
	}
	if w.version >= 4 {
		if p.AbortedTransactions == nil {
			w.length(-1)
		} else {
			w.length(len(p.AbortedTransactions))
		}
		for _, t := range p.AbortedTransactions {
			w.int64(t.ProducerID)
			w.int64(t.FirstOffset)
			w.tags(nil)
		}
	}
	if w.version >= 11 {
		w.int32(p.PreferredReadReplica)
	}
	piece := Piece{Records: p.RecordBatches}
	if len(w.files) > 0 {
		piece.File, w.files = w.files[0], w.files[1:]
	}
	if size := piece.Size(); size > 0 {
		w.length(size)
		piece.At = len(w.dst)
		w.pieces = append(w.pieces, piece)
	} else if p.RecordBatches == nil {
		w.length(-1)
	} else {
		w.length(0)
	}
	if !w.flexible {
		return
	}
	diverges := p.DivergingEpoch.Epoch != -1 || p.DivergingEpoch.EndOffset != -1
	namesLeader := p.CurrentLeader.LeaderID != -1 || p.CurrentLeader.LeaderEpoch != -1
	// The tagged fields begin with their count, which is written as one byte and raised for each known field.
	count := len(w.dst)
	w.dst = append(w.dst, byte(p.UnknownTags.Len()))
	if diverges {
		w.dst[count]++
		w.dst = append(w.dst, 0, 13) // tag 0, of 13 bytes
		w.int32(p.DivergingEpoch.Epoch)
		w.int64(p.DivergingEpoch.EndOffset)
		w.tags(nil)
	}
	if namesLeader {
		w.dst[count]++
		w.dst = append(w.dst, 1, 9) // tag 1, of 9 bytes
		w.int32(p.CurrentLeader.LeaderID)
		w.int32(p.CurrentLeader.LeaderEpoch)
		w.tags(nil)
	}
	w.dst = p.UnknownTags.AppendEach(w.dst)
}

// end writes the response's tagged fields.
func (w *fetchWriter) end(res *kmsg.FetchResponse) {
	if !w.flexible {
		return
	}
	if len(res.Brokers) == 0 {
		w.tags(&res.UnknownTags)
		return
	}
	w.dst = binary.AppendUvarint(w.dst, uint64(res.UnknownTags.Len()+1))
	list := fetchWriter{flexible: true}
	list.length(len(res.Brokers))
	for i := range res.Brokers {
		b := &res.Brokers[i]
		list.int32(b.NodeID)
		list.string(b.Host)
		list.int32(b.Port)
		if b.Rack == nil {
			list.length(-1)
		} else {
			list.string(*b.Rack)
		}
		list.tags(nil)
	}
	w.dst = append(w.dst, 0) // tag 0
	w.dst = binary.AppendUvarint(w.dst, uint64(len(list.dst)))
	w.dst = res.UnknownTags.AppendEach(append(w.dst, list.dst...))
}

func (w *fetchWriter) int16(v int16) { w.dst = binary.BigEndian.AppendUint16(w.dst, uint16(v)) }
func (w *fetchWriter) int32(v int32) { w.dst = binary.BigEndian.AppendUint32(w.dst, uint32(v)) }
func (w *fetchWriter) int64(v int64) { w.dst = binary.BigEndian.AppendUint64(w.dst, uint64(v)) }

// length is that of an array or of bytes; -1 is null.
func (w *fetchWriter) length(n int) {
	if w.flexible {
		w.dst = binary.AppendUvarint(w.dst, uint64(n+1))
		return
	}
	w.int32(int32(n))
}

func (w *fetchWriter) string(s string) {
	if w.flexible {
		w.length(len(s))
	} else {
		w.int16(int16(len(s)))
	}
	w.dst = append(w.dst, s...)
}

func (w *fetchWriter) tags(tags *kmsg.Tags) {
	switch {
	case !w.flexible:
	case tags == nil:
		w.dst = append(w.dst, 0)
	default:
		w.dst = binary.AppendUvarint(w.dst, uint64(tags.Len()))
		w.dst = tags.AppendEach(w.dst)
	}
}

// Buffers interleaves the encoded response out with its in-memory pieces.
func Buffers(out []byte, pieces []Piece) net.Buffers {
	all, from := make(net.Buffers, 0, 2*len(pieces)+1), 0
	for _, p := range pieces {
		all, from = append(all, out[from:p.At:p.At], p.Records), p.At
	}
	return append(all, out[from:])
}
