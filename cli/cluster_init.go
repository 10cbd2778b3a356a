package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/internal/clock"
)

const initHelp = `Initialize a new cluster on its first node.

The node must be running or starting ("barnabas server") with an empty data directory and without --join. This command generates
the node, cluster and directory IDs, and the certificate authority (CA) for authentication between nodes. Once the node is ready,
it prints the command that adds other nodes, with a join token that is valid for one hour. Run it on the node's host.

If all listeners require authentication, create the first user with --user. With an authorizer, list that user in super.users.
--user also works on a cluster that formed by itself, if all listeners accept only SCRAM and it has no user.`

// alreadyInitialized is the suffix of the error from a node that already belongs to a cluster.
const alreadyInitialized = "this data directory belongs to a cluster already"

func (a *app) clusterInit() *cobra.Command {
	var admin adminPort
	var wait time.Duration
	var ifNotExists bool
	var first struct {
		User     string `json:"user,omitempty"`
		Password string `json:"password,omitempty"`
	}
	cmd := &cobra.Command{Use: "init", Short: "Initialize a new cluster on a running, empty node", Long: initHelp, Args: cobra.NoArgs,
		Example: "  barnabas cluster init\n  barnabas cluster init --if-not-exists --wait 2m\n  barnabas cluster init --user admin < password.txt",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if len(splitList(admin.list)) > 1 { // falling back to another node could create a second cluster
				return usagef("%s lists several nodes: name the one to initialize with --admin host:port", originOf(cmd, "admin"))
			}
			if first.User != "" {
				if first.Password, err = a.readPassword(cmd.Context()); err != nil {
					return err
				}
			}
			var answer initResponse
			err = a.retryDial(cmd.Context(), wait, admin.list, func() error {
				return admin.post(cmd.Context(), "cluster init", "/v1/cluster/init", first, &answer)
			})
			exists := err != nil && strings.HasSuffix(err.Error(), alreadyInitialized)
			switch {
			case exists && ifNotExists:
				return a.printResult(map[string]bool{"alreadyInitialized": true}, "the cluster is already initialized; nothing was changed\n")
			case exists:
				return fmt.Errorf("%w (--if-not-exists accepts that)", err)
			case err != nil:
				return err
			case answer.ClusterID == "":
				return notAdmin("cluster init", admin.list)
			}
			return a.printInitialized(answer)
		}}
	admin.flagWithoutBrokers(cmd, "admin address of the node")
	f := cmd.Flags()
	f.StringVar(&first.User, "user", "", "also create the first SCRAM user; the password is read from standard input")
	f.DurationVar(&wait, "wait", 30*time.Second, "maximum time to wait for the node to start")
	f.BoolVar(&ifNotExists, "if-not-exists", false, "succeed if the node already belongs to a cluster")
	return cmd
}

// retryDial repeats a request while it fails to connect, and so cannot have had an effect.
func (a *app) retryDial(ctx context.Context, wait time.Duration, addr string, send func() error) error {
	deadline := time.Now().Add(wait)
	for first := true; ; first = false {
		err := send()
		if !isDialError(err) || !time.Now().Before(deadline) {
			return err
		}
		if first {
			fmt.Fprintf(a.Err, "waiting up to %s for the node at %s\n", wait, addr)
		}
		if !clock.Sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (a *app) printInitialized(answer initResponse) error {
	if a.output == "json" {
		return a.json(answer)
	}
	fmt.Fprintf(a.Out, "cluster %s initialized\n", answer.ClusterID)
	if answer.Unready != "" {
		fmt.Fprintln(a.Out, "the node is not ready yet:", answer.Unready)
	}
	if answer.Join == "" {
		_, err := fmt.Fprintln(a.Out, "could not create a join token (see the node's log); create one with `barnabas cluster token`")
		return err
	}
	return a.printJoin(answer.joinInfo)
}
