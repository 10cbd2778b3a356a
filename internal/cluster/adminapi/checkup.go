package adminapi

import "github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"

// Checkup is the response of GET /v1/checkup.
type Checkup struct {
	Brokers       int               `json:"brokers"`
	Topics        int               `json:"topics"`
	MetadataWrite string            `json:"metadataWrite,omitempty"` // committed or failed; "": not tested
	Found         []Finding         `json:"found"`
	Backup        *backupapi.Status `json:"backup,omitempty"`
}

// Finding is a problem or a risk that is reported to the operator.
type Finding struct {
	Severity string `json:"mood"`
	Where    string `json:"where"` // such as "Broker 2" or "Racks"
	What     string `json:"what"`  // whole sentences, with commands in backquotes
	// WithoutNames replaces What for a client from which ACLs hide the names of topics and groups. If it is
	// empty, Where can have such a name too, and that client learns only the severity.
	WithoutNames string `json:"-"`
}

// NodeFinding returns a Finding that names no topic, group, user or client.
func NodeFinding(severity, where, what string) Finding {
	return Finding{Severity: severity, Where: where, What: what, WithoutNames: what}
}

// The severities of a Finding.
const (
	SeverityError   = "bad"  // affects clients
	SeverityWarning = "care" // needs attention
	SeverityNote    = "note" // needs no action
)
