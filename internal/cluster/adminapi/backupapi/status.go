package backupapi

import (
	"fmt"
	"time"
)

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
	// AgeSeconds is the time since CurrentAt or, before the first point, since backups began.
	AgeSeconds          float64 `json:"ageSeconds"`
	PartialPartitions   int     `json:"partialPartitions,omitempty"` // left behind by the latest round
	RestoringPartitions int     `json:"restoringPartitions,omitempty"`
	Error               string  `json:"lastError,omitempty"` // of the latest round, with its remedy
}

// staleIntervals is the age, in intervals, beyond which a backup is reported. The age of a healthy
// one reaches an interval plus the duration of a round. minStaleAge allows for short intervals.
const (
	staleIntervals = 3
	minStaleAge    = 10 * time.Second
)

func (s Status) age() time.Duration { return time.Duration(s.AgeSeconds) * time.Second }

// String summarizes the status in one line.
func (s Status) String() string {
	switch {
	case s.State == Off:
		return "off"
	case s.State != Active:
		return fmt.Sprintf("%s, %s", s.State, s.URL)
	case s.CurrentAt.IsZero():
		return fmt.Sprintf("%s, %s, no complete recovery point yet", s.State, s.URL)
	}
	return fmt.Sprintf("%s, %s, last recovery point %v old", s.State, s.URL, s.age())
}

// Problem returns why the cluster is not being backed up, with the remedy. It is "" if the backup
// works or is not configured.
func (s Status) Problem() string {
	stale := s.age() > max(staleIntervals*time.Duration(s.IntervalMs)*time.Millisecond, minStaleAge)
	switch {
	case s.State == Drill:
		return "this cluster was restored as a drill and is not backed up: discard it after the test"
	case s.Error != "":
		return s.Error
	case s.State == Foreign:
		return "the prefix belongs to another cluster: run `barnabas cluster restore`, or set object.storage.url to an empty prefix"
	case s.State == Superseded:
		return "another cluster has taken the backup over: move the clients there and stop this one, or run `barnabas backup take-over` to reverse that"
	case s.State == Off, !stale:
		return ""
	case s.PartialPartitions > 0:
		return fmt.Sprintf("no complete recovery point for %v, because %d of the partitions are offline or still uploading: "+
			"check their leaders and the bandwidth to the store", s.age(), s.PartialPartitions)
	}
	return fmt.Sprintf("no complete recovery point for %v: check the controller's log and the connection to the store", s.age())
}
