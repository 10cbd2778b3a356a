package state

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// Fence blocks one connection at one broker from fetching a partition.
type Fence struct {
	Broker    id.BrokerID
	Epoch     id.BrokerEpoch
	Conn      uint64
	Topic     string
	Partition int32
	Group     string
	Member    string // consumer id whose connection it was
}

func fenceKey(b id.BrokerID, conn uint64, topic string, partition int32) string {
	return keyU32(uint32(b)) + keyU64(conn) + keyU32(uint32(partition)) + topic
}

func (f *Fence) encode(e *enc) {
	e.i64(1, int64(f.Broker))
	e.u64(2, uint64(f.Epoch))
	e.u64(3, f.Conn)
	e.str(4, f.Topic)
	e.i64(5, int64(f.Partition))
	e.str(6, f.Group)
	e.str(7, f.Member)
}

func (f *Fence) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			f.Broker = id.BrokerID(d.i32())
		case 2:
			f.Epoch = id.BrokerEpoch(d.u64())
		case 3:
			f.Conn = d.u64()
		case 4:
			f.Topic = d.str()
		case 5:
			f.Partition = d.i32()
		case 6:
			f.Group = d.str()
		case 7:
			f.Member = d.str()
		default:
			d.unknown()
		}
	}
}

// Fence returns the fence on a connection and partition, or nil.
func (v *View) Fence(b id.BrokerID, e id.BrokerEpoch, conn uint64, topic string, partition int32) *Fence {
	if v.fences.size() == 0 {
		return nil
	}
	if f, ok := v.fences.get(fenceKey(b, conn, topic, partition)); ok && f.Epoch == e {
		return f
	}
	return nil
}

// AnyFence reports whether there is a fence at all.
func (v *View) AnyFence() bool { return v.fences.size() > 0 }

// Fences calls fn for each fence until it returns false.
func (v *View) Fences(fn func(*Fence) bool) { walk(v.fences.rows, "", fn) }

// ClientKey bounds a client ID to 128 bytes by replacing its tail with a digest. The key is stored
// with every offset and in the fetch registry, which brokers report five times a second.
func ClientKey(clientID string) string {
	const most = 128
	if len(clientID) <= most {
		return clientID
	}
	sum := sha256.Sum256([]byte(clientID))
	return strings.ToValidUTF8(clientID[:most-2*8], "") + hex.EncodeToString(sum[:8])
}
