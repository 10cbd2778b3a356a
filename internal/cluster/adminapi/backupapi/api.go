// Package backupapi defines the JSON of /v1/backups, which the CLI, the console and the nodes share.
//
// A recovery point is a consistent state of the cluster in the object store. Every request is
// bounded by Timeout. Longer work continues in the cluster, or resumes from a cursor.
//
// A round is one attempt to create a point. The prefix is the place in the store that object.storage.url
// names. One cluster owns it and writes to it, and a take-over changes the owner. A drill restores a cluster
// without taking the prefix over.
package backupapi

import (
	"context"
	"errors"
	"time"
)

// Handler runs an action on the Raft leader. Errors other than ErrUnavailable reach the operator as
// text, so they state the cause and the remedy.
type Handler func(ctx context.Context, action Action, req Request) (*Response, error)

// Service is a node as its admin port uses it.
type Service interface {
	// BackupAction is a Handler that forwards to the Raft leader.
	BackupAction(ctx context.Context, action Action, req Request) (*Response, error)
	BackupStatus() Status
}

// Path is the common prefix of the routes.
const Path = "/v1/backups"

// Action is the last element of a request's path.
type Action string

// The actions. Each may be repeated after ErrUnavailable.
const (
	// List returns Points. It also works on the prefix of another cluster.
	List Action = "list"
	// Create runs a round that starts after the request, and returns the newest Point. It sets
	// Pending instead if uploads remain.
	Create Action = "create"
	// Verify checks a part of a point, and returns Point and Verification.
	Verify Action = "verify"
	// TakeOver makes the cluster the owner of a prefix that holds its backup, and restores nothing.
	TakeOver Action = "take-over"
	// RestoreCluster starts a restore, or attaches to the same one, and returns Restore without
	// waiting for downloads.
	RestoreCluster Action = "restore-cluster"
	// RestoreTopic is RestoreCluster for one topic.
	RestoreTopic Action = "restore-topic"
	// Progress returns Restore for the restored topic named Request.Topic, or for all if that is "".
	// It starts nothing, and may omit Restore.Point.
	Progress Action = "progress"
	// Release lets the point named in the Selector expire, although it has records that the cluster lost.
	Release Action = "release"
	// Flush runs one round for a node that is stopping, unless another covers the request. It has
	// no route.
	Flush Action = "flush"
)

// Timeout limits one request.
const Timeout = 3 * time.Minute

var (
	// ErrUnavailable means that no controller responded, or that its term ended.
	ErrUnavailable = errors.New("the cluster's controller is not available")
	// ErrNotConfigured means that the node has no object store.
	ErrNotConfigured = errors.New("no object store is configured: set object.storage.url on every node and restart them")
)

// Request is the body of an action.
type Request struct {
	Selector        // verify and restores
	Topic    string `json:"topic,omitempty"`    // restore-topic: the name in the point; progress: the name in the cluster
	As       string `json:"as,omitempty"`       // restore-topic: the new name; "" keeps it
	TakeOver bool   `json:"takeOver,omitempty"` // restore-cluster: become the owner of the prefix
	Force    bool   `json:"force,omitempty"`    // take-overs: fence an owner that is running
	Drill    bool   `json:"drill,omitempty"`    // restore-cluster: never write to the store
	DryRun   bool   `json:"dryRun,omitempty"`   // restores
	Repair   bool   `json:"repair,omitempty"`   // verify: upload affected partitions again
	Cursor   string `json:"cursor,omitempty"`   // verify: Verification.Cursor of the previous response

	SkipCorrupt bool `json:"skipCorrupt,omitempty"` // restores: give up corrupt and missing blocks
	WithOffsets bool `json:"withOffsets,omitempty"` // restore-topic with As: existing groups get offsets too
}

// Selector chooses a recovery point. At most one field is set; with none, it chooses the newest
// complete point.
type Selector struct {
	Point string    `json:"point,omitempty"` // by name, even if partial
	At    time.Time `json:"at,omitzero"`     // the newest complete point that is not later
}

// Response is the result of an action.
type Response struct {
	Status       *Status       `json:"status,omitempty"` // list; added by the node
	Points       []Point       `json:"points,omitempty"` // oldest first
	Point        *Point        `json:"point,omitempty"`
	Pending      bool          `json:"pending,omitempty"` // create: repeat the request
	Verification *Verification `json:"verification,omitempty"`
	Restore      *Restore      `json:"restore,omitempty"`
	Warnings     []string      `json:"warnings,omitempty"`
}

// Point describes a recovery point.
type Point struct {
	Name       string    `json:"name"`
	Time       time.Time `json:"time"`
	Generation int64     `json:"generation"` // raised by each take-over
	Partial    bool      `json:"partial"`    // some partitions end earlier than the metadata
}

// Verification is the result of one verify request. The caller adds up the counts.
type Verification struct {
	Partitions      int       `json:"partitions"` // finished by this request
	TotalPartitions int       `json:"totalPartitions"`
	Objects         int       `json:"objects"`
	Bytes           int64     `json:"bytes"`
	Problems        []Problem `json:"problems,omitempty"`
	Cursor          string    `json:"cursor,omitempty"` // "" at the end
}

// Kinds of Problem.
const (
	Missing = "missing"
	Corrupt = "corrupt"
	Gap     = "gap"
)

// Problem is a defect in a recovery point.
type Problem struct {
	Kind      string `json:"kind"`
	Key       string `json:"key,omitempty"`   // of the object
	Topic     string `json:"topic,omitempty"` // "" for metadata
	Partition int32  `json:"partition"`
	Detail    string `json:"detail,omitempty"`
	Repairing bool   `json:"repairing,omitempty"` // the next round uploads the data again
}

// Restore is the plan and the progress of a restore.
type Restore struct {
	Point      Point    `json:"point,omitzero"`
	Topics     []string `json:"topics,omitempty"` // by their names in this cluster
	Partitions int      `json:"partitions"`
	Groups     int      `json:"groups"`
	Bytes      int64    `json:"bytes"` // to download, per replica
	DryRun     bool     `json:"dryRun,omitempty"`
	Attached   bool     `json:"attached,omitempty"` // an earlier request started the restore

	// Progress returns at least the following fields.
	PendingPartitions int       `json:"pendingPartitions"` // 0 once the restore is complete
	PendingBytes      int64     `json:"pendingBytes"`      // may be an estimate
	Errors            []string  `json:"errors,omitempty"`  // of downloads, which are retried
	Skipped           []Skipped `json:"skipped,omitempty"`
}

// Skipped is a range of offsets that a restore gave up, because their blocks were corrupt or missing.
type Skipped struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	First     int64  `json:"first"`
	Last      int64  `json:"last"`
	// AbortedTransactions were open before First, and their outcome is unknown.
	AbortedTransactions int `json:"abortedTransactions,omitempty"`
}
