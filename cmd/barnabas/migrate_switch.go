package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
)

// `migrate switch` runs in three roles. The operator's command validates the flags and follows the switch.
// The agent (the hidden flag --agent) is the supervised process that does the work. Both run this program
// again for single steps (the hidden flag --step), with the arguments of stepFlags.

const switchHelp = `Replace the running Kafka and ZooKeeper with barnabas, while their clients wait. Run it as root on every host, after "migrate prepare".

It imports what is new, rehearses, predicts the pause, shows what it will do and asks. When all hosts have confirmed, each freezes Kafka,
stops ZooKeeper, holds their ports and starts its node. If all nodes are ready within --max-pause, the broker with the lowest ID stores the
decision, and the nodes take over. Any earlier failure returns to Kafka. Finally, the command verifies the result.

Where an init script or a supervisor other than systemd runs a server, pass the shell commands that stop and start it.

A supervised process does the work, so closing the terminal changes nothing: run the command again to follow it.

If the deciding broker is lost during the pause, the hosts that were ready wait for its return. To end that wait, keep that broker's host
off, and pass --resolve on each waiting host: commit if any host has printed "DECIDED: commit", and otherwise abort. After such an abort,
start the lost host without a network first. If it has committed, stop its node and run "migrate rollback --discard" there.`

func migrateSwitch() *cobra.Command {
	s := newMigrateStep(
		"switch",
		"Replace the running Kafka and ZooKeeper with a short pause",
		"",
		" --command-config admin.properties --yes",
		" --unit= --kafka-stop 'service kafka stop' --kafka-start 'service kafka start'",
	)
	s.Long = switchHelp
	s.zooKeeperFlags()
	s.unitFlag()
	var o migrate.SwitchOptions
	f := s.Flags()
	f.DurationVar(&o.MaxPause, "max-pause", migrate.DefaultMaxPause,
		"return to Kafka after this pause; beyond replica.lag.time.max.ms, Kafka then shrinks its ISRs")
	f.DurationVar(&o.Wait, "wait", 30*time.Minute, "how long to wait for the other hosts before the pause")
	s.agentFlags(&o)
	s.supervisorFlags(&o)
	f.BoolVar(&o.SkipRehearsal, "skip-rehearsal", false,
		"do not read the import back or try the unit, for example after \"migrate rehearse\"")
	f.BoolVar(&s.yes, "yes", false, "do not ask for confirmation")
	rate := f.String("rate", "100MiB", "maximum bytes to read per second while Kafka serves; 0 is unlimited")
	clientFile := f.String("command-config", "", "Kafka client properties file of a super user, for the verification")
	step, agent := f.String("step", "", "run one step for a switch"), f.String("agent", "", "run the agent of the switch in this directory")
	f.Lookup("step").Hidden, f.Lookup("agent").Hidden = true, true
	withHost := s.runs(func(h *migrate.Host) error {
		bytesPerSecond, err := parseByteRate(*rate)
		err = errors.Join(err, validateSwitch(o), s.applySupervisor(h, o))
		if err != nil {
			return cli.Usage(err)
		}
		if *step != "" {
			defer s.progress.clear()
			return h.SwitchStep(s.Context(), *step, bytesPerSecond, o.MaxPause, s.OutOrStdout())
		}
		o.Flags = s.stepFlags(*rate)
		return s.switchAndVerify(h, o, *clientFile)
	}).RunE
	// The agent takes its input from its directory, so it bypasses the loading of a host.
	s.RunE = func(cmd *cobra.Command, args []string) error {
		if *agent != "" {
			return migrate.RunSwitchAgent(s.Context(), *agent)
		}
		return withHost(cmd, args)
	}
	return s.Command
}

// supervisorFlags describe what runs the servers of a host, other than systemd.
func (s *migrateStep) supervisorFlags(o *migrate.SwitchOptions) {
	f := s.Flags()
	f.BoolVar(&o.NoSupervisor, "no-supervisor", false, "confirm that nothing restarts a Kafka or ZooKeeper that has no systemd service")
	f.StringVar(&o.Kafka.Stop, "kafka-stop", "", "shell command that keeps Kafka stopped; it runs after the commit")
	f.StringVar(&o.Kafka.Start, "kafka-start", "", "shell command that starts Kafka, if it has died before an abort")
	f.StringVar(&o.ZooKeeper.Stop, "zookeeper-stop", "", "shell command that stops ZooKeeper; it runs during the pause")
	f.StringVar(&o.ZooKeeper.Start, "zookeeper-start", "", "shell command that starts ZooKeeper after an abort")
	f.StringVar(&o.Node.Stop, "node-stop", "", "shell command that stops barnabas after an abort")
	f.StringVar(&o.Node.Start, "node-start", "", "shell command that starts barnabas during the pause, in place of --unit")
}

// agentFlags are those that a switch and a rollback share with the same meaning.
func (s *migrateStep) agentFlags(o *migrate.SwitchOptions) {
	f := s.Flags()
	f.IntVar(&o.Port, "port", 7945, "port that the broker with the lowest ID opens for the other hosts")
	f.StringVar(&o.StateDir, "state-dir", "/var/lib/barnabas-switch",
		"directory for the state of the switch and the rollback, which must survive a reboot")
	f.StringVar(&o.Resolve, "resolve", "", "decide in place of a lost broker: commit or abort")
}

// stepFlags lets the agent's steps reach the same configuration and ensemble.
func (s *migrateStep) stepFlags(rate string) []string {
	flags := []string{"--config", s.file, "--rate", rate, "--zookeeper-config", s.zooKeeperConfig, "--zookeeper-auth", s.zooKeeperAuth}
	for _, pair := range s.overrides {
		flags = append(flags, "--override", pair)
	}
	return flags
}

// applySupervisor validates supervisorFlags, and lets --node-start replace the default unit.
func (s *migrateStep) applySupervisor(h *migrate.Host, o migrate.SwitchOptions) error {
	for name, commands := range map[string]struct{ Stop, Start string }{"kafka": o.Kafka, "zookeeper": o.ZooKeeper, "node": o.Node} {
		if (commands.Stop == "") != (commands.Start == "") {
			return fmt.Errorf("pass both --%s-stop and --%[1]s-start, because a failed start is followed by a stop", name)
		}
	}
	if o.Node.Start == "" {
		return nil
	}
	if h.Unit != "" && s.Flags().Changed("unit") {
		return errors.New("both --unit and --node-start would start the node: pass only one")
	}
	h.Unit = ""
	return nil
}

func validateSwitch(o migrate.SwitchOptions) error {
	switch {
	case o.MaxPause <= 0 || o.Wait <= 0:
		return errors.New("--max-pause and --wait must be positive")
	case o.Port < 1 || o.Port > 65535:
		return errors.New("--port must be between 1 and 65535")
	case o.StateDir == "":
		return errors.New("--state-dir must name a directory")
	case o.Resolve != "" && o.Resolve != "commit" && o.Resolve != "abort":
		return fmt.Errorf("--resolve %q: use commit or abort", o.Resolve)
	}
	return nil
}

func (s *migrateStep) switchAndVerify(h *migrate.Host, o migrate.SwitchOptions, clientFile string) (err error) {
	var verify migrate.VerifyOptions
	if verify.Settings, err = cli.ClientSettings(clientFile); err != nil {
		return err
	}
	o.Confirm, o.Out, verify.Wait = s.confirm, s.ErrOrStderr(), defaultVerifyWait
	report, err := h.Switch(s.Context(), o)
	if err != nil {
		return err
	}
	// The node now serves, so the verification loads the configuration again as the node reads it.
	s.asNode = true
	if h, err = s.host(); err == nil {
		report.Verification, err = s.verify(h, verify, nil)
	}
	if err == nil {
		err = report.Verification.Err()
	}
	if err != nil {
		err = fmt.Errorf("barnabas serves, but the verification failed (`barnabas migrate verify` repeats it): %w", err)
	}
	return errors.Join(s.print(report, nil), err)
}
