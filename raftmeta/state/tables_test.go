package state

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Every table is registered, under a number of its own.
func TestTablesAreRegistered(t *testing.T) {
	var ts tables
	all, last := ts.all(), byte(tSequences)
	fields := 0
	for _, f := range reflect.VisibleFields(reflect.TypeFor[tables]()) {
		if strings.HasPrefix(f.Type.Name(), "table[") {
			fields++
		}
	}
	if len(all) != fields {
		t.Errorf("%d of %d tables are registered", len(all), fields)
	}
	seen := map[anyTable]bool{}
	for _, r := range all {
		if r.id <= last || seen[r.anyTable] {
			t.Errorf("table %d comes after table %d, or twice", r.id, last)
		}
		if r.id > 14 && r.in == stored {
			t.Errorf("table %d is written to every snapshot, which older builds would reject", r.id)
		}
		last, seen[r.anyTable] = r.id, true
	}
}

// Table numbers appear in snapshots and the state hash, which different versions exchange.
func TestTableNumbersAreStable(t *testing.T) {
	s := New()
	s.TrackHash()
	s.index, s.term, s.meta.ClusterID, s.meta.Level = 9, 2, "clusterclusterclusterc", 1
	s.sequences[5] = &sequence{broker: 1, last: 1, results: []*pb.Result{{Path: "/x"}}}
	s.brokers.put(keyU32(1), &Broker{ID: 1})
	s.topics.put("t", &Topic{Name: "t", ID: id.TopicID{7}, Partitions: 1})
	s.names.put(string(append([]byte{7}, make([]byte, 15)...)), &Topic{Name: "t", ID: id.TopicID{7}, Partitions: 1})
	s.partitions.put(partitionsKey("t", 0), &partitions{rows: []*Partition{{Replicas: []id.BrokerID{1}}}})
	s.configs.put(keyNames("topics", "t"), &Config{Name: "t"})
	s.sessions.put(keyU64(uint64(firstSession)), &Session{ID: id.SessionID(firstSession)})
	s.znodes.put(znodeKey("/x"), &Znode{Stat: Stat{EphemeralOwner: firstSession}})
	s.ephemerals.put(ephemeralKey(firstSession, "/x"), &marker{})
	s.groups.put("g", &Group{Name: "g"})
	s.offsets.put(offsetsKey("g", "t", 0), &offsets{rows: []*Offset{{Offset: 3}}})
	s.zooKeeperGroups.put("g", &ZooKeeperGroup{Group: "g"})
	s.fetchBlocks.put(fetchBlockKey(1, 9, "t", 0), &FetchBlock{Broker: 1, Topic: "t"})
	s.claims.put(claimsOf("h", "t", 0), &marker{}) // affects neither snapshot nor hash
	s.view = s.freeze()
	snapshot := fmt.Sprintf("%x", sha256.Sum256(snapshotBytes(t, s).Bytes()))
	if want := "90562863a941bddbfedd272c3ac7b77bfd5ebfb0690135bd0f6c7480f5559bf7"; snapshot != want {
		t.Errorf("the snapshot's checksum is %s, not %s", snapshot, want)
	}
	if want := uint64(0x96f8473b904d44b4); s.Hash() != want {
		t.Errorf("the state hash is %#x, not %#x", s.Hash(), want)
	}
	roundTrip(t, s)
}
