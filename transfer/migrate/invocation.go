package migrate

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file refuses commands that do not fit the state of the host. The record holds the migration's stored phase
// (record.go), and formed means that the brokers have agreed on barnabas's first metadata. A switch or a managed
// rollback is carried out by an agent, a background process whose control files show that it is in progress. frozen
// and underAgent mark the commands that such an agent runs itself.

// invocation is one run of a migrate command on a Site. It has the preconditions that several operations share.
// Their errors name the command that the operator should run instead.
type invocation struct {
	*Site
	version        string // Host.Version
	File           string // Host.File
	overwriteKafka bool   // Options.OverwriteKafka
	frozen         bool   // Host.frozen
	underAgent     bool   // Host.underAgent
}

func (h *Host) invocation() invocation {
	return invocation{
		Site:           h.Site,
		version:        h.Version,
		File:           h.File,
		overwriteKafka: h.OverwriteKafka,
		frozen:         h.frozen,
		underAgent:     h.underAgent,
	}
}

// command formats a command line for this host.
func (inv invocation) command(subcommand string) string {
	return shell.Barnabas(subcommand).With("--config", inv.File).Code()
}

// lockBegun is lockMigration for commands that need an earlier Prepare or Adopt.
func (inv invocation) lockBegun(held *locks) error {
	if err := inv.requireDirs(); err != nil {
		return err
	}
	if inv.record.Phase == "" && isNodeDirectory(inv.disks[0].source) {
		return fmt.Errorf("%s %w", inv.disks[0].source, errNotMigrated)
	}
	if inv.record.Phase == "" {
		return fmt.Errorf("%s has no migration in progress: begin one with %s",
			inv.disks[0].source, inv.command("migrate check"))
	}
	if err := inv.requireNoSwitch(); err != nil {
		return err
	}
	return inv.lockMigration(held)
}

var errNotMigrated = errors.New("has none of Kafka's files, because its node was created, added or replaced without a migration")

// isNodeDirectory tells barnabas's meta.properties from Kafka's, which has the broker's ID.
func isNodeDirectory(dir string) bool {
	meta, _ := readProperties(filepath.Join(dir, metaFile)) // the caller refuses either way
	return meta["directory.id"] != "" && meta["broker.id"]+meta["node.id"] == ""
}

// requireNoSwitch fails during the pause of a switch or a managed rollback, except in the agent's own steps.
func (inv invocation) requireNoSwitch() error {
	if inv.controlFiles().InProgress() && !inv.frozen {
		return fmt.Errorf("a switch is in progress on this host: follow it with %s, with the same --state-dir",
			inv.command("migrate switch"))
	}
	if inv.controlFiles().RollingBack() && !inv.underAgent {
		return fmt.Errorf("a rollback is in progress on this host: follow it with %s, with the same --state-dir",
			inv.command("migrate rollback"))
	}
	return nil
}

// mayImport refuses to overwrite logs that a node has used.
func (inv invocation) mayImport() error {
	switch {
	case inv.rollingBack():
		return fmt.Errorf("a rollback is incomplete: run %s again", inv.command("migrate rollback"))
	case inv.record.Phase == finished:
		return fmt.Errorf("the migration of this host is finished: start the node with %s", inv.command("server"))
	case inv.nodeHasData():
		err := inv.requireKafkaIdle()
		if errors.Is(err, errKafkaHasRun) {
			return fmt.Errorf("this host is already adopted, and %w", err)
		}
		return fmt.Errorf("this host is already adopted and barnabas has run on it: "+
			"start the node with %s, or return to Kafka with %s",
			inv.command("server"), inv.command("migrate rollback"))
	case inv.record.Phase == "" && exists(inv.disks[0].data(raftDir)):
		return fmt.Errorf("%s holds a node's data, but %s is missing: restore that file",
			inv.disks[0].data(), inv.file(recordFile))
	}
	return nil
}

// nodeHasData reports whether the node may hold acknowledged writes. One without logs has none until it registers.
func (s *Site) nodeHasData() bool {
	if s.ZooKeeperOnly {
		return s.formed() && s.registered()
	}
	return s.formed()
}

func (inv invocation) requirePrepared() error {
	if err := inv.requireDirs(); err != nil {
		return err
	}
	if err := inv.mayImport(); err != nil {
		return err
	}
	if inv.record.Phase != prepared || !inv.record.Imported {
		return fmt.Errorf("there is no complete import to rehearse: run %s until it succeeds",
			inv.command("migrate prepare"))
	}
	return inv.requireAdoptedDirs()
}

// requireKafkaIdle fails if a rollback could overwrite records or metadata that only Kafka has.
func (inv invocation) requireKafkaIdle() error {
	ran, written, err := inv.kafkaActivity()
	if err != nil {
		return err
	}
	if !ran || inv.overwriteKafka {
		return nil
	}
	changes := "may have changed topics, settings or offsets"
	if len(written) > 0 {
		changes = "has written to " + display.Abbreviate(written)
	}
	return fmt.Errorf("%w and %s. The two histories cannot be merged, so choose one on every host: "+
		"%s keeps Kafka's and sets barnabas's aside, and %s does the opposite",
		errKafkaHasRun, changes,
		inv.command("migrate rollback --discard"), inv.command("migrate rollback --overwrite-kafka"))
}
