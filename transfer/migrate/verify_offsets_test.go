package migrate

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/migrate/original"
)

// commitBatch encodes a group's commit for a-0 as a batch of __consumer_offsets.
func commitBatch(at int64, groupID string, c *original.Commit, transactional bool) []byte {
	key := kmsg.OffsetCommitKey{Version: 1, Group: groupID, Topic: "a"}
	value := kmsg.OffsetCommitValue{Version: 1, Offset: c.Offset, Metadata: c.Metadata, CommitTimestamp: c.Time}
	record := kmsg.Record{Key: key.AppendTo(nil), Value: value.AppendTo(nil)}
	record.Length = int32(len(record.AppendTo(nil)) - 1) // without the length's own byte
	batch := kmsg.RecordBatch{FirstOffset: at, Magic: 2, NumRecords: 1, Records: record.AppendTo(nil)}
	if transactional {
		batch.Attributes = 0x10
	}
	const lengthAt, crcAt = 8, 17
	data := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(data[lengthAt:], uint32(len(data[lengthAt+4:])))
	binary.BigEndian.PutUint32(data[crcAt:], crc32.Checksum(data[crcAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	return data
}

func TestVerifyTellsAWrongOffsetFromALaterCommit(t *testing.T) {
	at := func(offset, time int64) *original.Commit {
		return &original.Commit{Offset: offset, Time: time}
	}
	noted := func(offset int64) *original.Commit {
		return &original.Commit{Offset: offset, Metadata: "note", Time: 1}
	}
	both := []id.BrokerID{2, 1001}
	for name, c := range map[string]struct {
		isr                    []id.BrokerID // of __consumer_offsets, which has no leader; by default only this broker
		logged, pending, znode *original.Commit
		unacknowledged         *original.Commit // above the high watermark
		initial, served        *original.Commit
		difference, change     string
	}{
		"unchanged":         {logged: at(5, 1), initial: at(5, 1), served: at(5, 1)},
		"advanced":          {logged: at(5, 1), initial: at(5, 1), served: at(7, 2), change: "advanced from 5 to 7"},
		"moved back":        {logged: at(5, 1), initial: at(5, 1), served: at(3, 2), difference: "5 at the source and 3"},
		"imported too high": {logged: at(5, 1), initial: at(7, 2), served: at(7, 2), difference: "5 at the source and 7"},
		"imported as zero":  {logged: at(5, 1), initial: at(0, 1), served: at(0, 1), difference: "5 at the source and 0"},
		"not imported":      {logged: at(5, 1), served: at(7, 2), difference: "5 at the source and 7"},
		"lost":              {logged: noted(0), initial: noted(0), difference: "missing from the copy"},
		"invented":          {initial: at(0, 1), served: at(0, 1), difference: "missing from the source"},
		"first commit":      {served: at(3, 2), change: "first committed"},

		"negative":                 {logged: at(-1, 1)},
		"negative, then committed": {logged: at(-1, 1), initial: at(-1, 1), served: at(3, 2), change: "first committed"},

		"only a znode":      {znode: at(0, 1), initial: at(0, 1), served: at(0, 1)},
		"newer znode":       {logged: at(5, 1), znode: at(7, 2), initial: at(7, 2), served: at(7, 2)},
		"older znode":       {logged: at(5, 2), znode: at(7, 1), initial: at(5, 2), served: at(5, 2)},
		"committed to both": {logged: noted(5), znode: at(5, 2), initial: noted(5), served: noted(5)},

		"decided transaction": {logged: at(5, 1), pending: at(9, 2), initial: at(9, 2), served: at(9, 2)},
		"neither outcome":     {logged: at(5, 1), pending: at(9, 2), initial: at(7, 2), served: at(7, 2), difference: "5 at the source and 7"},

		"other coordinator": {isr: []id.BrokerID{2}, znode: at(5, 1), initial: at(5, 1), served: at(5, 1)},
		"follower behind":   {isr: both, logged: at(5, 1), initial: at(7, 2), served: at(7, 2)},
		"follower ahead":    {isr: both, logged: at(7, 2), initial: at(5, 1), served: at(5, 1), difference: "7 at the source and 5"},

		"unacknowledged on a follower":     {isr: both, logged: at(5, 1), unacknowledged: at(9, 3), initial: at(5, 1), served: at(12, 4), change: "advanced from 5 to 12"},
		"partly replicated":                {isr: both, logged: at(5, 1), unacknowledged: at(9, 3), initial: at(7, 2), served: at(7, 2)},
		"below the acknowledged commit":    {isr: both, logged: at(5, 2), unacknowledged: at(9, 3), initial: at(3, 1), served: at(3, 1), difference: "9 at the source and 3"},
		"acknowledged commit not imported": {isr: both, logged: at(5, 1), unacknowledged: at(9, 3), difference: "missing from the copy"},
		"none acknowledged, none imported": {isr: both, unacknowledged: at(9, 3)},
		"none acknowledged":                {isr: both, unacknowledged: at(9, 3), initial: at(7, 2), served: at(7, 2)},
		"unacknowledged on the leader":     {logged: at(5, 1), unacknowledged: at(9, 3), initial: at(5, 1), served: at(5, 1), difference: "9 at the source and 5"},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			serveTopics(t, v, "a")
			if c.isr == nil {
				c.isr = []id.BrokerID{1001}
			}
			v.kafka.Topics[state.OffsetsTopic] = map[int32]original.Partition{0: {Replicas: both, ISR: c.isr, Leader: id.NoBroker}}
			var log []byte
			watermark := 0
			if c.logged != nil {
				log, watermark = commitBatch(0, "g", c.logged, false), 1
			}
			if c.unacknowledged != nil {
				log = append(log, commitBatch(1, "g", c.unacknowledged, false)...)
			}
			if c.pending != nil {
				log = append(log, commitBatch(1, "g", c.pending, true)...)
			}
			putFile(t, string(log), v.disks[0].source, state.OffsetsTopic+"-0", segment)
			putFile(t, fmt.Sprintf("0\n1\n%s 0 %d\n", state.OffsetsTopic, watermark), v.disks[0].source, "replication-offset-checkpoint")
			files, err := original.OpenDirs(v.logDirs())
			noError(t, err)
			v.files = files
			position := compare.Position{Group: "g", Topic: "a"}
			if c.znode != nil {
				v.kafka.Offsets[position] = *c.znode
			}
			if c.initial != nil {
				startFrom(v, func(im *state.Importer) {
					row := state.Offset{Offset: id.Offset(c.initial.Offset), Metadata: c.initial.Metadata, Mtime: c.initial.Time}
					im.AddOffset(state.GroupOffset{Group: "g", Topic: "a", Offset: row})
				})
			}
			if c.served != nil {
				commitServed(t, v, position, c.served.Commit)
			}
			v.compareOffsets(t.Context())
			expectFindings(t, v.report.Differences, c.difference)
			expectFindings(t, v.report.Changes, c.change)
		})
	}
}

func TestVerifyComparesTheEmptyGroupIDUnlessAnEarlierReleaseLeftItOut(t *testing.T) {
	position, commit := compare.Position{Group: state.GroupName(""), Topic: "a"}, compare.Commit{Offset: 5}
	for name, c := range map[string]struct {
		groupID                  string
		earlierRelease, imported bool
		difference               string
	}{
		"imported":                {imported: true},
		"lost":                    {difference: "missing from the copy"},
		"left out":                {earlierRelease: true},
		"another group's is lost": {groupID: "g", earlierRelease: true, difference: "missing from the copy"},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			cluster := serveTopics(t, v, "a")
			v.kafka.Topics[state.OffsetsTopic] = map[int32]original.Partition{0: {Replicas: []id.BrokerID{1001}, ISR: []id.BrokerID{1001}, Leader: 1001}}
			log := commitBatch(0, c.groupID, &original.Commit{Commit: commit}, false)
			putFile(t, string(log), v.disks[0].source, state.OffsetsTopic+"-0", segment)
			startFrom(v, func(im *state.Importer) {
				if c.imported {
					im.AddOffset(state.GroupOffset{Group: position.Group, Topic: "a", Offset: state.Offset{Offset: 5}})
				}
			})
			if c.earlierRelease {
				v.initial = state.New().View()
			}
			if c.imported {
				topics := []kmsg.OffsetFetchResponseGroupTopic{{Topic: "a", TopicID: v.served.Metadata().Topics["a"].ID,
					Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: commit.Offset}}}}
				respondWith(cluster, &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: ""}}})
				respondWith(cluster, &kmsg.OffsetFetchResponse{Groups: []kmsg.OffsetFetchResponseGroup{{Group: "", Topics: topics}}})
			}
			v.compareOffsets(t.Context())
			expectFindings(t, v.report.Differences, c.difference)
		})
	}
	expectEqual(t, original.OffsetsPartition(position.Group, 50), 0)
}

func TestVerifyIgnoresOffsetsOfPartitionsThatKafkaLacked(t *testing.T) {
	v := newVerification(t)
	serveTopics(t, v, "a", "created")
	v.topics = []string{"a"}
	for _, p := range []compare.Position{{Topic: "created"}, {Topic: "a", Partition: -1}, {Topic: "a", Partition: servedPartitions}} {
		p.Group = "g"
		v.kafka.Offsets[p] = original.Commit{Offset: 5}
	}
	v.compareOffsets(t.Context())
	expectEqual(t, *v.report, compare.Report{})
}

func TestVerifyComparesTheZooKeeperSideOfASeparateGroup(t *testing.T) {
	position := compare.Position{Group: "g", Topic: "a"}
	for name, c := range map[string]struct {
		source, served     int64
		initial            string
		difference, change string
	}{
		"unchanged":         {source: 5, initial: "5", served: 5},
		"advanced":          {source: 5, initial: "5", served: 7, change: "advanced from 5 to 7"},
		"imported too high": {source: 5, initial: "7", served: 7, difference: "5 at the source and 7"},
		"not imported":      {source: 5, served: 7, difference: "5 at the source and 7"},
		"negative":          {source: -1, initial: "-1", served: 3},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			serveTopics(t, v, "a")
			v.kafka.Offsets[position] = original.Commit{Offset: c.source}
			startFrom(v, func(im *state.Importer) {
				noError(t, im.AddConfig(state.GroupConfigs, "g", map[string]string{"legacy.sides": "separate"}))
				for _, dir := range []string{"/consumers/g", "/consumers/g/offsets", "/consumers/g/offsets/a"} {
					noError(t, im.AddZnode(dir, state.Znode{}, false, 0))
				}
				noError(t, im.AddZnode("/consumers/g/offsets/a/0", state.Znode{Data: []byte(c.initial)}, false, 0))
			})
			k := v.readOffsets(t.Context())
			expectEqual(t, len(k.committed), 0)
			v.compareSeparateZnodes(k.separate, map[compare.Position]compare.Commit{position: {Offset: c.served}})
			expectFindings(t, v.report.Differences, c.difference)
			expectFindings(t, v.report.Changes, c.change)
		})
	}
}
