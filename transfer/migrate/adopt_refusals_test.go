package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// An import deletes the node's metadata, and replaces the plan.
func TestRefusedAdoptionChangesNoFile(t *testing.T) {
	for refusal, obstruct := range map[string]func(*Host, *zktest.Server){
		"barnabas is running": func(h *Host, _ *zktest.Server) {
			var held locks
			t.Cleanup(held.release)
			noError(t, h.lockNode(&held))
		},
		"a switch is in progress":   func(h *Host, _ *zktest.Server) { putFile(t, "", h.disks[0].source, "barnabas_switch_in_progress") },
		"no switch is in progress":  func(h *Host, _ *zktest.Server) { h.frozen = true },
		"already adopted":           func(h *Host, _ *zktest.Server) { noError(t, h.enter(started)) },
		"KRaft or barnabas node":    func(h *Host, _ *zktest.Server) { putFile(t, "node.id=1\n", h.disks[1].source, metaFile) },
		"holds cluster other":       func(_ *Host, z *zktest.Server) { putZnode(z, "/cluster/id", `{"version":"1","id":"other"}`) },
		"broker 2 is still running": func(_ *Host, z *zktest.Server) { registerRunningBroker(t, z) },
	} {
		h := hostIn(t, adopted)
		h.Release = "1.1.1"
		h.ConfigError = errors.New("no listener") // keeps the inspection from searching this machine for servers
		putFile(t, "metadata", h.disks[0].data(raftDir, "log"))
		obstruct(h, withEnsemble(t, h))
		expectRefusal(t, h, h.Adopt, refusal)
	}
}

func TestFirstStartRequiresTheAdoptedBrokerAndLogs(t *testing.T) {
	h := hostIn(t, adopted)
	n := &Node{site: h.Site}
	quiet := slog.New(slog.DiscardHandler)
	start := func(ctx context.Context) (any, error) { return nil, n.FirstStart(ctx, state.Broker{ID: 7}, nil, quiet) }
	expectRefusal(t, h, start, "restore broker.id")
	noError(t, os.RemoveAll(h.disks[0].data(partitionsDir)))
	install := func(ctx context.Context) (any, error) { return nil, n.installLogs(ctx, &adoption{}, quiet) }
	expectRefusal(t, h, install, "are missing")
	putFile(t, "{", h.file(stampFile))
	expectError(t, guardError(h), "is corrupt")
	expectStartGuards(t, h, false)
}

func TestClusterFormsOnlyFromCurrentAndCompleteOffers(t *testing.T) {
	h := hostIn(t, adopted)
	z := withEnsemble(t, h)
	offers := map[id.BrokerID]*adoptionOffer{}
	adopt := func(b id.BrokerID) {
		c, err := kafkameta.Parse(z.Tree, "")
		noError(t, err)
		offers[b] = &adoptionOffer{Cluster: c, Coordinator: &kafkameta.CoordinatorState{}, Node: state.Broker{ID: b, Directory: id.DirectoryID(fmt.Sprint(b))}}
	}
	n := &Node{site: h.Site, exchange: &exchange[adoptionOffer, adoption]{peers: map[id.BrokerID]string{2: "", 1001: ""}}}
	decide := func(ctx context.Context) (*adoption, error) {
		return n.decide(ctx, func(b id.BrokerID) (*adoptionOffer, error) { return offers[b], nil })
	}
	adopt(2)
	z.Tree.Zxid++
	putZnode(z, "/brokers/topics/new", `{"version":1,"partitions":{"0":[1001]}}`)
	adopt(1001)
	expectRefusal(t, h, decide, "after brokers [2] were adopted")
	adopt(2)
	expectRefusal(t, h, decide, "logs are missing")
}

func TestNodeOfAnAbortedSwitchNeverServes(t *testing.T) {
	h := hostIn(t, adopted)
	h.record.Provisional = true
	n := &Node{site: h.Site}
	defer n.Close()
	await := func(ctx context.Context) ([]net.Listener, error) {
		return n.AwaitSwitch(ctx, func() bool { return true })
	}
	expectRefusal(t, h, await, "was aborted")
	expectStartGuards(t, h, false)
}

func TestReleaseOfLinksRefusesBesideTheNode(t *testing.T) {
	h := hostIn(t, adopted)
	var held locks
	defer held.release()
	noError(t, h.lockNode(&held))
	expectRefusal(t, h, func(context.Context) (any, error) { return nil, h.newImporter().releaseLinks() }, "barnabas is running")
}

func TestRefusedSwitchInstructsNoAgent(t *testing.T) {
	for _, c := range []struct {
		host             phase
		agent            switchover.Phase
		resolve, refusal string
	}{
		{rolledBack, switchover.Aborted, "", "not prepared"},
		{started, switchover.Aborted, "", "already adopted"},
		{prepared, switchover.Pausing, "commit", "applies only to a host that has voted"},
		{prepared, switchover.Voted, "commit", "declined"},
	} {
		h := hostIn(t, c.host)
		withEnsemble(t, h)
		o := SwitchOptions{StateDir: t.TempDir(), Resolve: c.resolve, Out: io.Discard, Confirm: func(string) error { return errors.New("declined") }}
		putFile(t, "", o.StateDir, "c-1001", "job.json") // no agent can start from it
		putFile(t, fmt.Sprintf(`{"Phase":%q}`, c.agent), o.StateDir, "c-1001", "status.json")
		expectRefusal(t, h, func(ctx context.Context) (*SwitchReport, error) { return h.Switch(ctx, o) }, c.refusal)
		expectEqual(t, listDir(t, o.StateDir, "c-1001"), []string{"job.json", "status.json"})
	}
}

func TestLaterStartKeepsTheMetadata(t *testing.T) {
	h := hostIn(t, started)
	putFile(t, "metadata", h.disks[0].data(raftDir, "log"))
	before := contentsOf(t, h)
	n := &Node{site: h.Site, exchange: &exchange[adoptionOffer, adoption]{}}
	noError(t, n.FirstStart(t.Context(), state.Broker{}, nil, nil))
	expectEqual(t, contentsOf(t, h), before)
}

func TestExchangeRefusesAnotherBrokerAtAnAddress(t *testing.T) {
	all := startExchanges(t, "s", "s", "s")
	all[0].peers[1] = all[0].peers[2]
	expectWaiting(t, all[0], "broker 2 responds there")
}
