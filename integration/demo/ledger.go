package main

import (
	"fmt"
	"hash/crc32"
	"sync"
)

// ledger records every line that is sent, acknowledged and received. Keys are 1, 2, ... in send
// order. At about 30 bytes per line, millions of lines fit in memory. It is safe for concurrent use.
type ledger struct {
	mu      sync.Mutex
	sent    []digest // by key-1
	parts   []partitionLedger
	byOwner []int64 // records received by each member

	acked, unknownAcks      int64
	received, redelivered   int64 // distinct offsets; repeated deliveries of an offset
	corrupt, unknownRecords int64 // wrong content for its key; keys that were never sent
	twoKeys                 int64 // offsets seen with two different keys
	firstFault              string
}

// digest is the length and CRC32 (IEEE) of a value.
type digest struct {
	length int32
	crc    uint32
}

// partitionLedger holds, by offset, the key that was acked and the key that arrived there; 0 for none.
type partitionLedger struct{ acked, got []uint32 }

func newLedger(partitions, members int, expected int) *ledger {
	return &ledger{sent: make([]digest, 0, expected), parts: make([]partitionLedger, partitions), byOwner: make([]int64, members)}
}

// send records the next line. It must be called before the line is produced.
func (l *ledger) send(line []byte) {
	d := digest{int32(len(line)), crc32.ChecksumIEEE(line)}
	l.mu.Lock()
	l.sent = append(l.sent, d)
	l.mu.Unlock()
}

// set grows s to hold i and stores v there; it returns what was there.
func set(s *[]uint32, i int64, v uint32) (old uint32) {
	if i >= int64(len(*s)) {
		*s = append(*s, make([]uint32, i+1-int64(len(*s)))...)
	}
	old, (*s)[i] = (*s)[i], v
	return old
}

// valid reports whether the partition, offset and key are in range. Invalid records are counted but
// not stored.
func (l *ledger) valid(partition int, offset int64, key uint64) bool {
	return partition >= 0 && partition < len(l.parts) && offset >= 0 && offset < 1<<31 && key >= 1 && key <= uint64(len(l.sent))
}

// ack records an acknowledgement to the producer.
func (l *ledger) ack(partition int, offset int64, key uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.valid(partition, offset, key) {
		l.unknownAcks++
		l.fault("ack of key %d at %d/%d, which was not sent", key, partition, offset)
		return
	}
	l.acked++
	if old := set(&l.parts[partition].acked, offset, uint32(key)); old != 0 && old != uint32(key) {
		l.twoKeys++
		l.fault("partition %d offset %d was acked for keys %d and %d", partition, offset, old, key)
	}
}

// receive records a delivery to a member.
func (l *ledger) receive(member, partition int, offset int64, key uint64, d digest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.valid(partition, offset, key) {
		l.unknownRecords++
		l.fault("received key %d at %d/%d, which was not sent", key, partition, offset)
		return
	}
	l.byOwner[member]++
	if want := l.sent[key-1]; want != d {
		l.corrupt++
		l.fault("key %d at %d/%d has length %d and CRC %08x, sent were %d and %08x",
			key, partition, offset, d.length, d.crc, want.length, want.crc)
	}
	switch old := set(&l.parts[partition].got, offset, uint32(key)); old {
	case 0:
		l.received++
	case uint32(key):
		l.redelivered++
	default:
		l.twoKeys++
		l.fault("partition %d offset %d was received with keys %d and %d", partition, offset, old, key)
	}
}

// fault keeps the first violation for the report. The caller holds mu.
func (l *ledger) fault(format string, args ...any) {
	if l.firstFault == "" {
		l.firstFault = fmt.Sprintf(format, args...)
	}
}

// counts returns the running totals for the progress line.
func (l *ledger) counts() (sent, acked, received int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return int64(len(l.sent)), l.acked, l.received
}

// totals summarizes the ledger at the end of a run.
type totals struct {
	sent, acked, received, lost            int64
	keysTwice, redelivered                 int64 // keys at two offsets; deliveries beyond the first of an offset
	unacked                                int64 // received without an ack, which is legitimate only for failed lines
	corrupt, unknownRecords, contradictory int64
	members                                []int64
	firstFault                             string
}

// bad reports whether a delivery guarantee was violated.
func (a totals) bad() bool {
	return a.lost > 0 || a.keysTwice > 0 || a.corrupt > 0 || a.unknownRecords > 0 || a.contradictory > 0 || a.acked != a.sent
}

// total reconciles acknowledgements with deliveries.
func (l *ledger) total() totals {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := totals{sent: int64(len(l.sent)), acked: l.acked, received: l.received, redelivered: l.redelivered, corrupt: l.corrupt,
		unknownRecords: l.unknownRecords + l.unknownAcks, contradictory: l.twoKeys, members: append([]int64(nil), l.byOwner...)}
	offsets := make([]uint32, len(l.sent)+1) // by key, how many offsets hold it
	for n, p := range l.parts {
		for o := range max(len(p.acked), len(p.got)) {
			acked, got := at(p.acked, o), at(p.got, o)
			if acked != 0 && got == 0 {
				a.lost++
				l.fault("key %d was acked at %d/%d and never received", acked, n, o)
			}
			if acked == 0 && got != 0 {
				a.unacked++
			}
			if acked != 0 && got != 0 && acked != got {
				a.contradictory++
				l.fault("partition %d offset %d was acked for key %d and received with key %d", n, o, acked, got)
			}
			key := max(acked, got)
			if offsets[key]++; key != 0 && offsets[key] == 2 {
				a.keysTwice++
				l.fault("key %d is at two offsets, one of them %d/%d", key, n, o)
			}
		}
	}
	a.firstFault = l.firstFault
	return a
}

func at(s []uint32, i int) uint32 {
	if i < len(s) {
		return s[i]
	}
	return 0
}
