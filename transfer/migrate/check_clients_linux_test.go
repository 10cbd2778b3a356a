package migrate

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestCheckNamesTheToolsThatCannotReadTheOffsetsTopic(t *testing.T) {
	t.Parallel()
	const nothing, onlyOffsets = "Kafka 0.8.2 cannot read __consumer_offsets", "but not its group metadata"
	for release, want := range map[kafkameta.Release][]string{"0.8.2.2": {nothing}, "0.9.0.1": {onlyOffsets}, "0.10.1": nil} {
		h, _ := loneBroker(t)
		h.Release = release
		report, err := h.Check(t.Context())
		noError(t, err)
		expectOnly(t, report.Findings.String(), []string{nothing, onlyOffsets}, want...)
		expectEqual(t, report.Blockers(), 0)
		expectEqual(t, report.Pause.Znodes > 0, true)
	}
}

func TestIdleGroupScriptNamesOnlyIdleGroupsThatTheShellReadsLiterally(t *testing.T) {
	t.Parallel()
	h, z := loneBroker(t)
	for name, idle := range map[string]time.Duration{"daily": 20 * time.Hour, "daily report": 90 * time.Hour, "a": 50 * time.Hour, "b": 70 * time.Hour} {
		putZnode(z, "/consumers/"+name, "")
		z.Tree.Nodes["/consumers/"+name] = zkclient.Node{Mtime: time.Now().Add(-idle).UnixMilli()}
	}
	for release, command := range map[kafkameta.Release]string{"2.3": "rmr", "2.4": "deleteall"} {
		h.Release = release
		script, err := h.IdleGroupScript(t.Context(), 48*time.Hour)
		noError(t, err)
		expectEqual(t, script.String(), command+" /consumers/b\n"+command+" /consumers/a\n")
		expectEqual(t, script.Skipped, []string{"/consumers/daily report"})
	}
	expectEqual(t, z.Written(), nil)
}
