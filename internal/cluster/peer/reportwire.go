package peer

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Report is the heartbeat that a broker sends to the Raft leader every lease.ReportEvery. In response the leader
// renews the broker's lease, its time-limited permission to lead partitions, once a quorum has confirmed its own term.
type Report struct {
	Broker  id.BrokerID
	Epoch   id.BrokerEpoch
	Applied id.Index // metadata index that the broker's replicas have acted on
	// Voted is the Raft term that the sender confirmed when it created the report, or 0. It saves
	// the leader from asking this voter when it confirms its leadership.
	Voted    id.Term
	Sessions []id.SessionID // ZooKeeper sessions active since the last acknowledged report
	// Earlier holds the idle times of sessions last active before a gap in the reports. They are
	// not in Sessions.
	Earlier map[id.SessionID]time.Duration
}

// ReportReply acknowledges a Report. It implies that the leader confirmed its leadership after the
// report was created, and renewed the reported sessions.
type ReportReply struct {
	Term    id.Term
	ClockMs int64 // cluster clock
	Granted bool  // lease granted; withheld while the broker has not applied a loss of leadership
}

const reportVersion = 2

// The wire format has unused fields, which are zero: 16 bytes after the sessions of a report, and 8 at the
// end of a reply.
const unusedInReport, unusedInReply = 16, 8

func (r *Report) encode() []byte {
	b := []byte{reportVersion}
	b = binary.BigEndian.AppendUint32(b, uint32(r.Broker))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Epoch))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Applied))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Voted))
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.Sessions)))
	for _, s := range r.Sessions {
		b = binary.BigEndian.AppendUint64(b, uint64(s))
	}
	b = append(b, make([]byte, unusedInReport)...)
	// Earlier is an optional trailer.
	if len(r.Earlier) == 0 {
		return b
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.Earlier)))
	for s, age := range r.Earlier {
		b = appendAge(binary.BigEndian.AppendUint64(b, uint64(s)), age)
	}
	return b
}

func appendAge(b []byte, age time.Duration) []byte {
	return binary.BigEndian.AppendUint32(b, uint32(min(max(age, 0)/time.Millisecond, 1<<32-1)))
}

func decodeReport(b []byte) (*Report, error) {
	d := &reader{b: b}
	if v := d.uint8(); v != reportVersion {
		return nil, fmt.Errorf("report of version %d", v)
	}
	r := &Report{Broker: id.BrokerID(int32(d.uint32())), Epoch: id.BrokerEpoch(d.uint64()), Applied: id.Index(d.uint64()),
		Voted: id.Term(d.uint64())}
	for range d.count(8) {
		r.Sessions = append(r.Sessions, id.SessionID(d.uint64()))
	}
	for range unusedInReport {
		isZero := d.uint8() == 0
		d.bad = d.bad || !isZero
	}
	if len(d.b) > 0 {
		r.Earlier = map[id.SessionID]time.Duration{}
		for range d.count(8 + 4) {
			s := id.SessionID(d.uint64())
			r.Earlier[s] = time.Duration(d.uint32()) * time.Millisecond
		}
		d.bad = d.bad || len(r.Earlier) == 0
	}
	if d.bad || len(d.b) > 0 {
		return nil, fmt.Errorf("malformed report of %d bytes", len(b))
	}
	return r, nil
}

func (r *ReportReply) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{reportVersion}, uint64(r.Term))
	b = binary.BigEndian.AppendUint64(b, uint64(r.ClockMs))
	return append(append(b, flag(r.Granted)), make([]byte, unusedInReply)...)
}

func flag(set bool) byte {
	if set {
		return 1
	}
	return 0
}

func decodeReportReply(b []byte) (ReportReply, error) {
	d := &reader{b: b}
	v := d.uint8()
	r := ReportReply{Term: id.Term(d.uint64()), ClockMs: int64(d.uint64()), Granted: d.uint8() == 1}
	d.uint64() // unused
	if d.bad || v != reportVersion {
		return ReportReply{}, fmt.Errorf("malformed reply to a report (%d bytes, version %d)", len(b), v)
	}
	return r, nil
}
