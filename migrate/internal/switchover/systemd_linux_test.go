package switchover

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/migrate/internal/process"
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
