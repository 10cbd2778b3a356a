package console

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/doctor"
	"github.com/barnabas-mq/barnabas/server/lagtime"
)

// Node is the console's interface to the local node and the cluster.
type Node interface {
	View() *state.View
	Self() id.BrokerID // id.NoBroker until this node is a broker
	// Ask sends a Kafka request to a broker, authorized as who.
	Ask(ctx context.Context, at id.BrokerID, who acl.Client, req kmsg.Request) (kmsg.Response, error)
	// Reports returns the health of this node and of all live and fenced brokers.
	Reports(ctx context.Context) []Report
	// Histories returns each live broker's samples for a topic or group.
	Histories(ctx context.Context, of Subject) [][]Sample
	// GroupLogs implements groupcoord.LagLookup.
	GroupLogs(ctx context.Context, v *state.View, groups []string) *groupcoord.LagLogs
	// GroupLagTimes implements lagtime.Lookup.
	GroupLagTimes(ctx context.Context, v *state.View, groups []string) map[string][]lagtime.Row
	// Clients returns the connected clients with the times of their last requests, and the brokers that did not report theirs.
	Clients(ctx context.Context) (all []SeenClient, silent []id.BrokerID)
	// SeenClients returns the client histories of the live brokers.
	SeenClients(ctx context.Context) []SeenClient
	// TopicUse returns one report for each registered broker that serves clients, sorted by ID.
	TopicUse(ctx context.Context, q topicuse.Query) []topicuse.NodeReport
	// Decode converts a key or value of a schema subject, such as orders-value, to JSON. It returns
	// nil if there is no schema.
	Decode(ctx context.Context, subject string, p []byte) ([]byte, error)
	// Watching returns each broker's ZooKeeper watches on path.
	Watching(ctx context.Context, path string) []Watching
	// ZnodeAccess returns the restrictions of this node's ZooKeeper port.
	ZnodeAccess() ZnodeAccess
	// LacksQuorum reports whether the node has lost contact with the metadata quorum.
	LacksQuorum() bool
	// ProbeMetadata returns once an entry that changes nothing is committed and applied on this node.
	ProbeMetadata(ctx context.Context) error
	// SettingDifferences compares the settings of the running nodes.
	SettingDifferences(ctx context.Context) SettingDifferences
	// GroupStalls returns the stalled partitions of a group, or of all groups for "", and the brokers that
	// did not report theirs.
	GroupStalls(ctx context.Context, group string) (all []display.Stall, silent []id.BrokerID)
	lag.Explainer
	// BackupStatus returns the state of the backup in object storage.
	BackupStatus() backupapi.Status
	// RecoveryPoints lists the recovery points of that backup.
	RecoveryPoints(ctx context.Context) (*backupapi.Response, error)
	// DescribeMirrors describes one mirror, or all for "".
	DescribeMirrors(ctx context.Context, name string) (*mirrorapi.Response, error)
	// DeletedBytes returns the size of all replicas of each of some deleted topics. complete is false if a broker
	// did not report.
	DeletedBytes(ctx context.Context, topics []id.TopicID) (sums []int64, complete bool)
	// UndeleteTopic is `barnabas topic undelete`. It checks no permissions, and returns the number of
	// restored group offsets.
	UndeleteTopic(ctx context.Context, name, id string, replace, dryRun bool) (offsets int64, err error)
}

// Client identifies a connected client. ID and Library are self-reported.
type Client struct {
	ID, Host string
	Library  string // name and version; empty if not reported
	Old      string // requests that Apache Kafka 4 does not serve; "": there was none
}

// Report is a node's own description of its health and resources.
type Report struct {
	Broker  id.BrokerID    // id.NoBroker until the node is a broker
	Silent  bool           // the node did not respond
	Serves  bool           // it is ready for clients
	Reasons []admin.Reason // the problems that keep it from being ready or healthy
	Free    int64          // bytes on all of its disks; -1: unknown
	History []Sample
	Removed string // why it was removed from the cluster; empty for a member

	doctor.Facts
}
