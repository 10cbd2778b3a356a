package main

import (
	"context"
	"encoding/binary"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// The probes of a migrated cluster write and read as the clients of Kafka 0.8 to 0.10.0 do.

const (
	modernProduce = 8
	// oldVersions is the number of versions of Produce and Fetch that those clients use.
	oldVersions = 3
	// oldFetchSize is the default of fetch.message.max.bytes.
	oldFetchSize = 1 << 20
)

func (c config) isMigrated() bool { return c.Adopted != "" }

// produceVersion and fetchVersion differ, so that records also change their format.
func (p *probe) produceVersion() int16 {
	if !p.run.Config.isMigrated() {
		return modernProduce
	}
	return int16((p.run.Seed + uint64(p.number)) % oldVersions)
}

func (p *probe) fetchVersion() int16 {
	return int16((p.run.Seed/oldVersions + uint64(p.number)) % oldVersions)
}

// encodeRecord returns the payload of a Produce request with one record.
func encodeRecord(version int16, value []byte) ([]byte, error) {
	records := []record.Record{{Timestamp: time.Now().UnixMilli(), Value: value}}
	if version >= oldVersions {
		return codecs.Build(nil, record.PlainHeader(), records)
	}
	// Produce v0 and v1 carry format 0, and v2 carries format 1.
	return messageSet(int8(version/2), record.PlainHeader(), records)
}

// messageSet encodes records in format 0 or 1.
func messageSet(magic int8, header record.BatchHeader, records []record.Record) ([]byte, error) {
	batch, err := codecs.Build(nil, header, records)
	if err != nil {
		return nil, err
	}
	down, err := codecs.DownConvert(nil, batch, record.DownRules{Magic: magic, MaxBytes: math.MaxInt32})
	return down.Set, err
}

// fetchOld returns the records from an offset on that one Fetch request gets.
func (p *probe) fetchOld(ctx context.Context, c *connection, from int64) (fetched []check.Record, err error) {
	resp, err := c.roundTrip(ctx, time.Second, &kmsg.FetchRequest{Version: p.fetchVersion(), ReplicaID: -1, Topics: []kmsg.FetchRequestTopic{{Topic: p.topic,
		Partitions: []kmsg.FetchRequestTopicPartition{{Partition: p.number, FetchOffset: from, PartitionMaxBytes: oldFetchSize}}}}})
	if err != nil {
		return nil, err
	}
	result := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	err = kerr.ErrorForCode(result.ErrorCode)
	if err != nil {
		return nil, err
	}
	err = codecs.MessageSet(wholeMessages(result.RecordBatches), func(rec *record.Record) error {
		if rec.Offset >= id.Offset(from) { // a compressed message may begin earlier
			fetched = append(fetched, check.NewRecord("old consumer", p.topic, p.number, int64(rec.Offset), rec.Key, rec.Value))
		}
		return nil
	})
	if err != nil {
		p.run.violate("old fetch", "Fetch v%d of %v from offset %d returned an invalid message set: %v", p.fetchVersion(), p.partitionID, from, err)
	}
	return fetched, err
}

// wholeMessages drops the partial message with which a response may end.
func wholeMessages(set []byte) []byte {
	end := 0
	for len(set)-end >= record.PrefixSize {
		next := end + record.PrefixSize + int(binary.BigEndian.Uint32(set[end+8:]))
		if next > len(set) {
			break
		}
		end = next
	}
	return set[:end]
}

// readOld reads on at the leader that has just acknowledged a write. After an error it tries again
// with the next write.
func (p *probe) readOld(ctx context.Context, leader *connection) {
	p.mu.Lock()
	from := int64(len(p.read))
	p.mu.Unlock()
	fetched, _ := p.fetchOld(ctx, leader, from)
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, rec := range fetched {
		if rec.Offset != from+int64(i) {
			p.run.violate("old fetch", "Fetch v%d returned %v in place of offset %d", p.fetchVersion(), rec.Place(), from+int64(i))
		}
		if rec.Offset == int64(len(p.read)) { // the probe of another broker may have read it meanwhile
			p.read = append(p.read, rec)
		}
	}
}

// checkOldReads checks that the log still has what the old consumer has read, and that an old consumer
// which starts now reads the whole log.
func (r *run) checkOldReads(p *probe, final []check.Record) {
	if r.monitor.uncleanElections(p.partitionID) == nil {
		for _, f := range check.NoLoss(p.read, final) {
			r.violate("read and lost", "%s", f.What)
		}
	}
	var own, again []check.Record
	for _, rec := range final {
		if rec.Partition == p.number {
			own = append(own, rec)
		}
	}
	r.insist("the old consumer's read of "+p.String(), func(ctx context.Context) error {
		leader := r.monitor.row(p.partitionID).Leader
		if leader == id.NoBroker {
			return kerr.LeaderNotAvailable
		}
		c := &connection{addr: r.cluster.Node(int(leader)).Kafka}
		defer c.close()
		for len(again) < len(own) {
			fetched, err := p.fetchOld(ctx, c, int64(len(again)))
			if err != nil || len(fetched) == 0 {
				return err
			}
			again = append(again, fetched...)
		}
		return nil
	})
	for _, f := range check.NoLoss(own, again) {
		r.violate("old fetch", "%s", f.What)
	}
}
