// Package arrival defines the lookup by time of barnabas's commands and console, in which a record without a
// timestamp has the time at which it arrived (docs/dev/design/clocks.md).
//
// It is a ListOffsets request with a tagged field (KIP-482). A leader that knows the field adds the precision of each
// result to its response. Any other leader ignores the field, and with it the records without timestamps.
package arrival

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// Lookup returns the entry of a ListOffsets request for the time ms. now is the client's clock. The tag is in the
// entry, because a client that splits a request by leader keeps only the tags of its partitions.
func Lookup(partition int32, ms int64, now time.Time) kmsg.ListOffsetsRequestTopicPartition {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = partition, ms
	p.UnknownTags.Set(kafkaext.ArrivalTag, binary.BigEndian.AppendUint64(nil, uint64(now.UnixMilli())))
	return p
}

// ClientTime returns the client's clock in milliseconds if a request has an entry made by Lookup, and otherwise 0.
func ClientTime(req *kmsg.ListOffsetsRequest) int64 {
	for _, t := range req.Topics {
		for i := range t.Partitions {
			if value, _ := kafkaext.Value(&t.Partitions[i].UnknownTags, kafkaext.ArrivalTag); len(value) >= 8 {
				return int64(binary.BigEndian.Uint64(value))
			}
		}
	}
	return 0
}

// Basis is what decided the result of a lookup.
type Basis uint8

// The values are sent to clients.
const (
	// Exact means that the result is a record with a timestamp, or that all records are older.
	Exact Basis = iota
	// Sampled means that the result is a record without a timestamp, which the leader saw arrive.
	Sampled
	// FileTime means that the result is a record without a timestamp, which is no newer than its segment file.
	FileTime
)

// Precision says how far a result may lie before the first record that is as new as the requested time. No record
// before the result is that new.
type Precision struct {
	Basis Basis
	// Doubtful is the number of offsets, from the result on, whose records may be older than the requested time.
	Doubtful int64
	// Early is how much older they may be. It is known only if Basis is Sampled.
	Early time.Duration
}

// SetPrecision tags a partition of a response.
func SetPrecision(out *kmsg.ListOffsetsResponseTopicPartition, p Precision) {
	value := binary.BigEndian.AppendUint64([]byte{byte(p.Basis)}, uint64(p.Doubtful))
	out.UnknownTags.Set(kafkaext.ArrivalTag, binary.BigEndian.AppendUint64(value, uint64(p.Early)))
}

// PrecisionOf returns what SetPrecision stored. ok is false if the leader does not know this lookup.
func PrecisionOf(out *kmsg.ListOffsetsResponseTopicPartition) (_ Precision, ok bool) {
	value, _ := kafkaext.Value(&out.UnknownTags, kafkaext.ArrivalTag)
	if len(value) < 17 {
		return Precision{}, false
	}
	return Precision{Basis(value[0]), int64(binary.BigEndian.Uint64(value[1:])), time.Duration(binary.BigEndian.Uint64(value[9:]))}, true
}

// Describe explains the precision of a result to the user. It returns "" if the basis is Exact.
func (p Precision) Describe(result id.Offset) string {
	if p.Basis == Exact {
		return ""
	}
	const byArrival = "records without timestamps were dated by their arrival"
	if p.Doubtful == 0 {
		return fmt.Sprintf("%s; offset %d is exact", byArrival, result)
	}
	doubtful := fmt.Sprintf("offsets %d to %d", result, result+id.Offset(p.Doubtful)-1)
	if p.Doubtful == 1 {
		doubtful = fmt.Sprintf("offset %d", result)
	}
	if p.Basis == Sampled {
		return fmt.Sprintf("%s; %s may be up to %v older than requested", byArrival, doubtful, p.Early.Truncate(time.Second)+time.Second)
	}
	return fmt.Sprintf("records without timestamps were dated by their segment file; %s may be older than requested", doubtful)
}
