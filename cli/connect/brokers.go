// Package connect turns a command's connection flags, environment and profile into connections.
//
// Resolve fills in the flags before a command runs. Brokers, ZooKeeper and AdminPort hold the flags
// for one port each, and connect with the credentials of an Account. The package also explains failures:
// AddAdvice those to connect, and DiagnoseWait a producer or consumer without progress.
package connect

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// DefaultBroker is the default of --bootstrap-server.
const DefaultBroker = "localhost:9092"

// Brokers holds the flags --bootstrap-server, whose addresses are the seeds, and --command-config, which names the
// client file with the properties of a Kafka client.
type Brokers struct{ List, Config string }

// AddFlags adds the two flags to cmd.
func (b *Brokers) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&b.List, "bootstrap-server", "b", DefaultBroker, "bootstrap brokers, host:port,...")
	cmd.Flags().StringVar(&b.Config, "command-config", "", "Kafka client properties file: security.protocol, ssl.* and sasl.*")
}

// ResponseTimeout is how long to wait for a node, beyond the request's own timeout, before trying
// another. It must exceed the 3 s for which a broker without a Raft leader delays Metadata.
const ResponseTimeout = 5 * time.Second

// Client probes the seed brokers and returns a Kafka client, which connects on first use.
func (b *Brokers) Client(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	seeds := cmdline.SplitList(b.List)
	if len(seeds) == 0 {
		return nil, cmdline.Usagef("--bootstrap-server is empty")
	}
	secure, err := SecurityOptions(ctx, b.Config)
	if err != nil {
		return nil, err
	}
	opts = append(opts, secure...)
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(ResponsiveSeeds(NetworkOf(ctx), seeds, ResponseTimeout)...),
		kgo.ClientID(kafkaext.CLIID),
		kgo.MetadataMinAge(250 * time.Millisecond),
		// A frozen broker accepts connections but never responds, so fail over early.
		kgo.RequestTimeoutOverhead(ResponseTimeout),
		kgo.RetryTimeout(20 * time.Second),
	}, opts...)...)
	if err != nil {
		return nil, cmdline.Usage(err)
	}
	return cl, nil
}

// KafkaAdmin is Client for Kafka's admin requests.
func (b *Brokers) KafkaAdmin(ctx context.Context) (*kadm.Client, error) {
	cl, err := b.Client(ctx)
	if err != nil {
		return nil, err
	}
	return kadm.NewClient(cl), nil
}

// WithClient returns a RunE function that calls run with a new client and closes it afterwards.
func (b *Brokers) WithClient(run func(*cobra.Command, []string, *kgo.Client) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cl, err := b.Client(cmd.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		return run(cmd, args, cl)
	}
}

// WithAdmin is WithClient for commands that use Kafka's admin requests.
func (b *Brokers) WithAdmin(run func(*cobra.Command, []string, *kadm.Client) error) func(*cobra.Command, []string) error {
	return b.WithClient(func(cmd *cobra.Command, args []string, cl *kgo.Client) error {
		return run(cmd, args, kadm.NewClient(cl))
	})
}

// BrokersOf returns the connection flags of a command.
func BrokersOf(cmd *cobra.Command) Brokers {
	return Brokers{cmdline.FlagValue(cmd, "bootstrap-server"), cmdline.FlagValue(cmd, "command-config")}
}
