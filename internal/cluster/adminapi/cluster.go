package adminapi

// InitRequest is the optional body of POST /v1/cluster/init, which names the first SCRAM user.
type InitRequest struct {
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// Initialized is the response of POST /v1/cluster/init.
type Initialized struct {
	ClusterID string `json:"clusterId"`
	JoinInfo
	Unready string `json:"unready,omitempty"` // why the node is not ready, if it is not
}

// JoinInfo is the response of POST /v1/cluster/token. It holds the --config, --join and --token values for new nodes.
type JoinInfo struct {
	// Config is the responding node's configuration file, or empty if it has none.
	Config string `json:"config"`
	Join   string `json:"join"`  // address; empty if not yet available
	Token  string `json:"token"` // empty if not required
}

// Certified is the response of POST /v1/cluster/certify.
type Certified struct {
	Away []string `json:"away"` // the nodes that were offline
}

// LevelPreview is what raising the feature level would do to the sides of groups.
type LevelPreview struct {
	// SeparatesSides means that separate sides become the default, because the cluster is secured.
	SeparatesSides  bool     `json:"separatesSides"`
	SeparatedGroups []string `json:"separatedGroups"`
	// MixedGroups have running members of both kinds, and keep their shared sides.
	MixedGroups []string `json:"mixedGroups"`
}
