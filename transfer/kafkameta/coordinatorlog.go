package kafkameta

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The first two bytes of a key in __consumer_offsets. Kafka 0.8 writes offset keys with version 0
// and the same fields.
const (
	offsetKeyVersion = 1
	groupKeyVersion  = 2
)

// CoordinatorLog replays one partition of an internal topic, as Kafka's coordinators do when they load it.
// It decodes only the last value of each key.
// A transaction's records stay in pending until its marker, and a commit then moves them to values.
type CoordinatorLog struct {
	tp      id.TopicPartition
	end     id.Offset
	values  lastValues
	pending map[int64]lastValues // by producer id
	key     []byte               // reused
}

// lastValues is indexed by a record's encoded key. A tombstone removes the entry.
type lastValues map[string]*lastValue

type lastValue struct {
	At   id.Offset
	Data []byte
}

// supersedes reports whether the key was written after v. The order of the records counts, not that
// of the markers.
func (all lastValues) supersedes(key string, v *lastValue) bool {
	return all[key] != nil && all[key].At > v.At
}

// NewCoordinatorLog starts an empty partition of OffsetsTopic or TransactionsTopic.
func NewCoordinatorLog(tp id.TopicPartition) *CoordinatorLog {
	return &CoordinatorLog{tp: tp, values: lastValues{}, pending: map[int64]lastValues{}}
}

// Apply takes the next record or marker. It keeps no reference to its arguments.
func (l *CoordinatorLog) Apply(b record.Batch, r *record.Record) {
	l.end = r.Offset + 1
	switch {
	case b.IsControl():
		if m, ok := b.Marker(); ok {
			l.endTransaction(m.ProducerID, m.Commit)
		}
	case b.IsTransactional():
		l.put(b.ProducerID(), r)
	default:
		l.put(noProducer, r)
	}
}

const noProducer = -1

func (l *CoordinatorLog) put(producer int64, r *record.Record) {
	into := l.values
	if producer != noProducer {
		if l.pending[producer] == nil {
			l.pending[producer] = lastValues{}
		}
		into = l.pending[producer]
	}
	l.key = append(l.key[:0], r.Key...)
	if l.tp.Topic == OffsetsTopic && schemaVersion(l.key) == 0 {
		l.key[1] = offsetKeyVersion
	}
	// A tombstone within a transaction removes only that transaction's pending value, as it does when Kafka's
	// GroupMetadataManager loads the log.
	if r.Value == nil {
		delete(into, string(l.key))
		return
	}
	v := into[string(l.key)]
	if v == nil {
		v = &lastValue{}
		into[string(l.key)] = v
	}
	v.At, v.Data = r.Offset, append(v.Data[:0], r.Value...)
}

func (l *CoordinatorLog) endTransaction(producer int64, commit bool) {
	for key, v := range l.pending[producer] {
		if commit && !l.values.supersedes(key, v) {
			l.values[key] = v
		}
	}
	delete(l.pending, producer)
}

func schemaVersion(b []byte) int {
	if len(b) < 2 {
		return -1
	}
	return int(binary.BigEndian.Uint16(b))
}

// AddTo decodes the partition's present content into s. Like Kafka, it skips keys of unknown types.
func (l *CoordinatorLog) AddTo(s *CoordinatorState) error {
	s.Ends[partitionName(l.tp.Topic, l.tp.Partition)] = l.end
	d := decoder{partition: l.tp.Partition, groups: map[string]*Group{}}
	for _, producer := range append([]int64{noProducer}, sortedKeys(l.pending)...) {
		values := l.values
		if producer != noProducer {
			values = l.pending[producer]
		}
		for _, text := range sortedKeys(values) {
			var err error
			key, v := []byte(text), values[text]
			switch version := schemaVersion(key); {
			case l.values.supersedes(text, v): // a later record has replaced this pending value, even if it commits
			case l.tp.Topic == TransactionsTopic && version == 0: // the key of a transactional ID
				err = d.transaction(key, v.Data)
			case l.tp.Topic == OffsetsTopic && version == offsetKeyVersion:
				err = d.offset(producer, key, v.Data)
			case l.tp.Topic == OffsetsTopic && version == groupKeyVersion:
				err = d.membership(key, v.Data)
			}
			if err != nil {
				return fmt.Errorf("the record at offset %d with the key %.100q is malformed (%w): overwrite it in Kafka by using or deleting that group or transactional id",
					v.At, key, err)
			}
		}
	}
	for _, name := range sortedKeys(d.groups) {
		s.Groups = append(s.Groups, *d.groups[name])
	}
	s.Transactions = append(s.Transactions, d.transactions...)
	return nil
}

type decoder struct {
	partition    int32
	groups       map[string]*Group
	transactions []Transaction
}

type schema interface{ ReadFrom([]byte) error }

// decodeRecord rejects a value whose schema version is above newest. That is the last version of Kafka's
// schema that the caller understands: 4 for offsets and groups, and 1 for transactions.
func decodeRecord(k schema, key []byte, v schema, value []byte, newest int) error {
	if version := schemaVersion(value); version > newest {
		return fmt.Errorf("unknown schema version %d", version)
	}
	if err := k.ReadFrom(key); err != nil {
		return err
	}
	return v.ReadFrom(append([]byte(nil), value...)) // the result refers to it
}

func (d *decoder) group(groupID string) *Group {
	name := state.GroupName(groupID)
	if d.groups[name] == nil {
		d.groups[name] = &Group{Name: name, Partition: d.partition, Pending: map[int64][]Offset{}}
	}
	return d.groups[name]
}

func (d *decoder) offset(producer int64, key, value []byte) error {
	var k kmsg.OffsetCommitKey
	var v kmsg.OffsetCommitValue
	if err := decodeRecord(&k, key, &v, value, 4); err != nil {
		return err
	}
	if v.Version < 3 { // version 3 added the leader epoch
		v.LeaderEpoch = -1
	}
	o := Offset{k.Topic, k.Partition, id.Offset(v.Offset), id.LeaderEpoch(v.LeaderEpoch), v.Metadata, v.CommitTimestamp, max(v.ExpireTimestamp, 0)}
	if g := d.group(k.Group); producer == noProducer {
		g.Offsets = append(g.Offsets, o)
	} else {
		g.Pending[producer] = append(g.Pending[producer], o)
	}
	return nil
}

func (d *decoder) membership(key, value []byte) error {
	var k kmsg.GroupMetadataKey
	var v kmsg.GroupMetadataValue
	if err := decodeRecord(&k, key, &v, value, 4); err != nil {
		return err
	}
	g := d.group(k.Group)
	g.Generation, g.ProtocolType, g.Protocol, g.Leader = v.Generation, v.ProtocolType, orEmpty(v.Protocol), orEmpty(v.Leader)
	g.ChangedMs = max(v.CurrentStateTimestamp, 0)
	for _, m := range v.Members {
		if v.Version == 0 { // version 1 added the rebalance timeout
			m.RebalanceTimeoutMillis = m.SessionTimeoutMillis
		}
		host := m.ClientHost[strings.LastIndexByte(m.ClientHost, '/')+1:] // Java's name/address
		g.Members = append(g.Members, &state.Member{ID: m.MemberID, Instance: orEmpty(m.InstanceID), Client: m.ClientID, Host: host,
			SessionMs: m.SessionTimeoutMillis, RebalanceMs: m.RebalanceTimeoutMillis, Assignment: m.Assignment,
			Protocols: []state.GroupProtocol{{Name: g.Protocol, Metadata: m.Subscription}}})
	}
	return nil
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func (d *decoder) transaction(key, value []byte) error {
	var k kmsg.TxnMetadataKey
	var v kmsg.TxnMetadataValue
	if err := decodeRecord(&k, key, &v, value, 1); err != nil || v.State == kmsg.TransactionStateDead {
		return err
	}
	if _, ok := phases[v.State]; !ok {
		return fmt.Errorf("unknown transaction state %d", v.State)
	}
	t := Transaction{
		ID:         k.TransactionalID,
		Partition:  d.partition,
		Producer:   state.ProducerEpoch{ID: v.ProducerID, Epoch: v.ProducerEpoch},
		TimeoutMs:  v.TimeoutMillis,
		State:      v.State,
		StartMs:    v.StartTimestamp,
		UpdatedMs:  v.LastUpdateTimestamp,
		Partitions: map[string][]int32{},
	}
	for _, topic := range v.Topics {
		t.Partitions[topic.Topic] = append(t.Partitions[topic.Topic], topic.Partitions...)
	}
	d.transactions = append(d.transactions, t)
	return nil
}

// phases has the states that Kafka writes to its log.
var phases = map[kmsg.TransactionState]state.TransactionPhase{
	kmsg.TransactionStateEmpty: state.NoTransaction, kmsg.TransactionStateOngoing: state.Ongoing,
	kmsg.TransactionStatePrepareCommit: state.Committed, kmsg.TransactionStateCompleteCommit: state.Committed,
	kmsg.TransactionStatePrepareAbort: state.Aborted, kmsg.TransactionStateCompleteAbort: state.Aborted,
}
