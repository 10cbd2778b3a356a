package switchover

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

func TestUnitRefusalsWithSystemd219(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	writeScript(t, filepath.Join(bin, "systemctl"), `case "$*" in *--value*) exit 1 ;; esac; printf 'LoadState=loaded\nBoundBy=\n%s\n' "$PROPERTY"`)
	check := func(property string) error {
		t.Setenv("PROPERTY", property)
		return errors.Join(requireNoReaction(t.Context(), &Service{Unit: "old.service"}), checkUnit(t.Context(), "old.service"))
	}
	must(t, check("FailureAction=none"))
	must(t, check("ExecStart={ path=/bin/sh ; argv[]=/bin/sh start }"))
	expectError(t, check("FailureAction=reboot"), "would react")
	expectError(t, check("OnFailure=page.service"), "would react")
	expectError(t, check("BoundBy=kafka.service"), "would react")
	expectError(t, check("LoadState=masked"), "masked")
	expectError(t, check("ExecStart={ path="+bin+"/java ; argv[]=java }"), "no such file")
}

func TestAgentUnitSuitsSystemd219(t *testing.T) {
	job := Job{Self: process.Command{Path: "/usr/bin/barnabas"}}
	const want = "[Service]\nExecStart=/usr/bin/barnabas migrate switch --agent \"/my $$state\"\nStartLimitInterval=0\n"
	if text := job.agentUnitText("/my $state"); !strings.Contains(text, want) {
		t.Error(text)
	}
}

func TestTrialUnitAffectsNoOtherService(t *testing.T) {
	got := trialUnitText("[Unit]\nConflicts=kafka.service\n[Service]\nType=notify\nUser=barnabas\nRestart=always\nExecStart=/a\n[Install]\nWantedBy=x\n" +
		"[Service]\nExecStartPre=/bin/systemctl \\\nstop kafka\nExecStopPost=/page\nExecStart=\nExecStart=/b\n")
	if !strings.HasPrefix(got, "[Service]\nUser=barnabas\nExecStart=/a\nExecStart=\nExecStart=/b\nType=oneshot\n") {
		t.Error(got)
	}
}

func TestSharedBootUnitIsNotTheServersOwn(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	writeScript(t, filepath.Join(bin, "systemctl"), `printf '%s\n' $PROPERTIES; test -n "$PROPERTIES"`)
	for _, c := range []struct {
		unit, properties string
		own              bool
	}{
		{"broker.service", "MainPID=7", true},
		{"broker.service", "MainPID=0 SourcePath=/etc/rc.d/init.d/broker", true},
		{"cp-kafka.service", "MainPID=0", true},
		{"cloud-kafka.service", "MainPID=7", true},
		{"confluent-server.service", "MainPID=0", true},
		{"broker@1.service", "MainPID=0", true},
		{"events.service", "MainPID=7", true},
		{"events.service", "MainPID=0 SourcePath=/etc/init.d/events", true},
		{"provision.service", "MainPID=0", false},
		{"rc-local.service", "MainPID=7", false},
		{"rc.local.service", "MainPID=0 SourcePath=/etc/init.d/rc.local", false},
		{"cloud-final.service", "MainPID=7", false},
		{"google-startup-scripts.service", "MainPID=7", false},
	} {
		t.Setenv("PROPERTIES", c.properties)
		unit, err := ownUnit(t.Context(), c.unit)
		if err != nil || (unit == c.unit) != c.own {
			t.Errorf("%+v: %q, %v", c, unit, err)
		}
	}
	t.Setenv("PROPERTIES", "")
	_, err := ownUnit(t.Context(), "")
	must(t, err)
	_, err = ownUnit(t.Context(), "broker.service")
	expectError(t, err, "systemctl show")
}

func TestLinkedUnitIsDisabledWithoutLosingItsFile(t *testing.T) {
	dir := t.TempDir()
	links := map[string]bool{"kafka.service": true, "zk@.service": true, "a.target.wants/other.service": true, // by whether they stay
		"a.target.wants/kafka.service": false, "b.service.requires/kafka.service": false}
	for link := range links {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, link)), 0o700))
		must(t, os.Symlink("/opt/kafka/unit", filepath.Join(dir, link)))
	}
	must(t, os.WriteFile(filepath.Join(dir, "plain.service"), nil, 0o600))
	for unit, want := range map[string]bool{"kafka.service": true, "zk@1.service": true, "plain.service": false, "packaged@1.service": false} {
		if isLinkedUnit(dir, unit) != want {
			t.Errorf("%s: linked is not %t", unit, want)
		}
	}
	must(t, removeEnablingLinks(dir, "kafka.service"))
	for link, stays := range links {
		_, err := os.Lstat(filepath.Join(dir, link))
		if (err == nil) != stays {
			t.Errorf("%s: %v", link, err)
		}
	}
}
