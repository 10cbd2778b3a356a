package switchover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/migrate/internal/process"
)

const unitDir = "/etc/systemd/system"

// Service is Kafka, ZooKeeper or the barnabas node on this host.
type Service struct {
	Name    string
	Process process.Process // as found before the switch; of barnabas, only the Command
	Unit    string          // in systemd; empty if nothing supervises it
	Addrs   []string        // of the client ports
	Lock    string          // the file that it locks while it runs; ZooKeeper has none
}

func (s *Service) String() string {
	if s.Unit != "" {
		return fmt.Sprintf("%s (process %d, %s)", s.Name, s.Process.PID, s.Unit)
	}
	return fmt.Sprintf("%s (process %d)", s.Name, s.Process.PID)
}

func (s *Service) ports() (ports []int) {
	for _, addr := range s.Addrs {
		_, text, _ := net.SplitHostPort(addr) // the configuration is valid
		port, _ := strconv.Atoi(text)
		ports = append(ports, port)
	}
	return ports
}

// Inspect finds the units of the old servers. It fails unless the agent can control all that it must.
// unsupervised is the operator's word that nothing but systemd restarts a server.
func (j *Job) Inspect(ctx context.Context, unsupervised bool) error {
	for _, s := range j.old() {
		for _, addr := range s.Addrs {
			if owner, err := process.Listening(ctx, addr); err != nil {
				return err
			} else if owner.PID != s.Process.PID {
				return fmt.Errorf("%s belongs to process %d, not to %v", addr, owner.PID, s)
			}
		}
		sockets, err := s.Process.Listeners(s.ports())
		if sockets.Close(); err != nil {
			return fmt.Errorf("cannot take over the ports of %s, which needs root and Linux 5.6 or later (%w)", s.Name, err)
		}
		switch s.Unit = s.Process.Unit(); {
		case s.Unit == "" && !unsupervised:
			return fmt.Errorf("%v has no systemd service of its own, so an unknown supervisor may restart it: pass --no-supervisor if there is none", s)
		case s.Unit == "":
		case j.Barnabas.Unit == "":
			return fmt.Errorf("systemd runs %v, so it must run barnabas too: install its unit, and leave out --unit=", s)
		default:
			if out, err := systemctl(ctx, "show", "--value", "--property=BoundBy,OnFailure,FailureAction", s.Unit); err != nil {
				return err
			} else if words := strings.Fields(out); len(words) != 1 || words[0] != "none" {
				return fmt.Errorf("systemd would react to the end of %v: remove its OnFailure and FailureAction, and any BindsTo that names it", s)
			}
		}
	}
	if unit := j.Barnabas.Unit; unit != "" {
		if out, err := systemctl(ctx, "show", "--value", "--property=LoadState", unit); out != "loaded" {
			return errors.Join(err, fmt.Errorf("systemd cannot run %s: install it, or pass --unit= to start the node without systemd", unit))
		}
	}
	return nil
}

// start reports a failed start of a unit as an error, and the end of any other process to exited.
func (s *Service) start(ctx context.Context, j Journal, exited func()) error {
	if s.Unit == "" {
		return s.Process.Start(j.LogOf(s), exited)
	}
	// Kafka's unit often requires ZooKeeper's, and would be restarted with it.
	_, err := systemctl(ctx, "restart", "--job-mode=ignore-dependencies", s.Unit)
	return err
}

// LogOf returns the file that gets the output of a service that the agent starts without systemd.
func (j Journal) LogOf(s *Service) string { return j.path(strings.ToLower(s.Name) + ".log") }

func (s *Service) ensureRunning(ctx context.Context, j Journal) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	running := func() (_ bool, err error) {
		if s.Lock != "" {
			_, err = process.Locking(s.Lock)
		} else {
			_, err = process.Listening(ctx, s.Addrs[0])
		}
		return err == nil, ignore(err, process.ErrNone)
	}
	if ok, err := running(); ok || err != nil {
		return err
	}
	err := s.start(ctx, j, nil)
	if err == nil {
		err = until(ctx, idleInterval, running)
	}
	if err != nil {
		return fmt.Errorf("%s has not started: %w", s.Name, err)
	}
	return nil
}

// kill ends the process that holds the service's lock, and keeps systemd from restarting it.
func (s *Service) kill(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	p, err := process.Locking(s.Lock)
	if err == nil {
		err = p.Kill(ctx)
	}
	if err = ignore(err, process.ErrNone); err == nil && s.Unit != "" {
		_, err = systemctl(ctx, "stop", s.Unit)
	}
	return err
}

func systemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(failed.Stderr)))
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
	for _, s := range j.old() {
		if s.Unit != "" {
			units = append(units, s.Unit)
		}
	}
	return units
}

// dropInOf sorts after the operator's drop-ins, so that it overrides them.
func dropInOf(unit string) string {
	return filepath.Join(unitDir, unit+".d", "zz-barnabas-switch.conf")
}

func writeUnit(file, text string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return errors.Join(vfs.WriteFileAtomic(vfs.OS(), file, []byte(strings.ReplaceAll(text, "%", "%%"))), os.Chmod(file, 0o644), vfs.OS().SyncDir(unitDir))
}

// restrainUnits keeps systemd from starting the old servers behind the fence, also at a boot, and from
// resuming a frozen Kafka in order to stop it.
func (j *Job) restrainUnits(ctx context.Context) error {
	text := fmt.Sprintf("[Unit]\nConditionPathExists=!%s\n[Service]\nRestart=no\nExecStop=\nKillSignal=SIGKILL\n", j.Gate.fence())
	for _, unit := range j.oldUnits() {
		if err := writeUnit(dropInOf(unit), text); err != nil {
			return err
		}
	}
	return j.systemd(ctx, "daemon-reload")
}

func (j *Job) releaseUnits(ctx context.Context) (err error) {
	for _, unit := range j.oldUnits() {
		err = errors.Join(err, remove(dropInOf(unit)))
	}
	return errors.Join(err, j.systemd(ctx, "daemon-reload"))
}

// replaceUnits leaves the units as the manual steps do.
func (j *Job) replaceUnits(ctx context.Context) (err error) {
	for _, unit := range j.oldUnits() {
		err = errors.Join(err, j.systemd(ctx, "disable", unit), j.systemd(ctx, "stop", "--job-mode=ignore-dependencies", unit))
		_ = j.systemd(ctx, "reset-failed", unit) // systemd may have unloaded it
	}
	return errors.Join(err, j.systemd(ctx, "enable", j.Barnabas.Unit))
}

func (j *Job) agentUnit() string { return fmt.Sprintf("barnabas-switch-%d.service", j.Node) }

const agentUnitText = `[Unit]
Description=Switch from Kafka to barnabas
RequiresMountsFor=%q %q
StartLimitIntervalSec=0
[Service]
ExecStart=:%q migrate switch --agent %[2]q
Restart=on-failure
KillMode=process
OOMScoreAdjust=-500
[Install]
WantedBy=multi-user.target
`

// installAgent runs the agent apart from the operator's session, under a supervisor that restarts it.
func (j *Job) installAgent(ctx context.Context, journal Journal) error {
	if j.Barnabas.Unit == "" {
		loop := j.Self
		loop.Path, loop.Args = "/bin/sh", []string{"sh", "-c", `until "$0" migrate switch --agent "$1"; do sleep 0.1; done`, j.Self.Path, string(journal)}
		return loop.Start(journal.path(progressFile), nil)
	}
	if err := writeUnit(filepath.Join(unitDir, j.agentUnit()), fmt.Sprintf(agentUnitText, j.Gate.Source, journal, j.Self.Path)); err != nil {
		return err
	}
	return j.systemd(ctx, "enable", "--now", j.agentUnit())
}

func (j *Job) uninstallAgent(ctx context.Context) error {
	if j.Barnabas.Unit == "" {
		return nil
	}
	return errors.Join(remove(filepath.Join(unitDir, "multi-user.target.wants", j.agentUnit()), filepath.Join(unitDir, j.agentUnit())), j.systemd(ctx, "daemon-reload"))
}
