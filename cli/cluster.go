package cli

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/internal/cmdline"
	"github.com/barnabas-mq/barnabas/cli/internal/connect"
	"github.com/barnabas-mq/barnabas/cli/internal/output"
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/setting"
)

func (a *app) clusterCommand() *cobra.Command {
	return group("cluster", "Initialize, inspect and maintain a cluster",
		a.clusterInit(),
		a.clusterToken(),
		a.clusterCertify(),
		a.clusterStatus(),
		a.clusterDoctor(),
		a.clusterHealth(),
		a.clusterLevel(),
		a.clusterBalance(),
		a.clusterRemove(),
		a.clusterUnthrottle(),
		a.clusterVoters(),
		a.clusterBackup(),
		a.clusterRestore(),
		a.clusterRetention(),
		a.clusterCleanup(),
	)
}

// initResponse is the admin API's response to `cluster init`.
type initResponse struct {
	ClusterID string `json:"clusterId"`
	Unready   string `json:"unready,omitempty"` // why the node is not ready, if it is not
	joinInfo
}

// joinInfo holds the --join and --token values for new nodes.
type joinInfo struct {
	Join  string `json:"join,omitempty"`  // address; empty if not yet available
	Token string `json:"token,omitempty"` // empty if not required
	// Config is the responding node's configuration file: empty if it has none, and nil before version 0.6.0.
	Config *string `json:"config,omitempty"`
}

// plainWord matches an argument that a shell needs no quotes for.
var plainWord = regexp.MustCompile(`^[\w./@:+=,-]+$`)

// printJoin prints the command that starts a new node with the settings of the responding one.
func printJoin(out *output.Printer, i joinInfo) error {
	file := "server.properties"
	if i.Config != nil {
		file = *i.Config
	}
	settings, command, deadline := "this node's variables and flags", "barnabas server", ""
	if file != "" {
		if !plainWord.MatchString(file) {
			file = "'" + strings.ReplaceAll(file, "'", `'\''`) + "'"
		}
		settings, command = "a copy of this node's configuration", command+" --config "+file
	}
	command += " --join " + i.Join
	if i.Token != "" {
		command, deadline = command+" --token "+i.Token, " within an hour"
	}
	_, err := fmt.Fprintf(out.Stdout, "add other nodes%s: give each %s, with its own ID and addresses, and run\n  %s\n",
		deadline, settings, command)
	return err
}

const tokenHelp = `Create a join token and print the command that adds a node to this cluster.

The token is valid for one hour and any number of new nodes. Keep it secret: it lets its holder join as a node, with full access.
The part after the dot is the fingerprint of the cluster's certificate authority, which the new node uses to verify the cluster.

An existing node without a valid certificate needs its own token: create it with --for, and start the node once with --token.` + adminAccessHelp

func (a *app) clusterToken() *cobra.Command {
	var admin connect.AdminPort
	var member string
	cmd := &cobra.Command{
		Use:     "token",
		Short:   "Create a join token for adding nodes",
		Example: "  barnabas cluster token\n  barnabas cluster token --for 3",
		Long:    tokenHelp,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var answer joinInfo
			path := "/v1/cluster/token"
			if member != "" {
				path += "?for=" + url.QueryEscape(member)
			}
			if err := admin.Post(cmd.Context(), "cluster token", path, nil, &answer); err != nil {
				return err
			}
			if answer.Join == "" {
				return connect.NotAdmin("cluster token", admin.List)
			}
			if a.out.IsJSON() {
				return a.out.JSON(answer)
			}
			if member != "" && answer.Token != "" {
				_, err := fmt.Fprintf(a.out.Stdout, "within an hour, start that node once with its usual command and\n  --token %s\n",
					answer.Token)
				return err
			}
			return printJoin(a.out, answer)
		},
	}
	cmd.Flags().StringVar(&member, "for", "", "broker ID or directory.id of an existing node that needs to rejoin")
	admin.AddFlags(cmd, "admin address of the node")
	return cmd
}

const certifyHelp = `Create a new certificate authority and issue new certificates to all nodes.

Nodes authenticate each other with these certificates on the cluster port. In a cluster without certificates, this enables them
and rejects nodes that have none. Otherwise it invalidates all earlier certificates, including any copied from a node.
Clients are not affected. Nodes that are offline need a join token when they return.` + adminAccessHelp

func (a *app) clusterCertify() *cobra.Command {
	var admin connect.AdminPort
	cmd := &cobra.Command{
		Use:     "certify",
		Short:   "Rotate the certificate authority and all node certificates",
		Example: "  barnabas cluster certify",
		Long:    certifyHelp,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var answer struct {
				Away []string `json:"away"`
			}
			if err := admin.Post(cmd.Context(), "cluster certify", "/v1/cluster/certify", nil, &answer); err != nil {
				return err
			}
			if answer.Away == nil {
				return connect.NotAdmin("cluster certify", admin.List)
			}
			if a.out.IsJSON() {
				return a.out.JSON(answer)
			}
			fmt.Fprintln(a.out.Stdout, "all online nodes have new certificates")
			for _, node := range answer.Away {
				fmt.Fprintf(a.out.Stdout, "%s is offline: create a token with `barnabas cluster token --for BROKER_ID` and start the node once with --token\n", node)
			}
			return nil
		},
	}
	admin.AddFlags(cmd, "admin address of a node")
	return cmd
}

const levelHelp = `Raise the cluster's feature level after all nodes have been upgraded.

Features that change the metadata or storage formats stay disabled until the level is raised, so that versions can be mixed and
downgraded. The default is the highest level that all live nodes support. Raising the level cannot be undone.` + adminAccessHelp + "\n\n" + levelsHelp

const levelsHelp = `Level 2 enables:
  Kafka clients       transactions, share groups, streams groups, very large groups, fetch sessions, fetching from followers
  ZooKeeper clients   multi, container and TTL znodes, quotas, zk import
  operations          partition reassignment, broker removal, user/client and IP quotas, client metrics, eligible leader replicas
Level 3 enables rejection of stale transactional offset commits and broker registrations, and removal of unregistered nodes
  from the Raft configuration.
Level 4 enables hashed ZooKeeper session passwords, joining without sending the token, detection of conflicting recoveries,
  atomic version checks on topic znodes, and accurate session expiry after a network partition.
Level 5 enables strictly increasing broker epochs.
Level 6 enables mirrors, controller-only nodes, pipelined ZooKeeper writes and named listeners in the ZooKeeper tree.
Level 7 enables object storage, topic undelete, consistent mirror failover, encrypted mirror credentials, and
  ZooKeeper's rules for owner znodes.
Level 8 enables server-side assignment for ZooKeeper-based consumers, separate deletion of ZooKeeper and Kafka offsets,
  demotion of slow brokers, a record of lost records, changing shared limits without a restart, and further
  backup and undelete features.
Level 9 enables deleting the znode of an offset that has a Kafka commit, any resource name in ACLs, a limit on deleted
  topics by name prefix, a cleanup that notices concurrent writes, and share acknowledgements that survive a loss of
  later records.
Level 10 enables stored facts about ZooKeeper-based groups: recreated topics, unfinished rebalances and the fallback
  to the shared view.
Level 11 enables groups with separate sides (legacy.sides), ignores persistent registrations and owner znodes toward
  Kafka-protocol members, applies OffsetCommit v0 from clients outside a group, and records each partition's growth from
  a conversion, which retention allows for. In a migrated cluster, it keeps ZooKeeper sessions and each new znode's side of
  the chroot for a rollback.`

func (a *app) clusterLevel() *cobra.Command {
	var admin connect.AdminPort
	var to uint32
	cmd := &cobra.Command{
		Use:     "level",
		Short:   "Raise the feature level after an upgrade",
		Long:    levelHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas cluster level\n  barnabas cluster level --dry-run\n  barnabas cluster level --to 2",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmdline.IsDryRun(cmd) {
				return previewLevel(cmd.Context(), a.out, &admin, to)
			}
			path := "/v1/cluster/level"
			if to > 0 {
				path += "?level=" + strconv.FormatUint(uint64(to), 10)
			}
			var answer struct {
				Level uint32 `json:"level"`
			}
			if err := admin.Post(cmd.Context(), "cluster level", path, nil, &answer); err != nil {
				return err
			}
			if answer.Level == 0 {
				return connect.NotAdmin("cluster level", admin.List)
			}
			if a.out.IsJSON() {
				return a.out.JSON(answer)
			}
			fmt.Fprintf(a.out.Stdout, "the cluster is at feature level %d\n", answer.Level)
			if answer.Level > 1 {
				fmt.Fprintln(a.out.Stdout, "This cannot be undone: versions that do not support this level can no longer run in the cluster.")
			}
			_, err := fmt.Fprintln(a.out.Stdout, levelsHelp)
			return err
		},
	}
	admin.AddFlags(cmd, "admin address of a node")
	cmd.Flags().Bool("dry-run", false, "report what would happen and change nothing")
	cmd.Flags().Uint32Var(&to, "to", 0, "target level; 0: the highest that all live nodes support")
	return cmd
}

const votersHelp = `Set the number of voters in the metadata quorum: 3 or 5. Other nodes replicate the metadata as observers.

Three voters tolerate one failure and five tolerate two. Every metadata write waits for a majority. Voters are added or removed
one at a time, a few seconds apart; ` + "`barnabas cluster status`" + ` lists them.`

func (a *app) clusterVoters() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:       "voters 3|5",
		Short:     "Set the number of voters in the metadata quorum",
		Example:   "  barnabas cluster voters 5",
		Long:      votersHelp,
		Args:      cobra.ExactArgs(1),
		ValidArgs: []string{"3", "5"},
		RunE: func(cmd *cobra.Command, args []string) error {
			change := kmsg.IncrementalAlterConfigsRequestResourceConfig{
				Op:    kmsg.IncrementalAlterConfigOpSet,
				Name:  setting.VoterCount.Name,
				Value: &args[0],
			}
			return alterConfig(cmd, a.out, b, []string{"broker", allBrokers}, []kmsg.IncrementalAlterConfigsRequestResourceConfig{change})
		},
	}
	b.AddFlags(cmd)
	return cmd
}

// clusterView is what `cluster status` shows.
type clusterView struct {
	ClusterID       string          `json:"clusterId"`
	Controller      int32           `json:"controller"`
	Brokers         []brokerView    `json:"brokers"`
	Topics          int             `json:"topics"`
	Partitions      int             `json:"partitions"`
	UnderReplicated int             `json:"underReplicated"`
	Offline         int             `json:"offline"`
	Unserved        []string        `json:"unserved,omitempty"` // partitions whose leader refuses to serve them
	LostDirs        []string        `json:"lostDirs,omitempty"` // offline log directories of live brokers
	Quorum          *display.Quorum `json:"quorum,omitempty"`   // nil if DescribeQuorum is unsupported
}

type brokerView struct {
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
			v.Unserved, v.LostDirs = unavailablePartitions(cmd.Context(), cl, m), offlineLogDirs(cmd.Context(), cl, m)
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
func (v *clusterView) addMetadata(m kadm.Metadata) {
	var all display.Partitions
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			display.Add(&all, p.Leader, p.Replicas, p.ISR)
		}
	}
	v.ClusterID, v.Topics, v.Partitions, v.UnderReplicated, v.Offline = m.Cluster, len(m.Topics), all.All, all.UnderReplicated, all.Offline
	if v.Quorum == nil {
		v.Controller = m.Controller
	}
	for _, b := range m.Brokers {
		bv := v.broker(b.NodeID)
		bv.Address, bv.Rack, bv.ControllerOnly = fmt.Sprintf("%s:%d", b.Host, b.Port), deref(b.Rack), false
		bv.Leads, bv.InSync = all.Leads[b.NodeID], all.InSync[b.NodeID]
	}
	v.sortBrokers()
}

// addOfflineBrokers fills in the brokers that Metadata omits. After an error their addresses stay empty.
func (v *clusterView) addOfflineBrokers(ctx context.Context, cl *kgo.Client) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	if resp, err := req.RequestWith(ctx, cl); err == nil {
		v.addDescribed(resp.Brokers)
	}
}

func (v *clusterView) addDescribed(brokers []kmsg.DescribeClusterResponseBroker) {
	for _, described := range brokers {
		b := v.broker(described.NodeID)
		b.Address, b.Rack = net.JoinHostPort(described.Host, strconv.Itoa(int(described.Port))), deref(described.Rack)
	}
	v.sortBrokers()
}

func (v *clusterView) sortBrokers() {
	slices.SortStableFunc(v.Brokers, func(a, b brokerView) int { return cmp.Compare(a.ID, b.ID) })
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
				req.ReplicaID, asked[p.Leader] = -1, req
			}
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != t.Topic {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: t.Topic})
			}
			of := &req.Topics[len(req.Topics)-1]
			part := kmsg.NewListOffsetsRequestTopicPartition()
			part.Partition, part.Timestamp = p.Partition, -1
			of.Partitions = append(of.Partitions, part)
		}
	}
	for leader, req := range asked {
		resp, err := req.RequestWith(ctx, cl.Broker(int(leader)))
		if err != nil {
			continue // the broker table reports unreachable brokers
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					out = append(out, fmt.Sprintf("%s-%d at broker %d: %v", t.Topic, p.Partition, leader, err))
				}
			}
		}
	}
	slices.Sort(out)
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
func (v *clusterView) addQuorum(ctx context.Context, cl *kgo.Client) error {
	q, nodes, err := connect.DescribeQuorumNodes(ctx, cl)
	if q == nil || err != nil {
		return err
	}
	for _, n := range nodes {
		if b := v.broker(n.NodeID); len(n.Listeners) == 1 && n.Listeners[0].Name == "CONTROLLER" {
			b.ControllerOnly, b.Address = true, net.JoinHostPort(n.Listeners[0].Host, strconv.Itoa(int(n.Listeners[0].Port)))
		}
	}
	v.Controller, v.Quorum = q.LeaderID, display.QuorumOf(q)
	for i, r := range append(q.CurrentVoters, q.Observers...) {
		b := v.broker(r.ReplicaID)
		b.Votes, b.Answers = i < len(q.CurrentVoters), display.Answers(&r)
	}
	v.sortBrokers()
	return nil
}

// broker returns the broker with the id, which it adds if necessary.
func (v *clusterView) broker(id int32) *brokerView {
	for i := range v.Brokers {
		if v.Brokers[i].ID == id && id >= 0 {
			return &v.Brokers[i]
		}
	}
	v.Brokers = append(v.Brokers, brokerView{ID: id})
	return &v.Brokers[len(v.Brokers)-1]
}

func printCluster(out *output.Printer, v clusterView) error {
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
	if slices.ContainsFunc(v.Brokers, func(b brokerView) bool { return b.Rack != "" }) {
		last := len(rows[0]) - 1 // the other columns keep their positions
		rows[0] = slices.Insert(rows[0], last, "RACK")
		for i, b := range v.Brokers {
			rows[i+1] = slices.Insert(rows[i+1], last, cmp.Or(b.Rack, "-"))
		}
	}
	return out.Table(rows)
}
