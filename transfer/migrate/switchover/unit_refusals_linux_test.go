package switchover

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// After a reboot, systemd would start neither the guarded Kafka nor the node.
func TestKafkaUnitRequiresANodeUnit(t *testing.T) {
	h := newFakeHost(t)
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	writeScript(t, filepath.Join(bin, "systemctl"), `echo "$1" >>"$0.calls"; echo LoadState=loaded`)
	h.Kafka.Unit = "old.service"
	h.Kafka.UseCommands(":", ":", h.Self) // so that the unit is not looked up in the process's cgroup
	expectError(t, h.Inspect(t.Context(), true), "must run barnabas too")
	calls, err := os.ReadFile(filepath.Join(bin, "systemctl.calls"))
	must(t, errors.Join(err, h.Kafka.Process.CheckRunning()))
	if string(calls) != "show\n" {
		t.Errorf("systemctl was called with %q", calls)
	}
	h.Barnabas.Unit = "node.service"
	must(t, h.Inspect(t.Context(), true))
}
