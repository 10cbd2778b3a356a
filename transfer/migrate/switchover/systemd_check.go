package switchover

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file checks, before a switch from Kafka to barnabas, that systemd will do what the switch relies on: that an
// old server has a unit of its own, that killing it triggers nothing else, and that the node's unit can launch the
// node.

// unitProperties returns the named properties of a unit, except those that this systemd does not know.
func unitProperties(ctx context.Context, unit, names string) (map[string]string, error) {
	out, err := systemctl(ctx, "show", "--property="+names, unit)
	values := map[string]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		values[name] = value
	}
	return values, err
}

var (
	// bootUnit matches the units that run an administrator's or a cloud's scripts at boot.
	bootUnit = lazyregexp.New(`^((rc|boot|after)[-.]local|local|cloud-(init.*|config|final)|google-(startup-scripts|guest-agent)|` +
		`waagent|walinuxagent|amazon-ssm-agent|crond?|atd)\.service$`)
	// serverUnit matches the units that are named after a server.
	serverUnit = lazyregexp.New(`(?i)kafka|confluent|broker|zookeeper|zk`)
)

// ownUnit returns the unit in which a server runs, or "" if that may have other work. A switch
// disables the unit for good, and an abort relies on it to start the server again.
func ownUnit(ctx context.Context, unit string) (string, error) {
	if unit == "" || bootUnit.MatchString(unit) {
		return "", nil
	}
	p, err := unitProperties(ctx, unit, "MainPID,SourcePath")
	switch {
	case err != nil:
		return "", err
	case p["MainPID"] != "0": // systemd supervises the server or its start script
	case strings.Contains(p["SourcePath"], "/init.d/"): // it stands for the server's init script
	case serverUnit.MatchString(unit): // it runs a script that puts the server in the background
	default:
		return "", nil
	}
	return unit, nil
}

// requireNoReaction fails if killing a server would make systemd stop or start anything else.
func requireNoReaction(ctx context.Context, s *Service) error {
	p, err := unitProperties(ctx, s.Unit, "BoundBy,OnFailure,FailureAction")
	stopsOtherUnits := p["BoundBy"] != ""
	actsOnFailure := p["OnFailure"] != "" || cmp.Or(p["FailureAction"], "none") != "none"
	if stopsOtherUnits || actsOnFailure {
		return fmt.Errorf("systemd would react to the end of %v: remove its OnFailure and FailureAction, and any BindsTo that names it", s)
	}
	return err
}

var execStartPath = lazyregexp.New(`^\{ path=(/.*?) ;`)

// checkUnit verifies that a unit is loaded and that its program exists.
func checkUnit(ctx context.Context, unit string) error {
	p, err := unitProperties(ctx, unit, "LoadState,ExecStart")
	if err != nil {
		return fmt.Errorf("systemd cannot run %s: %w", unit, err)
	}
	if p["LoadState"] != "loaded" {
		return fmt.Errorf("systemd cannot run %s, which is %s", unit, p["LoadState"])
	}
	if match := execStartPath.FindStringSubmatch(p["ExecStart"]); match != nil {
		_, err = os.Stat(match[1])
	}
	return err
}

// tryUnit runs a temporary copy of the node's unit, with the same command, user and sandbox.
func tryUnit(ctx context.Context, unit string) error {
	text, err := systemctl(ctx, "cat", unit)
	if err != nil {
		return err
	}
	trial := "trial-" + serviceName(unit)
	file := filepath.Join(unitDir, trial)
	defer func() { // a copy that remains is harmless, because nothing starts it
		ctx := context.WithoutCancel(ctx)
		_, _ = systemctl(ctx, "reset-failed", trial)
		_ = remove(file)
		_, _ = systemctl(ctx, "daemon-reload")
	}()
	err = vfs.WriteSecret(vfs.OS(), file, []byte(trialUnitText(text))) // its variables may hold passwords
	if err == nil {
		_, err = systemctl(ctx, "daemon-reload")
	}
	if err == nil {
		_, err = systemctl(ctx, "start", trial)
	}
	if err != nil {
		return fmt.Errorf("the node cannot be launched by a copy of %s (%w): "+
			"read %s and correct the unit, or pass --skip-rehearsal if it depends on an ExecStartPre",
			unit, err, shell.Program("journalctl").With("-u", trial).Code())
	}
	return nil
}

// lifecycleDirective matches the directives that supervise a service or have effects outside it.
var lifecycleDirective = lazyregexp.New(`^(Type|Restart\w*|Exec(StartP|Stop|Reload|Condition)\w*|` +
	`Timeout\w*|Watchdog\w*|StartLimit\w*|FailureAction|PIDFile|RemainAfterExit)\s*=`)

// trialUnitText keeps the [Service] sections of a unit and its drop-ins.
func trialUnitText(original string) string {
	lines := []string{"[Service]"}
	section := ""
	for line := range strings.Lines(strings.ReplaceAll(original, "\\\n", " ")) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "[") {
			section = line
		} else if section == "[Service]" && !lifecycleDirective.MatchString(line) {
			lines = append(lines, line)
		}
	}
	return strings.Join(append(lines, "Type=oneshot", "TimeoutStartSec=60", "Environment="+TrialVariable+"=1", ""), "\n")
}
