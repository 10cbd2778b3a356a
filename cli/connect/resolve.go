package connect

import (
	"cmp"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
)

// addressFlag is a flag with the environment variable and the profile key that supply its default.
type addressFlag struct{ name, variable, key string }

// addressFlags are in order of preference: a command with an admin port can also discover it through
// a broker.
var addressFlags = []addressFlag{
	{"admin", "BARNABAS_ADMIN", "admin.servers"},
	{"bootstrap-server", "BARNABAS_BOOTSTRAP_SERVER", "bootstrap.servers"},
	{"zookeeper", "BARNABAS_ZOOKEEPER", "zookeeper.connect"},
}

// Resolve fills the address and --command-config flags that were not given, in the order that
// `barnabas profile --help` describes. profile is the value of --profile.
func Resolve(cmd *cobra.Command, profile string, stderr io.Writer) error {
	flags := cmd.Flags()
	// The addresses of `migrate` are those of Kafka and ZooKeeper, so they are always explicit.
	if flags.Lookup("command-config") == nil || strings.HasPrefix(cmd.CommandPath(), "barnabas migrate") {
		if profile != "" && cmd.Name() != cobra.ShellCompRequestCmd {
			return cmdline.Usagef("--profile does not apply to %s", cmd.CommandPath())
		}
		return nil
	}
	// addressed means that a flag or an environment variable chooses the cluster. A profile then supplies no
	// address. An explicit --profile takes precedence over those variables.
	addressed := slices.ContainsFunc(addressFlags, func(f addressFlag) bool { return flags.Changed(f.name) }) && !onlyWorkloadAddress(cmd)
	config := flags.Lookup("command-config")
	name := profile
	if name == "" {
		addressed = addressed || setAddress(cmd, func(f addressFlag) (string, string) { return os.Getenv(f.variable), f.variable })
		if !config.Changed {
			_ = config.Value.Set(os.Getenv("BARNABAS_COMMAND_CONFIG")) // a string flag accepts any value
		}
		name = os.Getenv("BARNABAS_PROFILE")
	}
	if name == "" && !addressed { // the default profile's credentials are not sent to another address
		var err error
		if name, err = DefaultProfile(); err != nil {
			return err
		}
	}
	// source names the origin of the client properties in messages, and used lists those of their keys that
	// need no warning about being ignored.
	source := "--command-config"
	var used []string
	var target, origin string // the brokers of the addressed cluster, and their source
	if cmd.Flag("isolation-level") != nil {
		used = append(used, "isolation.level")
	}
	if name != "" {
		p, err := LoadProfile(name)
		if err != nil {
			return err
		}
		fromProfile := func(f addressFlag) (string, string) { return p.Settings[f.key], f.key + " in profile " + name }
		if !addressed && !setAddress(cmd, fromProfile) {
			wanted := addressesOf(cmd)
			last := wanted[len(wanted)-1]
			return cmdline.Usagef("profile %s has no %s: add it with `barnabas profile set`, or use --%s", name, last.key, last.name)
		}
		if !addressed {
			target, origin = p.Settings["bootstrap.servers"], "bootstrap.servers in profile "+name
		}
		if config.Value.String() == "" {
			_ = config.Value.Set(p.File)
			source, used = "profile "+name, ProfileKeys()
		}
	}
	settings, err := ReadProperties(config.Value.String(), os.Environ())
	if err != nil {
		return cmdline.Usagef("%s: %v", source, err)
	}
	if flags.Changed("bootstrap-server") {
		target, origin = cmdline.FlagValue(cmd, "bootstrap-server"), OriginOf(cmd, "bootstrap-server")
	}
	// The client properties may name brokers too. Those serve as the address if nothing else gave one.
	// Otherwise, properties that the user chose must not be for another cluster than the address.
	switch file := (Brokers{settings["bootstrap.servers"], config.Value.String()}); {
	case file.List == "" || file.Config == "":
	case !addressed && name == "" && cmdline.FlagValue(cmd, "bootstrap-server") == DefaultBroker:
		setAddress(cmd, func(f addressFlag) (string, string) { return settings[f.key], f.key + " in " + file.Config })
	case source == "--command-config" || profile != "" && addressed:
		if err := checkSameCluster(cmd, file, target, origin); err != nil {
			return err
		}
	}
	if f := flags.Lookup("bootstrap-server"); f != nil && f.Value.String() == settings["bootstrap.servers"] {
		used = append(used, "bootstrap.servers")
	}
	if config.Value.String() == "" {
		source = VariablePrefix + "*"
	}
	WarnIgnored(stderr, source, settings, used)
	return nil
}

// onlyWorkloadAddress reports whether the one address given is the --zookeeper of `verify`, which
// needs brokers too.
func onlyWorkloadAddress(cmd *cobra.Command) bool {
	return cmd.CommandPath() == "barnabas verify" && !cmd.Flags().Changed("bootstrap-server")
}

// addressesOf returns the address flags of a command that may get a default. A --zookeeper without
// one selects a mode, as in `consume`.
func addressesOf(cmd *cobra.Command) []addressFlag {
	return slices.DeleteFunc(slices.Clone(addressFlags), func(address addressFlag) bool {
		f := cmd.Flags().Lookup(address.name)
		return f == nil || f.Name == "zookeeper" && f.DefValue == ""
	})
}

// originAnnotation is the flag annotation that records where an address came from.
const originAnnotation = "origin"

// setAddress sets the first address flag for which lookup has a value, and reports whether the
// command has the address it needs.
func setAddress(cmd *cobra.Command, lookup func(addressFlag) (value, origin string)) bool {
	wanted := addressesOf(cmd)
	for _, f := range wanted {
		if value, origin := lookup(f); value != "" {
			_ = cmd.Flags().Set(f.name, value) // the flag exists and is a string
			_ = cmd.Flags().SetAnnotation(f.name, originAnnotation, []string{origin})
			return true
		}
	}
	return len(wanted) == 0
}

// OriginOf names the flag, variable or profile that an address came from, for error messages.
func OriginOf(cmd *cobra.Command, flag string) string {
	return cmp.Or(strings.Join(cmd.Flag(flag).Annotations[originAnnotation], ""), "--"+flag)
}

// ProfileKeys returns what a profile may hold besides SecurityKeys.
func ProfileKeys() []string {
	keys := []string{"isolation.level"}
	for _, f := range addressFlags {
		keys = append(keys, f.key)
	}
	return keys
}
