package cli

import (
	"slices"

	"github.com/spf13/cobra"
)

// subcommand is a child of the root command.
type subcommand struct {
	name  string
	build func(*app) *cobra.Command
}

var subcommands = []subcommand{
	{"dev", (*app).devCommand},
	{"topic", (*app).topicCommand},
	{"produce", (*app).produceCommand},
	{"consume", (*app).consumeCommand},
	{"group", (*app).groupCommand},
	{"txn", (*app).txnCommand},
	{"user", (*app).userCommand},
	{"acl", (*app).aclCommand},
	{"quota", (*app).quotaCommand},
	{"cluster", (*app).clusterCommand},
	{"backup", (*app).backupCommand},
	{"mirror", (*app).mirrorCommand},
	{"zk", (*app).zkCommand},
	{"log", (*app).logCommand},
	{"data", (*app).dataCommand},
	{"verify", (*app).verifyCommand},
	{"config", (*app).configCommand},
	{"profile", (*app).profileCommand},
	{"manual", (*app).manualCommand},
	{"version", (*app).versionCommand},
}

// RunsAlone reports whether a command line begins with a subcommand of this package that needs no other. Building
// all of them would take a tenth of the CPU time of a short command.
func RunsAlone(args []string) bool {
	if len(args) == 0 || args[0] == "manual" { // the manual describes every command
		return false
	}
	return slices.ContainsFunc(subcommands, func(s subcommand) bool { return s.name == args[0] })
}

// subcommandsFor builds the subcommands that a command line may need.
func (a *app) subcommandsFor(args []string) (built []*cobra.Command) {
	needsAll := !RunsAlone(args)
	for _, s := range subcommands {
		if needsAll || s.name == args[0] {
			built = append(built, s.build(a))
		}
	}
	return built
}
