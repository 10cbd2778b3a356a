package cli

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/redact"
)

const profileHelp = `Create or change a profile: the addresses and credentials of a cluster.

The keys are bootstrap.servers, zookeeper.connect, admin.servers, isolation.level, and the security.protocol, ssl.* and sasl.*
keys of Kafka's Java client or librdkafka. Profiles are stored unencrypted in ~/.config/barnabas/profiles (or the system's
equivalent), readable only by you.

Commands take their address and their client properties from the first of:
  1. -b, --admin, --zookeeper and --command-config
  2. the profile named by --profile
  3. BARNABAS_BOOTSTRAP_SERVER, BARNABAS_ADMIN, BARNABAS_ZOOKEEPER and BARNABAS_COMMAND_CONFIG
  4. the profile named by BARNABAS_PROFILE
  5. the default profile ("barnabas profile use"), unless a flag or variable gave the address

Without any of these, bootstrap.servers in --command-config is the address. A file that names another cluster is a conflict.

BARNABAS_CLIENT_* variables override single properties: BARNABAS_CLIENT_SASL_PASSWORD is sasl.password.`

// hiddenValue replaces secrets in the output of `profile show`.
const hiddenValue = "[hidden]"

func (a *app) profileCommand() *cobra.Command {
	return group("profile", "Manage saved addresses and credentials",
		a.profileSet(),
		a.profileUse(),
		a.profileList(),
		a.profileShow(),
		a.profileDelete(),
	)
}

func completeProfile(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	names, _ := connect.ProfileNames() // completion cannot report errors
	return names, cobra.ShellCompDirectiveNoFileComp
}

func isProfileKey(key string) bool {
	return slices.Contains(connect.SecurityKeys, key) || slices.Contains(connect.ProfileKeys(), key)
}

func (a *app) profileSet() *cobra.Command {
	var from string
	var unset []string
	cmd := &cobra.Command{
		Use:   "set NAME [KEY=VALUE...]",
		Short: "Create or change a profile",
		Long:  profileHelp,
		Args:  cobra.MinimumNArgs(1),
		Example: "  barnabas profile set prod bootstrap.servers=kafka1:9092,kafka2:9092\n" +
			"  barnabas profile set prod --from-file client.properties",
		RunE: func(_ *cobra.Command, args []string) error {
			p, err := connect.LoadProfile(args[0])
			if err != nil && !errors.Is(err, connect.ErrNoProfile) {
				return err
			}
			changes, err := profileChanges(a.out, from, args[1:])
			if err != nil {
				return err
			}
			if len(changes)+len(unset) == 0 {
				return usagef("nothing to change: specify KEY=VALUE, --from-file or --unset")
			}
			maps.Copy(p.Settings, changes)
			for _, key := range unset {
				if _, ok := p.Settings[key]; !ok {
					return usagef("--unset: profile %s has no %s", args[0], key)
				}
				delete(p.Settings, key)
			}
			if err := connect.WritePrivateFile(p.File, connect.FormatProperties(p.Settings)); err != nil {
				return err
			}
			return a.out.Result(map[string]string{"profile": args[0], "file": p.File}, "saved profile %s in %s\n", args[0], p.File)
		},
	}
	cmd.Flags().StringVar(&from, "from-file", "", "copy the settings of this client properties file, or saved output of profile show")
	cmd.Flags().StringArrayVar(&unset, "unset", nil, "remove this key; may be repeated")
	return cmd
}

// profileChanges merges a file with KEY=VALUE arguments. Paths become absolute, because a profile is
// used from any directory.
func profileChanges(out *output.Printer, file string, pairs []string) (map[string]string, error) {
	changes, err := connect.ReadProperties(file, nil)
	if err != nil {
		return nil, usagef("--from-file: %w", err)
	}
	if skipped := slices.DeleteFunc(slices.Sorted(maps.Keys(changes)), isProfileKey); len(skipped) > 0 {
		fmt.Fprintf(out.Stderr, "warning: --from-file: ignoring %s\n", strings.Join(skipped, ", "))
		maps.DeleteFunc(changes, func(key, _ string) bool { return !isProfileKey(key) })
	}
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		if changes[key] == hiddenValue {
			fmt.Fprintf(out.Stderr, "warning: --from-file: ignoring %s, which `profile show` hid; set it separately\n", key)
			delete(changes, key)
		}
	}
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if !ok || !isProfileKey(key) {
			return nil, usagef("%q: use KEY=VALUE with one of %s",
				key, strings.Join(slices.Concat(connect.ProfileKeys(), connect.SecurityKeys), ", "))
		}
		changes[key] = value
	}
	for key, value := range changes {
		if (strings.HasSuffix(key, ".location") || strings.HasSuffix(key, ".keytab")) && value != "" && value != "probe" {
			if changes[key], err = filepath.Abs(value); err != nil {
				return nil, err
			}
		}
	}
	return changes, nil
}

func (a *app) profileUse() *cobra.Command {
	var none bool
	cmd := &cobra.Command{
		Use:               "use NAME",
		Short:             "Select the default profile",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completeProfile,
		Example:           "  barnabas profile use prod\n  barnabas profile use --none",
		RunE: func(_ *cobra.Command, args []string) error {
			if none == (len(args) == 1) {
				return usagef("specify either a profile or --none")
			}
			name, message := "", "there is no default profile"
			if !none {
				name, message = args[0], "the default profile is "+args[0]
				if _, err := connect.LoadProfile(name); err != nil {
					return err
				}
			}
			if err := connect.SetDefaultProfile(name); err != nil {
				return err
			}
			return a.out.Result(map[string]string{"default": name}, "%s\n", message)
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "use no profile by default")
	return cmd
}

func (a *app) profileList() *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List profiles",
		Args:    cobra.NoArgs,
		Example: "  barnabas profile list",
		RunE: func(*cobra.Command, []string) error {
			names, err := connect.ProfileNames()
			if err != nil {
				return err
			}
			current, err := connect.DefaultProfile()
			if err != nil {
				return err
			}
			rows, all := [][]string{{"PROFILE", "DEFAULT", "BROKERS"}}, []map[string]any{}
			for _, name := range names {
				p, err := connect.LoadProfile(name)
				if err != nil {
					return err
				}
				mark := "no"
				if name == current {
					mark = "yes"
				}
				rows = append(rows, []string{name, mark, p.Settings["bootstrap.servers"]})
				all = append(all, map[string]any{"name": name, "default": name == current, "brokers": p.Settings["bootstrap.servers"]})
			}
			if a.out.IsJSON() {
				return a.out.JSON(all)
			}
			return a.out.Table(rows)
		},
	}
}

func (a *app) profileShow() *cobra.Command {
	return &cobra.Command{
		Use:               "show NAME",
		Short:             "Print a profile without its secrets",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeProfile,
		Example:           "  barnabas profile show prod",
		RunE: func(_ *cobra.Command, args []string) error {
			p, err := connect.LoadProfile(args[0])
			if err != nil {
				return err
			}
			for key, value := range p.Settings {
				secretInURL := strings.HasSuffix(key, ".url") && strings.HasPrefix(value, "http") && redact.URL(value) != value
				hasSecretSuffix := strings.HasSuffix(key, ".password") || strings.HasSuffix(key, ".secret")
				embedsSecret := key == "sasl.jaas.config" || key == "ssl.keystore.key"
				if secretInURL || hasSecretSuffix || embedsSecret || !isProfileKey(key) {
					p.Settings[key] = hiddenValue
				}
			}
			return a.out.Result(p.Settings, "%s", connect.FormatProperties(p.Settings))
		},
	}
}

func (a *app) profileDelete() *cobra.Command {
	return &cobra.Command{
		Use:               "delete NAME",
		Short:             "Delete a profile",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeProfile,
		Example:           "  barnabas profile delete prod",
		RunE: func(_ *cobra.Command, args []string) error {
			p, err := connect.LoadProfile(args[0])
			if errors.Is(err, ErrUsage) { // a malformed file can still be deleted
				return err
			}
			current, err := connect.DefaultProfile()
			if err == nil && current == args[0] {
				err = connect.SetDefaultProfile("")
			}
			if err == nil {
				err = os.Remove(p.File)
			}
			if err != nil {
				return err
			}
			return a.out.Result(map[string]string{"deleted": args[0]}, "deleted profile %s\n", args[0])
		},
	}
}
