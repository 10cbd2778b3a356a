package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/barnabas-mq/barnabas/cli"
	"github.com/barnabas-mq/barnabas/cli/devcluster"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/server/configload"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
)

// This file holds what the subcommands of migrate share. Each builds a migrateStep, adds the groups of flags
// that it needs, and passes its body to runs. The work is done by a migrate.Host, which stands for this
// machine's broker or ZooKeeper server.

const (
	migrateMemoryLimit = 200 << 20 // a soft limit: Kafka is using the machine
	minSecretLength    = 22
)

// migrateStep is a subcommand of migrate with its flags.
type migrateStep struct {
	*cobra.Command
	asNode bool // read the configuration as the migrated node does

	file, secretFile, release      string
	zooKeeperConfig, zooKeeperAuth string
	overrides, nodes, leftZnodes   []string
	without                        []int32
	yes                            bool
	options                        migrate.Options

	progress migrateProgress
}

func newMigrateStep(name, short string, exampleFlags ...string) *migrateStep {
	var examples []string
	for _, flags := range exampleFlags {
		command := shell.Barnabas("migrate", name).With("--config", "/etc/kafka/server.properties")
		examples = append(examples, "  "+command.String()+flags)
	}
	s := &migrateStep{Command: &cobra.Command{
		Use:     name,
		Short:   short,
		Args:    cobra.NoArgs,
		Example: strings.Join(examples, "\n"),
	}}
	s.Flags().StringVarP(&s.file, "config", "c", os.Getenv("BARNABAS_CONFIG"),
		"the broker's server.properties, or the zoo.cfg of a host without a broker")
	s.Flags().StringArrayVar(&s.overrides, "override", nil, "set key=value, as with kafka-server-start; may be repeated")
	return s
}

// sourceFlags adds the flags that describe the Kafka cluster.
func (s *migrateStep) sourceFlags() {
	f := s.Flags()
	f.StringVar(&s.release, "source-version", "", "Kafka's release, such as 1.1.1 (default: detected)")
	s.zooKeeperFlags()
	f.Int32SliceVar(&s.without, "without", nil, "IDs of permanently lost brokers; the same on all hosts")
	f.Lookup("without").DefValue = ""
}

func (s *migrateStep) zooKeeperFlags() {
	f := s.Flags()
	f.StringVar(&s.zooKeeperConfig, "zookeeper-config", "",
		"client properties for ZooKeeper (default: the broker's zookeeper.ssl.* and JAAS Client section)")
	f.StringVar(&s.zooKeeperAuth, "zookeeper-auth", "", "file of addauth credentials, one per line, such as digest user:password")
}

// importFlags adds sourceFlags and the flags that say what to import and how.
func (s *migrateStep) importFlags() {
	s.sourceFlags()
	f := s.Flags()
	f.StringVar(&s.secretFile, "secret-file", "", "file with a secret that all hosts share, such as the output of \"openssl rand -hex 16\"")
	f.StringSliceVarP(&s.nodes, "nodes", "n", nil,
		"cluster ports of the brokers, ID@host:port,... (default: from ZooKeeper, while they run)")
	s.zooKeeperFilesFlag()
	f.StringSliceVar(&s.options.ExcludedTopics, "exclude-topic", nil,
		"topics to leave out, the same on all hosts; an empty value clears the list")
	f.StringSliceVar(&s.options.CorruptSegments, "exclude-corrupt", nil,
		"segments whose invalid batches are left out because no replica has them intact, as TOPIC-PARTITION/FILE.log")
	f.StringSliceVar(&s.leftZnodes, "leave-znodes", nil,
		"top-level znodes of other applications, for which ZooKeeper keeps running; the same on all hosts; an empty value clears the list")
	f.BoolVar(&s.options.LinkOldSegments, "link-old-segments", false,
		"link sealed segments in message formats 0 and 1 and convert them on every read (default: only if copies do not fit)")
	f.BoolVar(&s.options.AcceptTLSLockout, "accept-tls-lockout", false,
		"continue although a TLS listener may refuse client certificates that Kafka accepts")
	f.StringVar(&s.options.ZooConfig, "zoo-cfg", "",
		"zoo.cfg of the ZooKeeper server on this broker's host (default: that of the running server)")
	f.StringVar(&s.options.Chroot, "chroot", "", "with a zoo.cfg, the chroot of the Kafka cluster if there are several")
	f.BoolVar(&s.options.AcceptDataLoss, "accept-data-loss", false, "with --without, let an out-of-sync replica lead if no other is left")
}

func (s *migrateStep) zooKeeperFilesFlag() {
	s.Flags().StringSliceVar(&s.options.ZooKeeperFiles, "zookeeper-files", nil, "read a stopped ZooKeeper server's dataDir[,dataLogDir]")
}

func (s *migrateStep) unitFlag() {
	s.Flags().StringVar(&s.options.Unit, "unit", migrate.DefaultUnit, "systemd unit that will run the node; empty if there is none")
}

// runs sets the command's body, and returns the command. When it is executed, it validates the flags, loads
// the host's configuration and calls run.
func (s *migrateStep) runs(run func(*migrate.Host) error) *cobra.Command {
	s.RunE = func(*cobra.Command, []string) error {
		if !platform.Brokers {
			return devcluster.ErrNoBrokers
		}
		if err := s.parseOptions(); err != nil {
			return cli.Usage(err)
		}
		h, err := s.host()
		if err != nil {
			return cli.Usage(err)
		}
		if os.Getenv("GOMEMLIMIT") == "" {
			defer debug.SetMemoryLimit(debug.SetMemoryLimit(migrateMemoryLimit))
		}
		s.progress.attach(h, s.ErrOrStderr())
		if err := run(h); errors.Is(err, syscall.ENOSPC) {
			return fmt.Errorf("migrate %s: %w (free disk space and repeat the command)", s.Name(), err)
		} else if err != nil {
			return fmt.Errorf("migrate %s: %w", s.Name(), err)
		}
		return nil
	}
	return s.Command
}

func (s *migrateStep) parseOptions() (err error) {
	o := &s.options
	if s.file == "" {
		return errors.New("--config is required: pass the broker's server.properties")
	}
	if s.release != "" {
		if o.Release, err = kafkameta.ParseRelease(s.release); err != nil {
			return fmt.Errorf("--source-version: %w", err)
		}
	}
	if s.secretFile != "" {
		text, err := textfile.ReadSecret(s.secretFile)
		if err != nil {
			return fmt.Errorf("--secret-file: %w", err)
		}
		// In a configuration, "${" would begin a reference to a config provider.
		if o.Secret = strings.TrimSpace(text); len(o.Secret) < minSecretLength || !utf8.ValidString(text) || strings.Contains(o.Secret, "${") {
			return fmt.Errorf("--secret-file needs at least %d random letters or digits: create it with `openssl rand -hex 16`",
				minSecretLength)
		}
	}
	for _, b := range slices.Compact(slices.Sorted(slices.Values(s.without))) {
		o.Without = append(o.Without, id.BrokerID(b))
	}
	if o.AcceptDataLoss && o.Without == nil {
		return errors.New("--accept-data-loss applies only with --without")
	}
	o.Overrides = map[string]string{}
	for _, pair := range s.overrides {
		key, value, _ := strings.Cut(pair, "=") // validated with the configuration
		o.Overrides[strings.ToLower(strings.TrimSpace(key))] = value
	}
	o.Nodes, err = parseNodes(s.nodes)
	return err
}

func parseNodes(items []string) (map[id.BrokerID]string, error) {
	if len(items) == 0 {
		return nil, nil
	}
	nodes := map[id.BrokerID]string{}
	for _, item := range items {
		text, addr, _ := strings.Cut(strings.TrimSpace(item), "@")
		broker, err := strconv.ParseUint(text, 10, 31)
		host, text, _ := net.SplitHostPort(addr)
		if port, portErr := strconv.ParseUint(text, 10, 16); err != nil || portErr != nil || port == 0 || host == "" {
			return nil, fmt.Errorf("--nodes: %q is not ID@host:port", item)
		}
		if nodes[id.BrokerID(broker)] != "" {
			return nil, fmt.Errorf("--nodes lists broker %d twice", broker)
		}
		nodes[id.BrokerID(broker)] = addr
	}
	return nodes, nil
}

func parseByteRate(text string) (int64, error) {
	rate, err := request.ParseByteRate(text)
	if err != nil {
		return 0, fmt.Errorf("--rate %w", err)
	}
	return rate, nil
}

// sources returns the same configuration sources that the server reads.
func (s *migrateStep) sources() configload.Sources {
	keys := pflag.NewFlagSet("", pflag.ContinueOnError)
	configload.AddFlags(keys)
	return configload.Sources{File: s.file, Environ: os.Environ(), Flags: keys, Overrides: s.overrides}
}

// host loads the configuration and returns the Host, with its ZooKeeper client settings.
func (s *migrateStep) host() (*migrate.Host, error) {
	h, settings, err := s.sources().MigrationHost(s.options, s.asNode, s.ErrOrStderr())
	if err != nil {
		return nil, err
	}
	h.Version = cli.BuildVersion(version)
	if s.zooKeeperConfig != "" {
		// The file replaces the ZooKeeper client settings that the broker has.
		settings = nil
	}
	servers, err := cli.ZooKeeperServers(h.Properties["zookeeper.connect"], s.zooKeeperConfig, s.zooKeeperAuth, settings)
	h.UseZooKeeper(zkclient.Servers(servers), s.leftZnodes)
	h.ZooKeeperWithoutSASL = s.zooKeeperConfig == "" && settings["sasl.mechanism"] == ""
	return h, err
}
