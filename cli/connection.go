package cli

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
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

// resolveConnection fills the address and --command-config flags that were not given, as profileHelp
// describes.
func (a *app) resolveConnection(cmd *cobra.Command) error {
	flags := cmd.Flags()
	// The addresses of `migrate` are those of Kafka and ZooKeeper, so they are always explicit.
	if flags.Lookup("command-config") == nil || strings.HasPrefix(cmd.CommandPath(), "barnabas migrate") {
		if a.profile != "" && cmd.Name() != cobra.ShellCompRequestCmd {
			return usagef("--profile does not apply to %s", cmd.CommandPath())
		}
		return nil
	}
	addressed := slices.ContainsFunc(addressFlags, func(f addressFlag) bool { return flags.Changed(f.name) }) && !onlyWorkloadAddress(cmd)
	config := flags.Lookup("command-config")
	name := a.profile
	if name == "" {
		addressed = addressed || setAddress(cmd, func(f addressFlag) (string, string) { return os.Getenv(f.variable), f.variable })
		if !config.Changed {
			_ = config.Value.Set(os.Getenv("BARNABAS_COMMAND_CONFIG")) // a string flag accepts any value
		}
		name = os.Getenv("BARNABAS_PROFILE")
	}
	if name == "" && !addressed { // the default profile's credentials are not sent to another address
		var err error
		if name, err = defaultProfile(); err != nil {
			return err
		}
	}
	source := "--command-config"
	var used []string
	var target, origin string // the brokers of the addressed cluster, and their source
	if cmd.Flag("isolation-level") != nil {
		used = append(used, "isolation.level")
	}
	if name != "" {
		p, err := loadProfile(name)
		if err != nil {
			return err
		}
		if !addressed && !setAddress(cmd, func(f addressFlag) (string, string) { return p.settings[f.key], f.key + " in profile " + name }) {
			wanted := addressesOf(cmd)
			last := wanted[len(wanted)-1]
			return usagef("profile %s has no %s: add it with `barnabas profile set`, or use --%s", name, last.key, last.name)
		}
		if !addressed {
			target, origin = p.settings["bootstrap.servers"], "bootstrap.servers in profile "+name
		}
		if config.Value.String() == "" {
			_ = config.Value.Set(p.file)
			source, used = "profile "+name, profileKeys()
		}
	}
	settings, err := clientProperties(config.Value.String(), os.Environ())
	if err != nil {
		return usagef("%s: %v", source, err)
	}
	if flags.Changed("bootstrap-server") {
		target, origin = flagValue(cmd, "bootstrap-server"), originOf(cmd, "bootstrap-server")
	}
	switch file := (brokers{settings["bootstrap.servers"], config.Value.String()}); {
	case file.list == "" || file.config == "":
	case !addressed && name == "" && flagValue(cmd, "bootstrap-server") == defaultBroker:
		setAddress(cmd, func(f addressFlag) (string, string) { return settings[f.key], f.key + " in " + file.config })
	case source == "--command-config" || a.profile != "" && addressed:
		if err := checkSameCluster(cmd, file, target, origin); err != nil {
			return err
		}
	}
	if f := flags.Lookup("bootstrap-server"); f != nil && f.Value.String() == settings["bootstrap.servers"] {
		used = append(used, "bootstrap.servers")
	}
	if config.Value.String() == "" {
		source = clientVariablePrefix + "*"
	}
	a.warnIgnoredSettings(source, settings, used)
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

// originOf names what to correct if an address is wrong.
func originOf(cmd *cobra.Command, flag string) string {
	return cmp.Or(strings.Join(cmd.Flag(flag).Annotations[originAnnotation], ""), "--"+flag)
}
