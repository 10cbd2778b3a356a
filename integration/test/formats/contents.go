// Package formats tests that the data of every release opens whole in this build.
//
// For each release, testdata holds an archive that the program in the folder generate has made with that
// release's binary. It contains two samples of a single node: its data directory after a clean stop, and
// after SIGKILL. Beside each sample are its Contents, which the generator noted as it wrote them. Archives
// are never regenerated, so Contents may gain fields, but must keep reading the existing files.
//
// The node of a migrated archive has adopted a real Kafka, whose files are still in its log directory. It has
// linked segments: hard links to Kafka's segments in message formats 0 and 1, each with a position map
// (.posmap) for reading it as format 2. From release 0.8.0 it also has a .skipped file, which records that a
// recovery has rebuilt a log's state without a corrupt batch.
package formats

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The top-level names in an archive.
const (
	// Stopped is the data directory after a clean stop. All its metadata is in the Raft log.
	Stopped = "stopped"
	// Killed is that directory after a restart, a Raft snapshot, further writes and SIGKILL.
	Killed = "killed"
	// Backup is the file that `cluster backup` wrote of the metadata in Stopped, if the release has that command.
	Backup = "metadata.backup"
	// ContentsSuffix turns the name of a data directory into that of the JSON file with its Contents.
	ContentsSuffix = ".json"
)

// ZnodeRoot is the parent of all znodes that are not offsets.
const ZnodeRoot = "/application"

// MarkerTopic is the topic of a migrated archive whose partition 0 begins with an aborted transaction. If that
// partition has a .skipped file, the transaction's marker is corrupt.
const MarkerTopic = "marker"

// OldTopic is a topic that Kafka wrote before a migration.
type OldTopic struct {
	Name       string
	Magic      byte // the message format
	Compressed bool
}

// OldTopics are the topics with linked segments in every migrated archive.
var OldTopics = []OldTopic{{"v0", 0, false}, {"v0-compressed", 0, true}, {"v1", 1, false}, {"v1-compressed", 1, true}}

// Contents is what clients wrote to a node. A part is empty if the release lacked its API.
type Contents struct {
	ClusterID    string
	Topics       map[string]*Topic
	Offsets      map[string]map[string]Offset // committed through the Kafka API, by group and "topic/partition"
	OffsetZnodes map[string]string            // data by path
	Znodes       map[string]Znode             // by path, below ZnodeRoot
	Users        map[string]User
	Open         *Transaction // the transaction that was in progress at SIGKILL
}

// Topic is a topic with its records.
type Topic struct {
	ID         []byte
	Configs    map[string]string // only those set on the topic
	Partitions [][]Record        // without deleted records and transaction markers
}

// Outcome is the state of a record's transaction.
type Outcome string

// The outcomes. Only records that are Plain or Committed are visible to read_committed consumers.
const (
	Plain     Outcome = "" // not part of a transaction
	Committed Outcome = "committed"
	Aborted   Outcome = "aborted"
	Open      Outcome = "open"
)

// Record is an acknowledged record.
type Record struct {
	Offset     int64
	Timestamp  int64 // in ms since the epoch
	Key, Value []byte
	Headers    []kgo.RecordHeader `json:",omitempty"`
	Outcome    Outcome            `json:",omitempty"`
}

// Offset is a committed offset.
type Offset struct {
	At       int64
	Metadata string
}

// Znode is a persistent znode.
type Znode struct {
	Data    string
	Version int32
}

// User is a SCRAM credential.
type User struct {
	Mechanism  string
	Iterations int32
	Password   string
}

// Transaction is an open transaction. Its records are those whose Outcome is Open.
type Transaction struct {
	ID            string
	ProducerID    int64
	ProducerEpoch int16
	Group         string
	Offsets       map[string]Offset // pending for Group, by "topic/partition"
}

// Produce writes three records to a partition and adds them to c. The client needs kgo.ManualPartitioner.
func (c *Contents) Produce(ctx context.Context, client *kgo.Client, topic string, partition int32, outcome Outcome) error {
	written := &c.Topics[topic].Partitions[partition]
	now := time.Now()
	key := fmt.Appendf(nil, "%s/%d/%d", topic, partition, len(*written))
	records := []*kgo.Record{
		// The client sends a batch uncompressed unless the codec makes it smaller, so the value is padded.
		{Key: key, Value: fmt.Appendf(nil, "%-400s", key), Headers: []kgo.RecordHeader{{Key: "trace", Value: key}, {Key: "null"}}},
		{Value: []byte{0, 0xff, byte(len(*written))}},
		{Key: key},
	}
	for i, r := range records {
		r.Topic, r.Partition, r.Timestamp = topic, partition, now.Add(time.Duration(i)*time.Millisecond)
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return fmt.Errorf("producing to %s/%d: %w", topic, partition, err)
	}
	for _, r := range records {
		*written = append(*written, Record{r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers, outcome})
	}
	return nil
}
