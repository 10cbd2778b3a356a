package display

// Assignment says who assigns the partitions of a group's ZooKeeper-based consumers.
type Assignment struct {
	Mode   string   `json:"mode"` // "coordinator" or "client"
	Reason string   `json:"reason"`
	Moved  []string `json:"moved,omitempty"` // by the last rebalance
}

// String returns the mode and its reason as a sentence.
func (a Assignment) String() string {
	return "ZooKeeper-based members are assigned by the " + a.Mode + ": " + a.Reason
}
