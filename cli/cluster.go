package cli

import (
	"fmt"
	"net/url"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

func (a *app) clusterCommand() *cobra.Command {
	return group("cluster", "Initialize, inspect and maintain a cluster",
		a.clusterInit(),
		a.clusterToken(),
		a.clusterCertify(),
		a.clusterStatus(),
		a.clusterDoctor(),
		a.clusterClients(),
		a.clusterChanges(),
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

// joinJSON returns the -o json output of `cluster init` and `cluster token`. Unlike the admin API's response,
// it omits empty values.
func joinJSON(i adminapi.Initialized) any {
	return struct {
		ClusterID string `json:"clusterId,omitempty"`
		Unready   string `json:"unready,omitempty"`
		Join      string `json:"join,omitempty"`
		Token     string `json:"token,omitempty"`
		Config    string `json:"config"`
	}{i.ClusterID, i.Unready, i.Join, i.Token, i.Config}
}

// printJoin prints the command that starts a new node with the settings of the responding one.
func printJoin(out *output.Printer, i adminapi.JoinInfo) error {
	settings := "this node's variables and flags"
	command := shell.Barnabas("server")
	deadline := ""
	if i.Config != "" {
		settings = "a copy of this node's configuration"
		command = command.With("--config", i.Config)
	}
	command = command.With("--join", i.Join)
	if i.Token != "" {
		command = command.With("--token", i.Token)
		deadline = " within an hour"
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
			var answer adminapi.JoinInfo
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
				return a.out.JSON(joinJSON(adminapi.Initialized{JoinInfo: answer}))
			}
			if member != "" && answer.Token != "" {
				_, err := fmt.Fprintf(a.out.Stdout, "within an hour, start that node once with its usual command and\n  %s\n",
					shell.Option("--token", answer.Token))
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
			var answer adminapi.Certified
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
