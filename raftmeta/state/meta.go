package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// meta is the singleton row of cluster-wide values. The tag of each field names its only writer.
type meta struct {
	ClusterID       string               `owner:"clusterOwner"`
	Level           uint32               `owner:"clusterOwner"`
	ZXID            id.ZXID              `owner:"applying"`
	ClockMs         int64                `owner:"State"` // cluster time, from the bootstrap
	WallMs          int64                `owner:"State"` // of the last entry
	NextProducer    int64                `owner:"transactionsOwner"`
	NextSession     int64                `owner:"znodesOwner"`
	ControllerEpoch int32                `owner:"clusterOwner"`
	Controller      id.BrokerID          `owner:"clusterOwner"`
	ControllerTerm  id.Term              `owner:"clusterOwner"`
	Note            string               `owner:"clusterOwner"` // set only by upgrade tests; see level_next.go
	Recoveries      Recoveries           `owner:"clusterOwner"`
	Backup          *statepb.BackupState `owner:"backupOwner"`  // immutable; nil until it is set
	MemberViews     bool                 `owner:"clusterOwner"` // see View.DefaultLegacyAssignment
}

func (m *meta) encode(e *enc) {
	e.str(1, m.ClusterID)
	e.u64(2, uint64(m.Level))
	e.i64(3, int64(m.ZXID))
	e.i64(4, m.ClockMs)
	e.i64(5, m.WallMs)
	e.i64(6, m.NextProducer)
	e.i64(7, m.NextSession)
	e.i64(8, int64(m.ControllerEpoch))
	e.i64(9, int64(m.Controller))
	e.u64(10, uint64(m.ControllerTerm))
	e.str(11, m.Note)
	for _, at := range m.Recoveries {
		e.u64(12, uint64(at))
	}
	e.message(13, m.Backup)
	e.flag(20, m.MemberViews)
}

func (m *meta) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			m.ClusterID = d.str()
		case 2:
			m.Level = uint32(d.u64())
		case 3:
			m.ZXID = id.ZXID(d.i64())
		case 4:
			m.ClockMs = d.i64()
		case 5:
			m.WallMs = d.i64()
		case 6:
			m.NextProducer = d.i64()
		case 7:
			m.NextSession = d.i64()
		case 8:
			m.ControllerEpoch = d.i32()
		case 9:
			m.Controller = id.BrokerID(d.i32())
		case 10:
			m.ControllerTerm = id.Term(d.u64())
		case 11:
			m.Note = d.str()
		case 12:
			m.Recoveries = append(m.Recoveries, id.Index(d.u64()))
		case 13:
			m.Backup = decMessage(d, &statepb.BackupState{})
		case 20:
			m.MemberViews = d.flag()
		default:
			d.unknown()
		}
	}
}
