package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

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

// remove drains a broker, and unregisters it if it is offline. A running broker only gets advice, so its
// removal takes two runs of the command.
func (a *app) remove(ctx context.Context, cl *kgo.Client, id int32, yes bool, limit throttleFlag) error {
	command := shell.Barnabas("cluster remove", id)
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
