package switchover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file changes systemd's units. A drop-in is a file that overrides part of a unit. The old servers' units get
// two: one for the duration of a switch (restrainUnits), and one from its commit on (guardUnits). Their conditions
// test the interlock and the start guard, the directories that keep Kafka from starting in the pause and after
// the commit.
//
// Every unit, drop-in and invocation of systemctl must suit systemd 219, as in RHEL 7. That excludes
// --now, --value, the prefix ":" of a command, and start limits in the [Unit] section.

const unitDir = "/etc/systemd/system"

func serviceName(unit string) string { return strings.TrimSuffix(unit, ".service") + ".service" }

// enablingLink returns the link that exists while a unit is enabled.
func enablingLink(unit string) string {
	return filepath.Join(unitDir, "multi-user.target.wants", serviceName(unit))
}

func systemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w: %s", shell.Program("systemctl").Flag(args...), err, strings.TrimSpace(string(failed.Stderr)))
	}
	return strings.TrimSpace(string(out)), err
}

// systemd runs systemctl, unless this host does without it.
func (j *Job) systemd(ctx context.Context, args ...string) (err error) {
	if j.Barnabas.Unit != "" {
		_, err = systemctl(ctx, args...)
	}
	return err
}

func (j *Job) oldUnits() (units []string) {
	for _, s := range j.oldServers() {
		if s.Unit != "" {
			units = append(units, s.Unit)
		}
	}
	return units
}

// dropInOf returns the file of restrainUnits. It sorts after the operator's drop-ins, so that it overrides them.
func dropInOf(unit string) string {
	return filepath.Join(unitDir, unit+".d", "zz-barnabas-switch.conf")
}

// writeUnit durably writes a unit or a drop-in. It escapes "%", which systemd would expand.
func writeUnit(file, text string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	escaped := strings.ReplaceAll(text, "%", "%%")
	return errors.Join(
		vfs.WriteFileAtomic(vfs.OS(), file, []byte(escaped)),
		os.Chmod(file, 0o644),
		vfs.OS().SyncDir(unitDir),
	)
}

// restrainUnits keeps systemd from starting the old servers while the interlock is set, also at a boot,
// and from resuming a frozen Kafka in order to stop it.
func (j *Job) restrainUnits(ctx context.Context) error {
	text := fmt.Sprintf("[Unit]\nConditionPathExists=!%s\n[Service]\nRestart=no\nExecStop=\nKillSignal=SIGKILL\n",
		j.ControlFiles.interlock())
	for _, unit := range j.oldUnits() {
		if err := writeUnit(dropInOf(unit), text); err != nil {
			return err
		}
	}
	return j.systemd(ctx, "daemon-reload")
}

// releaseUnits undoes restrainUnits.
func (j *Job) releaseUnits(ctx context.Context) (err error) {
	for _, unit := range j.oldUnits() {
		err = errors.Join(err, remove(dropInOf(unit)))
	}
	return errors.Join(err, j.systemd(ctx, "daemon-reload"))
}

const startGuardDropIn = "zz-barnabas-fence.conf"

// guardedUnit returns the unit in dir that guardUnits has found to run an old server, or "".
func (j *Job) guardedUnit(dir string, s *Service) string {
	condition := "ConditionPathExists=!"
	if s.isZooKeeper() {
		condition = "ConditionPathExists=|!"
	}
	line := condition + strings.ReplaceAll(StartGuard(j.ControlFiles.Source), "%", "%%") + "\n"
	dropIns, _ := filepath.Glob(filepath.Join(dir, "*.d", startGuardDropIn)) // the pattern is valid
	for _, file := range dropIns {
		text, err := textfile.Read(file)
		if err == nil && strings.Contains(text, line) {
			return strings.TrimSuffix(filepath.Base(filepath.Dir(file)), ".d")
		}
	}
	return ""
}

// guardUnits keeps the old units from starting until a rollback, because other units and configuration
// management start disabled ones too. A rollback needs ZooKeeper first, so disabling the node releases that.
func (j *Job) guardUnits() (err error) {
	for _, s := range j.oldServers() {
		text := fmt.Sprintf("[Unit]\nConditionPathExists=!%s\n", StartGuard(j.ControlFiles.Source))
		if s.isZooKeeper() {
			// With "|", the unit starts if either condition holds.
			text = fmt.Sprintf("[Unit]\nConditionPathExists=|!%s\nConditionPathExists=|!%s\n",
				StartGuard(j.ControlFiles.Source), enablingLink(j.Barnabas.Unit))
		}
		if s.Unit != "" {
			err = errors.Join(err, writeUnit(filepath.Join(unitDir, s.Unit+".d", startGuardDropIn), text))
		}
	}
	return err
}

// disable keeps a unit from starting at boot. If its file is a symbolic link, `systemctl disable` would
// delete that too, and a rollback could not enable the unit again.
func (j *Job) disable(ctx context.Context, unit string) error {
	if !isLinkedUnit(unitDir, unit) {
		return j.systemd(ctx, "disable", unit)
	}
	return errors.Join(removeEnablingLinks(unitDir, unit), j.systemd(ctx, "daemon-reload"))
}

// isLinkedUnit reports whether dir has a symbolic link in place of a unit's file, or of its template.
func isLinkedUnit(dir, unit string) bool {
	isLink := func(name string) bool {
		info, err := os.Lstat(filepath.Join(dir, name))
		return err == nil && info.Mode()&os.ModeSymlink != 0
	}
	if isLink(unit) {
		return true
	}
	// An instance such as kafka@1.service usually has no file of its own, and uses kafka@.service.
	template, _, isInstance := strings.Cut(unit, "@")
	return isInstance && isLink(template+"@.service")
}

// removeEnablingLinks deletes the links by which other units in dir pull in a unit.
func removeEnablingLinks(dir, unit string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if kind := filepath.Ext(e.Name()); kind == ".wants" || kind == ".requires" {
			err = errors.Join(err, remove(filepath.Join(dir, e.Name(), unit)))
		}
	}
	return err
}

// replaceUnits leaves the node's unit enabled, and the old ones disabled and guarded.
func (j *Job) replaceUnits(ctx context.Context) error {
	err := j.guardUnits()
	for _, unit := range j.oldUnits() {
		err = errors.Join(err, j.disable(ctx, unit), j.systemd(ctx, "stop", "--job-mode=ignore-dependencies", unit))
		_ = j.systemd(ctx, "reset-failed", unit) // systemd may have unloaded it
	}
	return errors.Join(err, j.systemd(ctx, "enable", j.Barnabas.Unit))
}

func (j *Job) agentUnit() string {
	return fmt.Sprintf("barnabas-%s-%d.service", j.subcommand(), j.Node)
}

const agentUnitFormat = `[Unit]
Description=Switch between Kafka and barnabas
RequiresMountsFor=%s %s
[Service]
ExecStart=%s migrate switch --agent %s
StartLimitInterval=0
Restart=on-failure
KillMode=process
LimitNOFILE=1048576
OOMScoreAdjust=-500
[Install]
WantedBy=multi-user.target
`

func (j *Job) agentUnitText(agentDir AgentDir) string {
	quote := func(path string) string {
		if strings.ContainsAny(path, " \t\n\"'\\") {
			return strconv.Quote(path)
		}
		return path
	}
	dir := quote(string(agentDir))
	argument := strings.ReplaceAll(dir, "$", "$$") // systemd expands variables in ExecStart
	return fmt.Sprintf(agentUnitFormat, quote(j.ControlFiles.Source), dir, quote(j.Self.Path), argument)
}

// installAgent runs the agent apart from the operator's session, under a supervisor that restarts it.
func (j *Job) installAgent(ctx context.Context, agentDir AgentDir) error {
	if j.Barnabas.Unit == "" {
		loop := inShell(j.Self, "-c", `until "$0" migrate switch --agent "$1"; do sleep 0.1; done`, j.Self.Path, string(agentDir))
		return loop.Start(agentDir.path(progressFile), func(error) {})
	}
	err := writeUnit(filepath.Join(unitDir, j.agentUnit()), j.agentUnitText(agentDir))
	if err == nil {
		err = j.systemd(ctx, "enable", j.agentUnit())
	}
	if err != nil {
		return err
	}
	return j.systemd(ctx, "start", j.agentUnit())
}

func (j *Job) uninstallAgent(ctx context.Context) error {
	if j.Barnabas.Unit == "" {
		return nil
	}
	unit := j.agentUnit()
	err := remove(enablingLink(unit), filepath.Join(unitDir, unit))
	return errors.Join(err, j.systemd(ctx, "daemon-reload"))
}
