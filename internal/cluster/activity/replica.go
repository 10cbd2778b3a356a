package activity

// Replica is the state of a local replica at a scrape.
type Replica struct {
	Topic     string
	Partition int32
	Leader    int32 // broker ID

	Open, Failed, Leading, Following bool

	// These are set if the log is open.
	Bytes, Segments, Start, End int64
	// These are set on the leader.
	Replicas, InSync, Unstable int64 // Unstable counts the offsets from the last stable one to the high watermark
	UnderMinISR                bool
	// Lag is set on a follower: the offsets by which it trailed the high watermark at its last fetch.
	Lag int64
}
