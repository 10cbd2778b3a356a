package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
)

// A managed rollback stops and starts the servers itself, through the same agent as a switch
// (migrate_switch.go). Single steps run this command again, with the hidden flag --step and the arguments
// that apply collects in SwitchOptions.Flags. In a manual rollback, the operator stops and starts the
// servers.

const rollbackHelp = `Return to Kafka with the records, topics, offsets, znodes and ZooKeeper sessions that barnabas has. Run it as root on every host,
with the same release of barnabas.

It exports the logs while barnabas serves. When all hosts have caught up, each stops its node and completes the export. If all succeed
within --max-pause, the broker with the lowest ID stores the decision, and each host starts ZooKeeper and Kafka. Any earlier failure or
Ctrl-C starts barnabas again. Clients see one restart of the whole cluster. The nodes may also be stopped already.

The servers are controlled as in the switch. After a manual switch, or with another supervisor than then, pass their shell commands.
A supervised process does the work: run the command again to follow or resume it. --resolve is as in "migrate switch".

The manual way is the only one if ZooKeeper has kept running for others. Stop barnabas on all hosts and start ZooKeeper. Run this
with --manual on all hosts at the same time, and then start Kafka. All ZooKeeper clients need a restart.

Message formats before Kafka 0.11 have no record headers. Either way lists the topics that would lose some, and then asks for
confirmation, which --yes gives. Headers that arrive later do not stop the rollback, and its report counts them.

No remedy needs a running node. A reassignment in progress is completed if all its records are copied, and otherwise cancelled. The
report lists the replicas of each such partition. The throttles of moves do not reach Kafka.

Kafka gets only the dynamic settings and quotas that its release accepts and honours. A value with which it would fail is a blocker.
--set-config and --omit-config change what Kafka gets, also while the nodes are down. TYPE is topics, brokers, clients, users,
user-clients or ips. NAME is as in the dry run, or * for each one whose value is a blocker.

On a host where barnabas has never started, it only deletes the import. It refuses if Kafka has run since the switch.

--dry-run lists the blockers, the keys of server.properties that have changed since the switch, what the old release cannot hold, the
sessions that will expire and the clients that need a restart. It estimates the pause and the disk space. Run it on every host.`

// managedFlags would have no effect in a manual rollback.
var managedFlags = []string{"unit", "no-supervisor", "kafka-start", "zookeeper-start", "node-start", "max-pause", "wait", "port", "zoo-cfg"}

// rollbackStep is the rollback subcommand with its own flags.
type rollbackStep struct {
	*migrateStep
	switching       migrate.SwitchOptions
	dryRun, discard bool
	manual          bool
	rate, step      string
	clientFile      string
	inside, outside []string
	set, omit       []string
}

func migrateRollback() *cobra.Command {
	s := &rollbackStep{migrateStep: newMigrateStep("rollback", "Return to Kafka with everything written since the switch", " --dry-run", "",
		" --kafka-stop 'service kafka stop' --kafka-start 'service kafka start'")}
	s.Long, s.asNode = rollbackHelp, true
	s.sourceFlags()
	s.serverFlags()
	f := s.Flags()
	f.Lookup("without").Usage = "IDs of stopped brokers that take no part, because they are lost, replaced or new; the same on all hosts"
	f.BoolVar(&s.dryRun, "dry-run", false, "report what would happen, and change nothing")
	f.StringVar(&s.clientFile, "command-config", "", "Kafka client properties file with which a dry run lists the clients of a secured cluster")
	f.BoolVar(&s.manual, "manual", false, "take or preview the manual way (default: if the node is stopped and ZooKeeper runs)")
	f.BoolVar(&s.discard, "discard", false, "keep Kafka's own files, without what was written to barnabas")
	f.BoolVar(&s.yes, "yes", false, "do not ask for confirmation")
	f.BoolVar(&s.options.OverwriteKafka, "overwrite-kafka", false, "keep barnabas's state although Kafka has run since the switch")
	f.StringVar(&s.rate, "rate", "100MiB",
		"maximum bytes to read per second while the node serves; 0 is unlimited. A dry run has no default")
	f.StringSliceVar(&s.inside, "inside-chroot", nil, "new top-level znodes that belong inside Kafka's chroot")
	f.StringSliceVar(&s.outside, "outside-chroot", nil, "new top-level znodes that belong outside Kafka's chroot")
	f.StringArrayVar(&s.options.AcceptedLosses, "accept-loss", nil,
		"topic or znode that may return incomplete, as a blocker describes; repeat it for each, the same on all hosts")
	f.StringArrayVar(&s.set, "set-config", nil, "give Kafka this value, as TYPE/NAME/KEY=VALUE; repeat it for each, the same on all hosts")
	f.StringArrayVar(&s.omit, "omit-config", nil, "do not give Kafka this setting, as TYPE/NAME/KEY; repeat it for each, the same on all hosts")
	f.StringVar(&s.step, "step", "", "run one step for a rollback")
	f.Lookup("step").Hidden = true
	s.MarkFlagsMutuallyExclusive("overwrite-kafka", "discard")
	s.MarkFlagsMutuallyExclusive("dry-run", "discard")
	s.MarkFlagsMutuallyExclusive("set-config", "discard")
	s.MarkFlagsMutuallyExclusive("omit-config", "discard")
	s.MarkFlagsMutuallyExclusive("dry-run", "resolve")
	s.MarkFlagsMutuallyExclusive("manual", "resolve")
	return s.runs(s.run)
}

func (s *rollbackStep) serverFlags() {
	o, f := &s.switching, s.Flags()
	s.unitFlag()
	s.agentFlags(o)
	s.supervisorFlags(o)
	f.DurationVar(&o.MaxPause, "max-pause", time.Minute, "start barnabas again if the exports are not complete after this pause")
	f.DurationVar(&o.Wait, "wait", 30*time.Minute, "how long to wait for the other hosts to join")
	f.StringVar(&s.options.ZooConfig, "zoo-cfg", "", "zoo.cfg of the ZooKeeper server on this host (default: as at the switch)")
	for name, usage := range map[string]string{
		"unit":            "systemd unit that runs the node",
		"no-supervisor":   "confirm that nothing restarts a node that has no systemd service",
		"kafka-stop":      "shell command that stops Kafka; it precedes each start",
		"kafka-start":     "shell command that starts Kafka",
		"zookeeper-stop":  "shell command that stops ZooKeeper; it precedes each start",
		"zookeeper-start": "shell command that starts ZooKeeper",
		"node-stop":       "shell command that stops barnabas; it runs during the pause",
		"node-start":      "shell command that starts barnabas after an abort, in place of --unit",
	} {
		f.Lookup(name).Usage = usage
	}
}

func (s *rollbackStep) run(h *migrate.Host) error {
	o, err := s.apply(h)
	if err != nil {
		return cli.Usage(err)
	}
	switch {
	case s.step != "":
		defer s.progress.clear()
		return h.RollbackStep(s.Context(), s.step, o.MaxPause, s.InOrStdin(), s.OutOrStdout())
	case s.discard:
		return s.print(h.Discard(s.confirm))
	case s.dryRun:
		return s.preview(h, o)
	case h.OverwriteKafka:
		if err := s.confirm("The records, offsets and topics that were written to Kafka since the switch will be replaced by barnabas's."); err != nil {
			return err
		}
	}
	return s.print(h.ReturnToKafka(s.Context(), o))
}

func (s *rollbackStep) preview(h *migrate.Host, o migrate.SwitchOptions) error {
	listClients, err := cli.ClientLister(s.clientFile) // before the preview gives up root
	if err != nil {
		return err
	}
	report, err := h.PreviewReturn(s.Context(), o)
	if err == nil {
		report.NameClients(s.Context(), listClients)
	}
	if err = s.print(report, err); err != nil {
		return err
	}
	return report.Findings.Err()
}

// apply validates the flags, and passes them to the host or returns them.
func (s *rollbackStep) apply(h *migrate.Host) (migrate.SwitchOptions, error) {
	o, f := s.switching, s.Flags()
	bytesPerSecond, rateErr := parseByteRate(s.rate)
	if f.Changed("rate") { // which it is for every step
		h.BytesPerSecond = bytesPerSecond
	}
	var sidesErr, overridesErr error
	h.ConfigOverrides, overridesErr = kafkameta.ParseOverrides(s.set, s.omit)
	h.InChroot, sidesErr = parseSides(s.inside, s.outside)
	o.Managed = slices.ContainsFunc(managedFlags, f.Changed)
	o.UnitChosen = f.Changed("unit")
	o.Manual = s.manual
	o.Confirmed = s.yes
	if o.Managed && (s.discard || s.manual) {
		return o, errors.New("--discard and --manual stop and start no server: leave out the flags for them")
	}
	if s.clientFile != "" && !s.dryRun {
		return o, errors.New("only --dry-run uses --command-config: leave it out")
	}
	o.Confirm, o.Out = s.confirm, s.ErrOrStderr()
	o.Flags = append(s.stepFlags(s.rate), "--max-pause", o.MaxPause.String(), "--source-version", s.release)
	for _, b := range s.without {
		o.Flags = append(o.Flags, "--without", fmt.Sprint(b))
	}
	for _, name := range h.AcceptedLosses {
		o.Flags = append(o.Flags, "--accept-loss", name)
	}
	for flag, names := range map[string][]string{"--inside-chroot": s.inside, "--outside-chroot": s.outside} {
		for _, name := range names {
			o.Flags = append(o.Flags, flag, `"`+strings.ReplaceAll(name, `"`, `""`)+`"`) // the value is CSV
		}
	}
	for _, setting := range s.set {
		o.Flags = append(o.Flags, "--set-config", setting)
	}
	for _, setting := range s.omit {
		o.Flags = append(o.Flags, "--omit-config", setting)
	}
	return o, errors.Join(rateErr, sidesErr, overridesErr, validateSwitch(o), s.applySupervisor(h, o))
}

// parseSides returns whether each top-level name is inside the chroot.
func parseSides(inside, outside []string) (map[string]bool, error) {
	sides := map[string]bool{}
	for i, path := range slices.Concat(inside, outside) {
		name, isInside := strings.TrimPrefix(path, "/"), i < len(inside)
		if name == "" || strings.Contains(name, "/") {
			return nil, fmt.Errorf("%q is not a top-level znode: name it as its clients do, such as /locks", path)
		}
		if earlier, named := sides[name]; named && earlier != isInside {
			return nil, fmt.Errorf("%s is in both --inside-chroot and --outside-chroot", path)
		}
		sides[name] = isInside
	}
	return sides, nil
}
