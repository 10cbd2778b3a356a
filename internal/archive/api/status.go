package api

import "time"

// State is a cluster's relation to its object store.
type State string

// The states.
const (
	Off        State = "off"        // no URL is configured
	Starting   State = "starting"   // the prefix is not claimed yet
	Active     State = "active"     // this cluster owns the prefix
	Foreign    State = "foreign"    // the prefix belongs to another cluster
	Superseded State = "superseded" // another cluster has taken the prefix over
	Drill      State = "drill"      // restored by a drill; never writes
)

// Status describes the backup. Any node derives it from the metadata, without a request to the store.
type Status struct {
	State      State  `json:"state"`
	URL        string `json:"url,omitempty"`
	IntervalMs int64  `json:"intervalMs,omitempty"`
	Generation int64  `json:"generation,omitempty"`
	// CurrentAt is the latest time at which the newest complete point matched the cluster. It
	// advances on an idle cluster too, and is zero before the first point.
	CurrentAt time.Time `json:"currentAt,omitzero"`
	// AgeSeconds is the time since CurrentAt or, before the first point, since the node started.
	AgeSeconds          float64 `json:"ageSeconds"`
	PartialPartitions   int     `json:"partialPartitions,omitempty"` // left behind by the latest round
	RestoringPartitions int     `json:"restoringPartitions,omitempty"`
	Error               string  `json:"error,omitempty"` // of the latest round, with its remedy
}
