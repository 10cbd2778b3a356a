package switchover

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// unitProperties leaves out the properties that this systemd does not know.
func unitProperties(ctx context.Context, unit, names string) (map[string]string, error) {
	out, err := systemctl(ctx, "show", "--property="+names, unit)
	values := map[string]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		values[name] = value
	}
	return values, err
}

func requireNoReaction(ctx context.Context, s *Service) error {
	p, err := unitProperties(ctx, s.Unit, "BoundBy,OnFailure,FailureAction")
	if p["BoundBy"] != "" || p["OnFailure"] != "" || cmp.Or(p["FailureAction"], "none") != "none" {
		return fmt.Errorf("systemd would react to the end of %v: remove its OnFailure and FailureAction, and any BindsTo that names it", s)
	}
	return err
}

var execStartPath = regexp.MustCompile(`^\{ path=(/.*?) ;`)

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
		return fmt.Errorf("the node cannot be launched by a copy of %s (%w): read `journalctl -u %s` and correct the unit, or pass --skip-rehearsal if it depends on an ExecStartPre", unit, err, trial)
	}
	return nil
}

// lifecycleDirective matches the directives that supervise a service or have effects outside it.
var lifecycleDirective = regexp.MustCompile(`^(Type|Restart\w*|Exec(StartP|Stop|Reload|Condition)\w*|Timeout\w*|Watchdog\w*|StartLimit\w*|FailureAction|PIDFile|RemainAfterExit)\s*=`)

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
