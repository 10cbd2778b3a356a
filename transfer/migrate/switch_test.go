package migrate

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

func TestOnlyAnAbortedSwitchLosesItsNode(t *testing.T) {
	h := hostIn(t, started)
	interlock := filepath.Join(h.disks[0].source, "barnabas_switch_in_progress")
	h.record.Provisional = true
	noError(t, errors.Join(h.enter(started), os.Mkdir(interlock, 0o755)))
	_, err := h.Finish(t.Context(), confirmed)
	expectError(t, err, "a switch is in progress")
	expectError(t, h.newImporter().releaseLinks(), "a switch is in progress")

	noError(t, os.Rename(interlock, h.controlFiles().CommitMarker()))
	expectError(t, h.newImporter().releaseLinks(), "already adopted")

	noError(t, errors.Join(os.Remove(h.controlFiles().CommitMarker()), h.load()))
	expectError(t, guardError(h), "has not been adopted")
	imported := h.disks[0].work(importDir, "a-0")
	putFile(t, "copy", imported, "00000000000000000009.log")
	noError(t, errors.Join(os.Link(filepath.Join(h.disks[0].source, "a-0", segment), filepath.Join(imported, segment)), h.newImporter().releaseLinks()))
	expectEqual(t, listDir(t, imported), []string{"00000000000000000009.log"})
	expectEqual(t, listDir(t, h.disks[0].data()), []string{lockFile})
	expectEqual(t, listDir(t, h.disks[0].source, "a-0"), []string{segment})
}

func TestCheckReportsWhatTheSwitchRefuses(t *testing.T) {
	h := hostIn(t, prepared)
	var withZooKeeper SwitchOptions
	withZooKeeper.ZooKeeper.Start = "true"
	for _, tc := range []struct {
		plan    plan
		options SwitchOptions
		want    string
	}{
		{plan: plan{SharedEnsemble: true}, want: "other Kafka clusters"},
		{plan: plan{Without: []id.BrokerID{2}}, want: "needs every broker"},
		{options: withZooKeeper, want: "no ZooKeeper server"},
		{want: "cannot identify the running Kafka"},
	} {
		var findings Findings
		recommended := h.checkSwitch(t.Context(), &inspection{plan: tc.plan}, tc.options, &findings)
		if recommended || findings.Blockers() > 0 || !strings.Contains(findings.String(), tc.want) {
			t.Errorf("recommended: %v, with %q; want a warning with %q", recommended, findings, tc.want)
		}
	}
}

func TestFailedImportDoesNotEndTheWaitForACheckpoint(t *testing.T) {
	h := hostIn(t, prepared) // without ZooKeeper, so every import fails
	putFile(t, "", h.disks[0].source, "events-0", "00000000000000000000.log")
	putFile(t, "0\n0\n", h.disks[0].source, logStartFile)
	ctx, cancel := context.WithTimeout(t.Context(), 4*keepUpInterval)
	defer cancel()
	var out strings.Builder
	noError(t, h.newImporter().awaitLogStarts(ctx, 0, &out))
	expectMentions(t, &out, "has not saved its log start offsets")
	expectError(t, ctx.Err(), "deadline")
}

func TestNodeReplacesKafkasProcess(t *testing.T) {
	operator := process.Command{Dir: "/root", Env: []string{"HOME=/root", "BARNABAS_LOG_LEVEL=debug"}}
	kafka := process.Command{Dir: "/opt/kafka", Env: []string{"TZ=UTC", "KAFKA_LOG_DIR=/var/log"}, Rlimits: []process.Rlimit{{Soft: 1, Hard: 2}}}
	node := hostIn(t, prepared).newNodeStartup().nodeService(operator, kafka).Process
	expectEqual(t, node.Dir, kafka.Dir)
	expectEqual(t, node.Rlimits, kafka.Rlimits)
	expectEqual(t, node.Env, []string{"TZ=UTC", "BARNABAS_LOG_LEVEL=debug"})
}

func TestNodeKeepsTheOperatorsVariablesThatItReads(t *testing.T) {
	h := hostIn(t, prepared)
	h.Origin.FileValues = settingsOf("a=${env:IN_FILE} b=${env:ONLY_KAFKA}")
	h.record.Overrides = settingsOf("c=${env:PREPARED}")
	h.Overrides = settingsOf("d=x${env:FLAG}")
	read := strings.Fields("AWS_REGION=1 https_proxy=1 NO_PROXY=1 SSL_CERT_FILE=1 KRB5_CONFIG=1 IN_FILE=1 PREPARED=1 FLAG=1")
	operator := process.Command{Env: append([]string{"FILE=unrelated"}, read...)}
	kafka := process.Command{Env: strings.Fields("ONLY_KAFKA=2 IN_FILE=2 HTTP_PROXY=2")}
	expectEqual(t, h.newNodeStartup().nodeService(operator, kafka).Process.Env, append([]string{"ONLY_KAFKA=2"}, read...))
}

func TestNodeFindsTheOperatorsRelativePaths(t *testing.T) {
	h := hostIn(t, prepared)
	operator := process.Command{Dir: t.TempDir()}
	t.Chdir(operator.Dir)
	putFile(t, "", operator.Dir, "node.pem")
	h.Properties = settingsOf("cluster.certificate=node.pem")
	expectEqual(t, h.newNodeStartup().nodeService(operator, process.Command{Dir: "/opt/kafka"}).Process.Dir, operator.Dir)
}

func TestAbortedSwitchUndoesAnAdoptionWhoseNodeNeverStarted(t *testing.T) {
	h := hostIn(t, adopted)
	h.record.Provisional = true
	noError(t, errors.Join(h.enter(adopted), h.load()))
	expectEqual(t, h.record.Phase, prepared)
}

func TestOnlyAnAdoptedNodeIsPartOfASwitch(t *testing.T) {
	d := hostIn(t, adopted).disks[0]
	expectEqual(t, Switching([]string{d.data()}), false)
	noError(t, os.Mkdir(filepath.Join(d.source, "barnabas_switch_in_progress"), 0o755))
	expectEqual(t, Switching([]string{d.data()}), true)
	expectEqual(t, Switching([]string{filepath.Join(d.source, "other", "data")}), false)
	expectEqual(t, Switching(nil), false)
}

func TestSwitchBeginsOnlyOnAPreparedHostWithoutAnAttemptToFollow(t *testing.T) {
	for _, c := range []struct {
		host            phase
		status, refusal string
	}{
		{"", `{}`, "not prepared"},
		{prepared, `{}`, "bad setting"},
		{prepared, `{"Phase":"committed"}`, "bad setting"}, // that switch was rolled back
	} {
		h := hostIn(t, c.host)
		h.ConfigError = errors.New("bad setting") // the first refusal of a new attempt
		o := SwitchOptions{StateDir: t.TempDir(), Out: io.Discard}
		putFile(t, c.status, o.StateDir, "-0", "status.json")
		_, err := h.Switch(t.Context(), o)
		expectError(t, err, c.refusal)
	}
}

func TestOnlyBrokersTestTheirConnections(t *testing.T) {
	h := hostIn(t, prepared)
	missing := h.file("missing.pem")
	h.AdoptedConfig = func() (config.Config, error) { return config.Config{Certificate: missing}, nil }
	expectError(t, h.testConnections(t.Context()), missing)
	h.ZooKeeperOnly = true
	noError(t, h.testConnections(t.Context()))
}
