package adminapi

import (
	"context"
	"time"
)

// Recoverer is implemented by a node.
type Recoverer interface {
	DeletedTopics(ctx context.Context) (DeletedTopics, error)
	Undelete(ctx context.Context, req UndeleteRequest) (Undeleted, error)
	// Retention reports what retention and compaction would remove now.
	Retention(ctx context.Context) (Retention, error)
	// ResumeRetention ends a pause. Unless forced, it fails while a partition cannot be examined.
	ResumeRetention(ctx context.Context, force bool) (Retention, error)
}

// DeletedTopics lists the topics within their delete delay, in order of expiry.
type DeletedTopics struct {
	Topics []DeletedTopic `json:"topics"`
}

// DeletedTopic is a topic within its delete delay.
type DeletedTopic struct {
	Name       string    `json:"name"`
	ID         string    `json:"id"`
	Partitions int32     `json:"partitions"`
	Deleted    time.Time `json:"deleted"`
	Expires    time.Time `json:"expires"`  // later if the cluster is down or retention is paused
	Complete   bool      `json:"complete"` // every partition has a replica with all committed records
}

// UndeleteRequest selects a deleted topic. ID is needed if several had the name.
type UndeleteRequest struct {
	Name    string `json:"name"`
	ID      string `json:"id,omitempty"`
	Replace bool   `json:"replace,omitempty"` // delete a topic that has taken the name
	DryRun  bool   `json:"dryRun,omitempty"`
}

// Undeleted describes what was restored.
type Undeleted struct {
	Partitions int32          `json:"partitions"`
	Offsets    int64          `json:"offsets"`
	ID         string         `json:"id,omitempty"`
	Replaced   *ReplacedTopic `json:"replaced,omitempty"`
}

// ReplacedTopic is a topic that an undelete deleted, because it had taken the name.
type ReplacedTopic struct {
	ID         string `json:"id"`
	Partitions int32  `json:"partitions"`
}

// Retention lists the topics that would lose data or cannot be examined.
type Retention struct {
	Paused  bool             `json:"paused"`
	Topics  []TopicRetention `json:"topics"`
	Deleted []DeletedTopic   `json:"deleted"` // they do not expire during a pause
}

// TopicRetention sums over the leaders of a topic's partitions.
type TopicRetention struct {
	Name             string `json:"name"`
	Offsets          int64  `json:"offsets"` // that retention would delete
	Bytes            int64  `json:"bytes"`
	Reason           string `json:"reason,omitempty"` // for one of the partitions
	CompactableBytes int64  `json:"compactableBytes"`
	Unavailable      int32  `json:"unavailable"` // partitions that no leader reported
}
