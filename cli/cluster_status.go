package cli

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/batch"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// clusterInfo is what `cluster status` shows. It is filled in steps: the quorum first, then Metadata and the
// brokers that Metadata omits. It is stale if the cluster has no controller or has lost its quorum, and
// then gets no partition counts, and cluster_noquorum.go reports it.
type clusterInfo struct {
	ClusterID       string          `json:"clusterId"`
	Controller      int32           `json:"controller"`
	Brokers         []brokerInfo    `json:"brokers"`
	Topics          int             `json:"topics"`
	Partitions      int             `json:"partitions"`
	UnderReplicated int             `json:"underReplicated"`
	Offline         int             `json:"offline"`
	Unserved        []string        `json:"unserved,omitempty"` // partitions whose leader refuses to serve them
	LostDirs        []string        `json:"lostDirs,omitempty"` // offline log directories of live brokers
	Quorum          *display.Quorum `json:"quorum,omitempty"`   // nil if DescribeQuorum is unsupported
}

type brokerInfo struct {
	ID      int32  `json:"id"` // -1 for a voter that is no longer a registered broker
	Address string `json:"address"`
	Rack    string `json:"rack,omitempty"`
	Leads   int    `json:"leads"`
	InSync  int    `json:"inSync"`
	Votes   bool   `json:"votes"`
	Answers bool   `json:"answers"`

	ControllerOnly bool `json:"controllerOnly,omitempty"` // Address is its cluster port
}

const statusHelp = `Show brokers, the metadata quorum and partition health.

Changes to topics, groups and leaders need a majority of the voters. Reachability is reported as seen by the queried broker.
Without a controller the state of partitions is unknown: counts are shown as ? or, in JSON, as null.
Exits with status 1 in that case, or if a partition has no leader or is unavailable on its leader.`

func (a *app) clusterStatus() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show brokers, the metadata quorum and partition health",
		Args:    cobra.NoArgs,
		Example: "  barnabas cluster status --watch",
		Long:    statusHelp,
		RunE: b.WithClient(func(cmd *cobra.Command, _ []string, cl *kgo.Client) error {
			// Ask for the quorum first: without it, the other requests are delayed and return stale data.
			v, err := awaitController(cmd.Context(), cl)
			if err != nil && !connect.IsDialError(err) {
				// The client retries Metadata, and names causes such as missing SASL settings.
				if _, err = kadm.NewClient(cl).BrokerMetadata(cmd.Context()); err == nil {
					v, err = awaitController(cmd.Context(), cl)
				}
			}
			switch {
			case connect.IsDialError(err):
				return fmt.Errorf("cluster status: %w (a node that starts without a quorum keeps this port closed; "+
					"`barnabas cluster doctor` on its host shows how to recover)", err)
			case err != nil:
				return fmt.Errorf("cluster status: %w", err)
			case v.isStale():
				return reportNoController(cmd.Context(), a.out, cl, v)
			}
			m, err := kadm.NewClient(cl).Metadata(cmd.Context())
			if err != nil {
				return fmt.Errorf("cluster status: %w", err)
			}
			v.addMetadata(m)
			v.addOfflineBrokers(cmd.Context(), cl)
			v.Unserved = unavailablePartitions(cmd.Context(), cl, m)
			v.LostDirs = offlineLogDirs(cmd.Context(), cl, m)
			if err := printCluster(a.out, v); err != nil {
				return err
			}
			if v.Offline > 0 {
				return fmt.Errorf("no leader for %s: run `barnabas cluster doctor` for the cause", display.Count(v.Offline, "partition"))
			}
			if len(v.Unserved) > 0 {
				return fmt.Errorf("%s unavailable: run `barnabas cluster doctor` for the cause",
					display.Count(len(v.Unserved), "partition"))
			}
			return nil
		}),
	}
	b.AddFlags(cmd)
	return a.watchable(cmd)
}

// addMetadata fills in the brokers and the state of their partitions.
func (v *clusterInfo) addMetadata(m kadm.Metadata) {
	var all display.Partitions
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			display.Add(&all, p.Leader, p.Replicas, p.ISR)
		}
	}
	v.ClusterID = m.Cluster
	v.Topics = len(m.Topics)
	v.Partitions = all.All
	v.UnderReplicated = all.UnderReplicated
	v.Offline = all.Offline
	if v.Quorum == nil {
		v.Controller = m.Controller
	}
	for _, b := range m.Brokers {
		bv := v.broker(b.NodeID)
		bv.Address = fmt.Sprintf("%s:%d", b.Host, b.Port)
		bv.Rack = deref(b.Rack)
		bv.ControllerOnly = false
		bv.Leads = all.Leads[b.NodeID]
		bv.InSync = all.InSync[b.NodeID]
	}
	v.sortBrokers()
}

// addOfflineBrokers fills in the brokers that Metadata omits. After an error their addresses stay empty.
func (v *clusterInfo) addOfflineBrokers(ctx context.Context, cl *kgo.Client) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	if resp, err := req.RequestWith(ctx, cl); err == nil {
		v.addDescribed(resp.Brokers)
	}
}

func (v *clusterInfo) addDescribed(brokers []kmsg.DescribeClusterResponseBroker) {
	for _, described := range brokers {
		b := v.broker(described.NodeID)
		b.Address = net.JoinHostPort(described.Host, strconv.Itoa(int(described.Port)))
		b.Rack = deref(described.Rack)
	}
	v.sortBrokers()
}

func (v *clusterInfo) sortBrokers() {
	slices.SortStableFunc(v.Brokers, func(a, b brokerInfo) int { return cmp.Compare(a.ID, b.ID) })
}

// unavailablePartitions sends ListOffsets to each leader and lists the partitions that return an
// error, as a replica that has lost records does.
func unavailablePartitions(ctx context.Context, cl *kgo.Client, m kadm.Metadata) (out []string) {
	asked := map[int32]*kmsg.ListOffsetsRequest{}
	for _, t := range m.Topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			if p.Leader < 0 {
				continue
			}
			req := asked[p.Leader]
			if req == nil {
				req = kmsg.NewPtrListOffsetsRequest()
				req.ReplicaID = -1 // a client
				asked[p.Leader] = req
			}
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != t.Topic {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: t.Topic})
			}
			of := &req.Topics[len(req.Topics)-1]
			part := kmsg.NewListOffsetsRequestTopicPartition()
			part.Partition = p.Partition
			part.Timestamp = -1 // the latest offset
			of.Partitions = append(of.Partitions, part)
		}
	}
	for leader, req := range asked {
		out = append(out, unavailableAt(ctx, cl, leader, *req)...)
	}
	slices.Sort(out)
	return out
}

// unavailableAt sends a request to one leader, in as many parts as its size needs.
func unavailableAt(ctx context.Context, cl *kgo.Client, leader int32, req kmsg.ListOffsetsRequest) (out []string) {
	const partitionBytes = 17
	size := func(t kmsg.ListOffsetsRequestTopic) int { return len(t.Topic) + partitionBytes*len(t.Partitions) }
	for some := range batch.Split(req.Topics, size) {
		part := req
		part.Topics = some
		resp, err := part.RequestWith(ctx, cl.Broker(int(leader)))
		if err != nil {
			break // the broker table reports unreachable brokers
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					out = append(out, fmt.Sprintf("%s-%d at broker %d: %v", t.Topic, p.Partition, leader, err))
				}
			}
		}
	}
	return out
}

// offlineLogDirs lists the failed log directories of live brokers that have offline replicas.
func offlineLogDirs(ctx context.Context, cl *kgo.Client, m kadm.Metadata) (out []string) {
	offline := map[int32]int{}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			for _, b := range p.OfflineReplicas {
				offline[b]++
			}
		}
	}
	for _, b := range m.Brokers {
		if offline[b.NodeID] == 0 {
			continue
		}
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // no topics; nil would mean all
		resp, err := req.RequestWith(ctx, cl.Broker(int(b.NodeID)))
		if err != nil {
			continue // the broker table reports unreachable brokers
		}
		var lost []string
		for _, d := range resp.Dirs {
			if d.ErrorCode == kerr.KafkaStorageError.Code {
				lost = append(lost, d.Dir)
			}
		}
		if len(lost) > 0 {
			out = append(out, fmt.Sprintf("%s of broker %d, with %s",
				strings.Join(lost, " and "), b.NodeID, display.Count(offline[b.NodeID], "replica")))
		}
	}
	return out
}

// addQuorum fills in the quorum state and whether each node is a voter and is reachable.
func (v *clusterInfo) addQuorum(ctx context.Context, cl *kgo.Client) error {
	q, nodes, err := connect.DescribeQuorumNodes(ctx, cl)
	if q == nil || err != nil {
		return err
	}
	for _, n := range nodes {
		b := v.broker(n.NodeID)
		if len(n.Listeners) == 1 && n.Listeners[0].Name == "CONTROLLER" {
			b.ControllerOnly = true
			b.Address = net.JoinHostPort(n.Listeners[0].Host, strconv.Itoa(int(n.Listeners[0].Port)))
		}
	}
	v.Controller = q.LeaderID
	v.Quorum = display.QuorumOf(q)
	for i, r := range append(q.CurrentVoters, q.Observers...) {
		b := v.broker(r.ReplicaID)
		b.Votes = i < len(q.CurrentVoters)
		b.Answers = display.Answers(&r)
	}
	v.sortBrokers()
	return nil
}

// broker returns the broker with the id, which it adds if necessary.
func (v *clusterInfo) broker(id int32) *brokerInfo {
	for i := range v.Brokers {
		if v.Brokers[i].ID == id && id >= 0 {
			return &v.Brokers[i]
		}
	}
	v.Brokers = append(v.Brokers, brokerInfo{ID: id})
	return &v.Brokers[len(v.Brokers)-1]
}

func printCluster(out *output.Printer, v clusterInfo) error {
	figure := strconv.Itoa
	switch {
	case out.IsJSON() && v.isStale():
		return out.JSON(v.withoutFigures())
	case out.IsJSON():
		return out.JSON(v)
	case v.isStale():
		figure = func(int) string { return "?" }
		fmt.Fprintf(out.Stdout, "cluster %s: no controller, so the state of partitions is unknown\n", v.ClusterID)
	default:
		fmt.Fprintf(out.Stdout, "cluster %s: %s, %s, %d under-replicated, %d without a leader\n",
			v.ClusterID, display.Count(v.Topics, "topic"), display.Count(v.Partitions, "partition"), v.UnderReplicated, v.Offline)
	}
	for _, p := range v.Unserved[:min(len(v.Unserved), 10)] {
		fmt.Fprintln(out.Stdout, "unavailable:", p)
	}
	for _, d := range v.LostDirs {
		fmt.Fprintln(out.Stdout, "offline log directory:", d)
	}
	yes := map[bool]string{true: "yes", false: "no"}
	if v.Quorum == nil {
		yes = map[bool]string{false: "?"}
	} else {
		fmt.Fprintln(out.Stdout, v.Quorum)
	}
	rows := [][]string{{"BROKER", "ADDRESS", "LEADERS", "IN SYNC", "VOTER", "REACHABLE", ""}}
	for _, b := range v.Brokers {
		name, mark := strconv.Itoa(int(b.ID)), ""
		if b.ID < 0 {
			name = "-"
		} else if b.ControllerOnly {
			mark = "controller-only"
		} else if b.ID == v.Controller {
			mark = "controller"
		}
		rows = append(rows, []string{name, b.Address, figure(b.Leads), figure(b.InSync), yes[b.Votes], yes[b.Answers], mark})
	}
	if slices.ContainsFunc(v.Brokers, func(b brokerInfo) bool { return b.Rack != "" }) {
		last := len(rows[0]) - 1 // the other columns keep their positions
		rows[0] = slices.Insert(rows[0], last, "RACK")
		for i, b := range v.Brokers {
			rows[i+1] = slices.Insert(rows[i+1], last, cmp.Or(b.Rack, "-"))
		}
	}
	return out.Table(rows)
}
