package display

// Names of the /healthz reasons that `cluster doctor` treats specially.
const (
	// ReasonUnavailable and ReasonConflict affect clients even though the node is ready.
	ReasonUnavailable = "unavailable partitions"
	ReasonConflict    = "cluster conflict"
	// ReasonNoLeader and ReasonMinISR are one node's share of what the doctor finds in the metadata.
	ReasonNoLeader = "offline partitions"
	ReasonMinISR   = "in-sync replicas"
	// ReasonDisk, ReasonLogs and ReasonReplicaFailed keep a running broker's replicas from catching up.
	ReasonDisk          = "disk"
	ReasonLogs          = "logs"
	ReasonReplicaFailed = "replica failed"
)
