package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/balance"
	"github.com/barnabas-mq/barnabas/cli/internal/connect"
	"github.com/barnabas-mq/barnabas/cli/internal/output"
	"github.com/barnabas-mq/barnabas/cli/internal/prompt"
	"github.com/barnabas-mq/barnabas/cli/internal/throttle"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
)

const balanceHelp = `Plan a partition reassignment that balances the brokers, and execute it with --yes.

The plan spreads each partition over as many racks as possible, and balances disk usage and replica counts while copying as
little data as possible. It evens out the leaders of each topic and their totals, and balances each broker's log.dirs.

Partitions stay available: a replica is removed only when its replacement is in sync. With --yes the command waits for completion.
Ctrl-C does not cancel the reassignment; "barnabas topic reassign --cancel" does.` + throttleHelp

func (a *app) clusterBalance() *cobra.Command {
	var b connect.Brokers
	var yes bool
	var limit throttleFlag
	cmd := &cobra.Command{
		Use:     "balance",
		Short:   "Balance replicas and leaders across brokers",
		Long:    balanceHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas cluster balance\n  barnabas cluster balance --throttle 50MB --yes",
		RunE: b.WithClient(func(cmd *cobra.Command, _ []string, cl *kgo.Client) error {
			return a.reassign(cmd.Context(), cl, kadm.BrokerDetails{}, yes, limit, "barnabas cluster balance")
		}),
	}
	b.AddFlags(cmd)
	limit.addTo(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "execute the plan")
	return cmd
}

const removeHelp = `Decommission a broker: reassign its replicas to other brokers and unregister it. No other replica moves.

Without --yes the command only prints the plan. The broker may be offline only if each of its partitions has another in-sync
replica. When the reassignment is complete, stop the broker and run the command again to unregister it. If it is a voter, another
node replaces it in the quorum. It can rejoin only with a join token (barnabas cluster token).

The disk of a current or former voter holds the private key of the cluster's certificate authority: run "barnabas cluster certify"
before you dispose of it.` + throttleHelp

func (a *app) clusterRemove() *cobra.Command {
	var b connect.Brokers
	var yes bool
	var limit throttleFlag
	cmd := &cobra.Command{
		Use:     "remove BROKER",
		Short:   "Decommission a broker",
		Long:    removeHelp,
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas cluster remove 4 --yes",
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := strconv.ParseInt(args[0], 10, 32)
			if err != nil || n < 0 {
				return usagef("%q is not a broker ID", args[0])
			}
			cl, err := b.Client(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if yes {
				prompt.Announce(cmd, "remove broker "+args[0])
			}
			return a.remove(cmd.Context(), cl, int32(n), yes, limit)
		},
	}
	b.AddFlags(cmd)
	limit.addTo(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "apply the changes instead of only printing them")
	return cmd
}

func (a *app) remove(ctx context.Context, cl *kgo.Client, id int32, yes bool, limit throttleFlag) error {
	command := fmt.Sprintf("barnabas cluster remove %d", id)
	if err := a.reassign(ctx, cl, kadm.BrokerDetails{{NodeID: id}}, yes, limit, command); err != nil || !yes {
		return err
	}
	now, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, cl) // kadm's cache may predate the reassignment
	if err != nil {
		return err
	}
	for _, t := range now.Topics {
		for _, p := range t.Partitions {
			if slices.Equal(p.Replicas, []int32{id}) {
				return fmt.Errorf("broker %d has the only replica of %s-%d, which is new or whose reassignment was cancelled: run this command again",
					id, deref(t.Topic), p.Partition)
			}
		}
	}
	out := a.out.Stdout
	if a.out.IsJSON() { // standard output has the plan
		out = a.out.Stderr
	}
	if slices.ContainsFunc(now.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == id }) {
		q, _ := connect.DescribeQuorum(ctx, cl) // on failure, give the default advice
		_, err = fmt.Fprintln(out, drainedAdvice(id, q))
		return err
	}
	known, err := unregister(ctx, cl, id)
	switch {
	case err != nil:
		return err
	case known:
		_, err = fmt.Fprintf(out, "broker %d is unregistered\n", id)
	default:
		_, err = fmt.Fprintf(out, "the cluster has no broker %d\n", id)
	}
	return err
}

// drainedAdvice returns the next step for a running broker that has no replicas left. q may be nil.
func drainedAdvice(id int32, q *kmsg.DescribeQuorumResponseTopicPartition) string {
	const next = "stop it and run this command again to unregister it"
	votes := func(r kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool { return r.ReplicaID == id }
	if q == nil || !slices.ContainsFunc(q.CurrentVoters, votes) || display.QuorumOf(q).MayFail > 0 {
		return fmt.Sprintf("broker %d is drained: %s", id, next)
	}
	return fmt.Sprintf(
		"broker %d has no replicas left, but stopping it would lose the quorum: %s\n"+
			"start the offline voters or add a node, until `barnabas cluster status` shows that a failure is tolerated\nonly then %s",
		id,
		display.QuorumOf(q),
		next,
	)
}

// unregister unregisters an offline broker. An unknown broker ID is not an error.
func unregister(ctx context.Context, cl *kgo.Client, id int32) (known bool, err error) {
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = id
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return false, err
	}
	switch err := kerr.ErrorForCode(resp.ErrorCode); {
	case errors.Is(err, kerr.BrokerIDNotRegistered):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("unregister broker %d: %s", id, output.ErrorText(err, deref(resp.ErrorMessage)))
	}
	return true, nil
}

// reassign prints a plan that drains the leaving brokers, or balances the cluster if there are none,
// and executes it if yes is set. A dry run suggests command with the flags that execute it.
func (a *app) reassign(ctx context.Context, cl *kgo.Client, leaving kadm.BrokerDetails, yes bool, limit throttleFlag, command string) error {
	now, err := fetchLayout(ctx, cl)
	if err != nil {
		return err
	}
	parts, all := now.parts, now.brokers
	for _, gone := range leaving {
		i := slices.IndexFunc(all, func(b balance.Broker) bool { return b.ID == gone.NodeID })
		if i < 0 { // an offline broker is absent from Metadata but may have replicas
			if err := checkAllTopicsVisible(ctx, cl); err != nil {
				return fmt.Errorf("broker %d is offline and cannot report its replicas: %w", gone.NodeID, err)
			}
			all, i = append(all, balance.Broker{ID: gone.NodeID}), len(all)
		}
		all[i].Leave = true
	}
	moves, short := balance.Plan(parts, all)
	if len(short) > 0 {
		p := short[0]
		return fmt.Errorf("cannot place %s, starting with %s-%d with %s: too few other brokers are live",
			display.Count(len(short), "partition"), p.Topic, p.Number, display.Count(len(p.Replicas), "replica"))
	}
	var within []dirMove // can be planned only when no moves between brokers remain
	if len(moves) == 0 && len(leaving) == 0 {
		within = now.dirs.plan()
	}
	if err := showPlan(a.out, parts, all, now.dirs, moves, within); err != nil {
		return err
	}
	if !yes {
		if len(moves)+len(within) > 0 {
			a.out.Progress("\ndry run; to execute the plan: %s%s --yes\n", command, limit.argument())
		}
		return nil
	}
	report := findEarlierThrottle(ctx, a.out, cl, now.topics)
	defer report()
	if len(now.moving) > 0 {
		a.out.Progress("waiting for reassignments in progress\n")
	}
	if err := executeMoves(ctx, a.out, cl, moves, now.moving, limit); err != nil || len(leaving) > 0 {
		return err
	}
	return balanceLogDirs(ctx, a.out, cl)
}

// layout holds replica sizes and the placement that results from the reassignments in progress.
type layout struct {
	parts   []balance.Partition // each with the size of a new replica
	topics  []string
	brokers []balance.Broker
	dirs    brokerDirs
	moving  kadm.TopicsSet
}

func fetchLayout(ctx context.Context, cl *kgo.Client) (l layout, err error) {
	// Metadata lists both old and new replicas during a reassignment. One may start or finish
	// concurrently, so list reassignments both before and after Metadata.
	targets := map[id.TopicPartition][]int32{}
	if err := addReassignmentTargets(ctx, cl, targets); err != nil {
		return l, err
	}
	m, err := kadm.NewClient(cl).Metadata(ctx)
	if err != nil {
		return l, err
	}
	if err := addReassignmentTargets(ctx, cl, targets); err != nil {
		return l, err
	}
	if l.dirs, err = describeDirs(ctx, cl); err != nil {
		return l, err
	}
	sizes := map[id.TopicPartition]int64{}
	for _, b := range m.Brokers {
		one := balance.Broker{ID: b.NodeID, Rack: deref(b.Rack)}
		for _, dir := range l.dirs[b.NodeID] {
			one.Disk += dir.TotalBytes
			for tp, p := range replicasIn(dir) {
				sizes[tp] = max(sizes[tp], p.Size+growthOf(p))
			}
		}
		l.brokers = append(l.brokers, one)
	}
	if err := checkReplicasVisible(ctx, cl, m.Topics, sizes); err != nil {
		return l, err
	}
	l.topics = m.Topics.Names()
	for _, t := range m.Topics.Sorted() {
		if t.Err != nil {
			return l, fmt.Errorf("topic %s: %w", t.Topic, t.Err)
		}
		for _, p := range t.Partitions.Sorted() {
			tp := id.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if target, moves := targets[tp]; moves {
				p.Replicas = target
				l.moving.Add(t.Topic, p.Partition)
			}
			l.parts = append(l.parts, balance.Partition{Topic: t.Topic, Number: p.Partition, Replicas: p.Replicas, Bytes: sizes[tp]})
		}
	}
	return l, nil
}

// checkReplicasVisible fails if brokers hold replicas of a topic that the user may not describe: the
// plan would leave them in place, even on a broker being removed. Any other unlisted topic was just
// created or deleted.
func checkReplicasVisible(ctx context.Context, cl *kgo.Client, listed kadm.TopicDetails, replicas map[id.TopicPartition]int64) error {
	others := map[string]string{}
	for tp := range replicas {
		if !listed.Has(tp.Topic) {
			others[tp.Topic] = "topic " + tp.Topic + ", which has replicas on the brokers"
		}
	}
	return checkDescribeAllowed(ctx, cl, others)
}

// checkAllTopicsVisible fails if a topic could exist that the user may not describe. A topic is
// subject to the same ACLs as the most specific pattern that matches it, so it suffices to test one
// name per pattern and one name that matches none.
func checkAllTopicsVisible(ctx context.Context, cl *kgo.Client) error {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil
	} else if err != nil {
		return fmt.Errorf("check topic permissions: %w", err)
	}
	const unused = "_.any-other-name"
	names := map[string]string{unused: "every topic"}
	for _, r := range resp.Resources {
		if r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
			names[r.ResourceName+unused] = "topics with the prefix " + r.ResourceName
		} else if r.ResourceName != "*" {
			names[r.ResourceName] = "topic " + r.ResourceName
		}
	}
	return checkDescribeAllowed(ctx, cl, names)
}

// checkDescribeAllowed fails if the user may not describe one of the topics, which need not exist.
// names maps each topic to its description in the error message.
func checkDescribeAllowed(ctx context.Context, cl *kgo.Client, names map[string]string) error {
	if len(names) == 0 {
		return nil
	}
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range slices.Sorted(maps.Keys(names)) {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return fmt.Errorf("not authorized to describe %s: planning requires the Describe permission on all topics",
				names[deref(t.Topic)])
		}
	}
	return nil
}

// addReassignmentTargets records the target replicas of all reassignments in progress.
func addReassignmentTargets(ctx context.Context, cl *kgo.Client, targets map[id.TopicPartition][]int32) error {
	moves, err := movesInProgress(ctx, cl)
	for _, m := range moves {
		targets[id.TopicPartition{Topic: m.Topic, Partition: m.Number}] = m.To
	}
	return err
}

// movesInProgress lists all reassignments, without sizes. kadm can list them only for given partitions.
func movesInProgress(ctx context.Context, cl *kgo.Client) (moves []balance.Move, err error) {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("list reassignments: %w", err)
	}
	without := func(all, some []int32) []int32 {
		return slices.DeleteFunc(slices.Clone(all), func(b int32) bool { return slices.Contains(some, b) })
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			original := balance.Partition{Topic: t.Topic, Number: p.Partition, Replicas: without(p.Replicas, p.AddingReplicas)}
			moves = append(moves, balance.Move{Partition: original, To: without(p.Replicas, p.RemovingReplicas)})
		}
	}
	return moves, nil
}

func showPlan(out *output.Printer, parts []balance.Partition, all []balance.Broker, dirs brokerDirs, moves []balance.Move, within []dirMove) error {
	then := slices.Clone(parts)
	var bytes int64
	copies := 0
	index := map[id.TopicPartition]int{}
	for i, p := range parts {
		index[id.TopicPartition{Topic: p.Topic, Partition: p.Number}] = i
	}
	for _, m := range moves {
		then[index[id.TopicPartition{Topic: m.Topic, Partition: m.Number}]].Replicas = m.To
		copies += len(m.Copied())
		bytes += int64(len(m.Copied())) * m.Bytes
	}
	if out.IsJSON() {
		return out.JSON(struct {
			Moves  []balance.Move `json:"moves"`
			Bytes  int64          `json:"bytes"`
			Within []dirMove      `json:"withinBrokers,omitempty"`
		}{moves, bytes, within})
	}
	if len(within) > 0 {
		return printDirMoves(out, within)
	}
	if len(moves) == 0 {
		_, err := fmt.Fprintln(out.Stdout, "no reassignment is needed")
		return err
	}
	rows := [][]string{{"PARTITION", "REPLICAS", "TARGET", "SIZE"}}
	for _, m := range moves {
		rows = append(rows, []string{fmt.Sprintf("%s-%d", m.Topic, m.Number), fmt.Sprint(m.Replicas), fmt.Sprint(m.To), size(m.Bytes)})
	}
	if err := out.Table(rows); err != nil {
		return err
	}
	rows = [][]string{{"BROKER", "REPLICAS", "SIZE", "PREFERRED LEADER OF"}}
	now, later := balance.Loads(parts, all), balance.Loads(then, all)
	for i := range now {
		now[i].Bytes -= dirs.growthOn(now[i].Broker, parts) // replicas that stay in place are not converted
		later[i].Bytes -= dirs.growthOn(now[i].Broker, then)
		rows = append(rows, []string{strconv.Itoa(int(now[i].Broker)), fmt.Sprintf("%d -> %d", now[i].Replicas, later[i].Replicas),
			fmt.Sprintf("%s -> %s", size(now[i].Bytes), size(later[i].Bytes)), fmt.Sprintf("%d -> %d", now[i].Leaders, later[i].Leaders)})
	}
	fmt.Fprintln(out.Stdout)
	if err := out.Table(rows); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out.Stdout, "\n%s to reassign; %s to copy, %s\n",
		display.Count(len(moves), "partition"), display.Count(copies, "replica"), size(bytes))
	return err
}

// Reassignments run in batches, so that no broker copies everything at once.
const (
	reassignBatchSize    = 50
	reassignPollInterval = 200 * time.Millisecond
	pollsPerDiagnosis    = 10 // polls between calls to blockedReassignment
)

// applyMoves executes the reassignments in batches and elects the preferred leaders after each.
// t is nil without a throttle.
func applyMoves(ctx context.Context, out *output.Printer, adm *kadm.Client, moves []balance.Move, t *throttle.Throttle) error {
	done := 0
	for some := range slices.Chunk(moves, reassignBatchSize) {
		req := kadm.AlterPartitionAssignmentsReq{}
		topics := kadm.TopicsSet{}
		for _, m := range some {
			req.Assign(m.Topic, m.Number, m.To)
			topics.Add(m.Topic, m.Number)
		}
		if err := t.List(ctx, some); err != nil {
			return fmt.Errorf("set the throttle: %w", err)
		}
		res, err := adm.AlterPartitionAssignments(ctx, req)
		if err != nil {
			return fmt.Errorf("reassign %s: %w", display.Count(len(some), "partition"), err)
		}
		for _, r := range res.Sorted() {
			if r.Err != nil && !errors.Is(r.Err, kerr.UnknownTopicOrPartition) { // its topic may have been deleted since
				return fmt.Errorf("reassign %s-%d: %w: %s", r.Topic, r.Partition, r.Err, r.ErrMessage)
			}
		}
		if err := awaitMoves(ctx, out, adm, topics); err != nil {
			return err
		}
		if err := t.Unlist(ctx, some); err != nil {
			return fmt.Errorf("remove the throttle: %w", err)
		}
		done += len(some)
		if _, err := adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, topics); err != nil {
			return fmt.Errorf("elect preferred leaders: %w", err)
		}
		out.Progress("%d of %s reassigned\n", done, display.Count(len(moves), "partition"))
	}
	return nil
}

// awaitMoves waits until the reassignment of each partition has finished.
func awaitMoves(ctx context.Context, out *output.Printer, adm *kadm.Client, moving kadm.TopicsSet) error {
	looks, said := 0, ""
	return pollUntil(ctx, func() bool {
		if looks++; looks%pollsPerDiagnosis == 0 {
			if why := blockedReassignment(ctx, adm, moving); why != said {
				said = why
				out.Progress("%s", why)
			}
		}
		if left, err := adm.ListPartitionReassignments(ctx, moving); err == nil {
			moving = nil
			left.Each(func(r kadm.ListPartitionReassignmentsResponse) { moving.Add(r.Topic, r.Partition) })
		}
		return len(moving) == 0
	})
}

// blockedReassignment describes the first reassignment that is waiting for an offline broker, or
// returns "".
func blockedReassignment(ctx context.Context, adm *kadm.Client, moving kadm.TopicsSet) string {
	m, _ := adm.Metadata(ctx, moving.Topics()...) // best effort: empty after an error
	moves, _ := adm.ListPartitionReassignments(ctx, moving)
	live := m.Brokers.NodeIDs()
	for _, move := range moves.Sorted() {
		p, known := m.Topics[move.Topic].Partitions[move.Partition]
		needed := move.AddingReplicas
		if p.Leader < 0 {
			needed = move.Replicas
		}
		if away := slices.DeleteFunc(needed, func(b int32) bool { return slices.Contains(live, b) }); known && len(away) > 0 {
			return fmt.Sprintf("%s-%d is waiting for offline brokers: %v\n", move.Topic, move.Partition, away)
		}
	}
	return ""
}

func pollUntil(ctx context.Context, rests func() bool) error {
	for !rests() {
		if !clock.Sleep(ctx, reassignPollInterval) {
			return fmt.Errorf("reassignments in progress continue on the brokers: %w", ctx.Err())
		}
	}
	return nil
}

// size formats a byte count with decimal units.
func size(bytes int64) string {
	const unit = 1000
	if bytes < unit {
		return fmt.Sprintf("%d B", bytes)
	}
	n, at := float64(bytes)/unit, 0
	for ; n >= unit; at++ {
		n /= unit
	}
	return fmt.Sprintf("%.1f %cB", n, "kMGTPE"[at])
}
