package connect

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
)

// identifyTimeout bounds a request for a cluster's ID.
const identifyTimeout = 4 * time.Second

// ClusterID returns the ID of the brokers' cluster, or "" if they do not report one in time.
func (b Brokers) ClusterID(ctx context.Context) string {
	adm, err := b.KafkaAdmin(ctx)
	if err != nil {
		return ""
	}
	defer adm.Close()
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	metadata, _ := adm.BrokerMetadata(ctx) // empty after an error
	return metadata.Cluster
}

// expectedCluster is the context key for the ID of the cluster that an admin port must belong to.
type expectedCluster struct{}

// readOnlyCommands are the names of the subcommands that only read.
var readOnlyCommands = []string{"list", "describe", "explain", "get", "ls", "stat", "status", "doctor", "health", "backup", "consume"}

// checkSameCluster fails if a command is addressed to another cluster than its client file names.
// Different addresses may lead to one cluster, so cluster IDs decide. target holds the command's
// brokers, and is empty if only another port is known.
func checkSameCluster(cmd *cobra.Command, file Brokers, target, origin string) error {
	ctx, readOnly := cmd.Context(), slices.Contains(readOnlyCommands, cmd.Name())
	// Without brokers to ask, the node makes the comparison: AdminCaller sends the expected cluster ID with
	// each admin request.
	if target == "" {
		if !readOnly && cmd.Flag("admin") != nil && cmd.Flag("bootstrap-server") != nil {
			cmd.SetContext(context.WithValue(ctx, expectedCluster{}, file.ClusterID(ctx)))
		}
		return nil
	}
	// In Kafka's tools the flag overrides the file. That is refused only for a change to a cluster
	// that is known to be a different one.
	explicit := strings.HasPrefix(origin, "--")
	inFile := func(address string) bool { return slices.Contains(cmdline.SplitList(file.List), address) }
	if explicit && readOnly || slices.ContainsFunc(cmdline.SplitList(target), inFile) {
		return nil
	}
	named, reached := file.ClusterID(ctx), ""
	if named != "" {
		reached = Brokers{target, file.Config}.ClusterID(ctx)
	}
	// reached is empty if either cluster could not be identified. An address from a flag is then trusted, but
	// one from a variable or profile is not.
	if reached == "" && explicit || reached != "" && reached == named {
		return nil
	}
	return cmdline.Usagef("conflicting addresses: %s is %s, but bootstrap.servers in %s is %s: use -b %[4]s, or remove bootstrap.servers from the file",
		origin, target, file.Config, file.List)
}
