// Package livereset resets the offsets of a running group, for the command line and the console
// (docs/dev/design/offsets.md).
//
// Each step is an OffsetCommit without offsets, whose tagged field (KIP-482) holds a Request. Any broker serves it,
// and keeps nothing that the next step needs. A broker that does not know the field changes nothing.
package livereset

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// taggedVersion is the first version of OffsetCommit with tagged fields.
const taggedVersion = 8

// Step is what a Request asks for. Every step makes the brokers watch for fetches of the targets.
type Step string

// The steps.
const (
	StepCheck   Step = "check"   // what StepApply would do
	StepApply   Step = "apply"   // the reset
	StepObserve Step = "observe" // the holders and fetches of the targets
	StepLocal   Step = "local"   // only this broker's fetches; the other steps send it to every broker
)

// Target is an offset in a partition.
type Target struct {
	id.TopicPartition
	Offset id.Offset
}

// Reset describes a reset.
type Reset struct {
	Group   string `json:"-"` // it travels in the standard field
	Targets []Target
	// KafkaSide and ZooKeeperSide choose among separate sides. Shared sides are always reset together.
	KafkaSide, ZooKeeperSide bool
}

// Request is one step of a reset.
type Request struct {
	Reset
	Step Step
	// Uncommitted lists, in StepLocal, the partitions for which Response.Starts is wanted.
	Uncommitted []id.TopicPartition `json:",omitempty"`
}

// Response is the result of a step. Its first three fields report errors.
type Response struct {
	Code    int16  `json:",omitempty"` // Kafka's error code for a missing permission
	Refusal string `json:",omitempty"` // why the reset is impossible; nothing was changed
	Retry   string `json:",omitempty"` // why the step must be repeated; it may have taken effect

	// Index is the position in the metadata log that Partitions describes. After StepApply, it is that of the
	// reset, and Partitions describes the time just before.
	Index      id.Index
	Partitions []Partition // one for each target
	// Starts has the group's other partitions that it reads without a committed offset. The reset commits the
	// log start, at which the group began there, because auto.offset.reset could otherwise skip records.
	Starts []Target `json:",omitempty"`
	// Separate means that only one of the group's separate sides is reset, while ZooKeeper-based consumers run.
	Separate bool `json:",omitempty"`
}

// Partition is the state of a target.
type Partition struct {
	Holder string `json:",omitempty"` // the member that is assigned the partition or owns it
	// Since is an index by which Holder had got the partition. It is 0 if there is no holder, or if that has yet to
	// give up the position that it had before a reset.
	Since        id.Index `json:",omitempty"`
	Unsubscribed bool     `json:",omitempty"` // the group has members, and none reads the topic
	Readers      []Reader `json:",omitempty"`
}

// Reader summarizes the watched fetches of a target on one connection, whose client can be a member. Each index is
// the broker's position in the metadata log at the last such fetch, or 0.
type Reader struct {
	Below   id.Index `json:",omitempty"` // below the target
	At      id.Index `json:",omitempty"` // at the target
	Arrived id.Index `json:",omitempty"` // at the target, after a fetch elsewhere or none
	Last    id.Index
	Offset  id.Offset // of the last fetch
}

// Commit returns the Kafka request that carries r.
func (r *Request) Commit() *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.SetVersion(taggedVersion)
	req.Group, req.Generation = r.Group, -1
	data, _ := json.Marshal(r) // strings and numbers always marshal
	req.UnknownTags.Set(kafkaext.LiveResetTag, data)
	return req
}

// Field returns the encoded Request or Response among the tagged fields of an OffsetCommit, or nil.
func Field(tags *kmsg.Tags) []byte {
	data, _ := kafkaext.Value(tags, kafkaext.LiveResetTag)
	return data
}

// AddTo puts r into a Kafka response.
func (r *Response) AddTo(resp *kmsg.OffsetCommitResponse) {
	data, _ := json.Marshal(r) // strings and numbers always marshal
	resp.UnknownTags.Set(kafkaext.LiveResetTag, data)
}
