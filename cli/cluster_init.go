package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
)

const initHelp = `Initialize a new cluster on its first node.

The node must be running or starting ("barnabas server") with an empty data directory and without --join. This command generates
the node, cluster and directory IDs, and the certificate authority (CA) for authentication between nodes. Once the node is ready,
it prints the command that adds other nodes, with a join token that is valid for one hour. Run it on the node's host.

If all listeners require authentication, create the first user with --user. With an authorizer, list that user in super.users.
--user also works on a cluster that formed by itself, if all listeners accept only SCRAM and it has no user.`

func (a *app) clusterInit() *cobra.Command {
	var admin connect.AdminPort
	var wait time.Duration
	var ifNotExists bool
	var first adminapi.InitRequest
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Initialize a new cluster on a running, empty node",
		Long:  initHelp,
		Args:  cobra.NoArgs,
		Example: "  barnabas cluster init\n" +
			"  barnabas cluster init --if-not-exists --wait 2m\n" +
			"  barnabas cluster init --user admin < password.txt",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if len(cmdline.SplitList(admin.List)) > 1 { // falling back to another node could create a second cluster
				return usagef("%s lists several nodes: name the one to initialize with --admin host:port", connect.OriginOf(cmd, "admin"))
			}
			if first.User != "" {
				if first.Password, err = prompt.ReadPassword(cmd.Context(), a.in, a.out.Stderr); err != nil {
					return err
				}
			}
			var answer adminapi.Initialized
			err = retryDial(cmd.Context(), a.out, wait, admin.List, func() error {
				return admin.Post(cmd.Context(), "cluster init", "/v1/cluster/init", first, &answer)
			})
			rejected, isRejected := errors.AsType[*connect.RejectedError](err)
			exists := isRejected && rejected.Failure.Is(adminapi.AlreadyInitialized)
			switch {
			case exists && ifNotExists:
				return a.out.Result(
					map[string]bool{"alreadyInitialized": true},
					"the cluster is already initialized; nothing was changed\n",
				)
			case exists:
				return fmt.Errorf("%w (--if-not-exists accepts that)", err)
			case err != nil:
				return err
			case answer.ClusterID == "":
				return connect.NotAdmin("cluster init", admin.List)
			}
			return printInitialized(a.out, answer)
		},
	}
	admin.AddFlagsWithoutBrokers(cmd, "admin address of the node")
	f := cmd.Flags()
	f.StringVar(&first.User, "user", "", "also create the first SCRAM user; the password is read from standard input")
	f.DurationVar(&wait, "wait", 30*time.Second, "maximum time to wait for the node to start")
	f.BoolVar(&ifNotExists, "if-not-exists", false, "succeed if the node already belongs to a cluster")
	return cmd
}

// retryDial repeats a request while it fails to connect, and so cannot have had an effect.
func retryDial(ctx context.Context, out *output.Printer, wait time.Duration, addr string, send func() error) error {
	deadline := time.Now().Add(wait)
	for first := true; ; first = false {
		err := send()
		if !connect.IsDialError(err) || !time.Now().Before(deadline) {
			return err
		}
		if first {
			fmt.Fprintf(out.Stderr, "waiting up to %s for the node at %s\n", wait, addr)
		}
		if !clock.Sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func printInitialized(out *output.Printer, answer adminapi.Initialized) error {
	if out.IsJSON() {
		return out.JSON(joinJSON(answer))
	}
	fmt.Fprintf(out.Stdout, "cluster %s initialized\n", answer.ClusterID)
	if answer.Unready != "" {
		fmt.Fprintln(out.Stdout, "the node is not ready yet:", answer.Unready)
	}
	if answer.Join == "" {
		_, err := fmt.Fprintln(out.Stdout, "could not create a join token (see the node's log); create one with `barnabas cluster token`")
		return err
	}
	return printJoin(out, answer.JoinInfo)
}
