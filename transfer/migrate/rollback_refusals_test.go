package migrate

import (
	"bytes"
	"context"
	"errors"
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
)

func TestRollbackRequiresTheAdoptedDisks(t *testing.T) {
	h := reopenHost(t, hostIn(t, started).disks[0].source, t.TempDir())
	expectRefusal(t, h, h.Rollback, "mount its disk")
}

func TestCommittedRollbackRequiresAllItsDisks(t *testing.T) {
	for _, p := range []phase{started, exported} {
		h := reopenHost(t, hostIn(t, p).disks[0].source)
		putFile(t, "", h.file(rollbackFile))
		expectRefusal(t, h, h.Rollback, "2 were adopted")
	}
}

func TestRollbackRequiresTheAdoptedEnsembleWithoutBrokers(t *testing.T) {
	for refusal, obstruct := range map[string]func(*Host, *zktest.Server){
		"broker 2 is still running": func(_ *Host, z *zktest.Server) { registerRunningBroker(t, z) },
		"holds cluster other":       func(_ *Host, z *zktest.Server) { putZnode(z, "/cluster/id", `{"version":"1","id":"other"}`) },
		"bad setting":               func(h *Host, _ *zktest.Server) { h.ConfigError = errors.New("bad setting") },
	} {
		h := hostIn(t, started)
		z := withEnsemble(t, h)
		obstruct(h, z)
		expectRefusal(t, h, h.Rollback, refusal)
		expectEqual(t, z.Written(), nil)
	}
}

// finalState returns metadata in which broker 1001 leads a-0, beside broker 2.
func finalState(t *testing.T) (*state.View, []byte) {
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	im.AddBroker(state.Broker{ID: 2, Directory: "d2"})
	im.AddBroker(state.Broker{ID: 1001, Directory: "d1001"})
	noError(t, im.AddTopic("a", id.TopicID{1}, []state.Partition{{Replicas: []id.BrokerID{1001}, ISR: []id.BrokerID{1001}}}))
	s := im.Finish()
	var snapshot bytes.Buffer
	_, err := s.Snapshot().WriteTo(&snapshot)
	noError(t, err)
	return s.View(), snapshot.Bytes()
}

func TestRollbackRequiresKnownBrokers(t *testing.T) {
	h := hostIn(t, started)
	withEnsemble(t, h)
	view, _ := finalState(t)
	h.Without = []id.BrokerID{1001}
	var findings Findings
	h.newRollback().rollbackPeers(view, &findings)
	expectError(t, findings.Err(), "broker 2 joined after the adoption")
	expectError(t, findings.Err(), "listed in --without")
}

func TestRollbackCommitsOnlyWithEveryLogAndExport(t *testing.T) {
	h := hostIn(t, started)
	z := withEnsemble(t, h)
	x := startExchanges(t, "s")[0]
	h.record.Rollback = &rollbackPort{Peers: map[id.BrokerID]string{2: "", 1001: ""}}
	_, snapshot := finalState(t)
	offer := &rollbackOffer{Index: 1, Snapshot: snapshot}
	propose := func(ctx context.Context) (*rollbackDecision, error) {
		return h.newRollback().proposeRollback(ctx, func(id.BrokerID) (*rollbackOffer, error) { return offer, nil })
	}
	expectRefusal(t, h, propose, "last leader's log of a-0")

	offer.Logs = map[string]kafkalog.Position{"a-0": {}}
	r := &rollbackRun{rollback: h.newRollback(), commit: &exchange[exportOffer, rollbackDecision]{peers: h.record.Rollback.Peers}}
	r.propose = &exchange[rollbackOffer, rollbackDecision]{name: "propose", port: x.port, peers: x.peers, file: h.file(proposalFile), waiting: x.waiting,
		decide: func(ctx context.Context, _ func(id.BrokerID) (*rollbackOffer, error)) (*rollbackDecision, error) {
			return propose(ctx)
		}}
	r.propose.register()
	d, err := r.propose.agree(t.Context(), offer, "token")
	noError(t, err)
	exports := map[id.BrokerID]*exportOffer{2: {Decision: d.ID}}
	commit := func(ctx context.Context) (*rollbackDecision, error) {
		return r.decideCommit(ctx, func(b id.BrokerID) (*exportOffer, error) { return exports[b], nil })
	}
	exports[1001] = &exportOffer{Decision: d.ID, Problem: "disk full"}
	expectRefusal(t, h, commit, "cannot export its logs: disk full")
	exports[1001] = &exportOffer{Decision: d.ID + 1}
	expectRefusal(t, h, commit, "for an earlier attempt")
	exports[1001] = exports[2]
	z.Tree.Unreadable = []string{"/brokers/topics/a"}
	expectRefusal(t, h, commit, "cannot update ZooKeeper")
	expectEqual(t, z.Written(), nil)

	z.Tree.Unreadable = nil
	_, err = commit(t.Context())
	noError(t, err)
	expectEqual(t, z.Written()["/brokers/topics/a/partitions/0/state"], true)
}

func TestSwapRefusesTheExportOfAnotherDecision(t *testing.T) {
	h := hostIn(t, started)
	withEnsemble(t, h)
	noError(t, writeJSON(h.file(stagedFile), stagedExport{Decision: 1}))
	_, snapshot := finalState(t)
	ensemble, err := h.newRollback().readStoppedSource(t.Context())
	noError(t, err)
	d := h.newRollback().newRollbackDecision(snapshot, ensemble, &rollbackPort{}, manualMode)
	d.ID = 2
	r := &rollbackRun{rollback: h.newRollback(), report: h.newRollback().rollbackReport()}
	noError(t, os.Remove(h.disks[0].data(partitionsDir, "a-0", segment)))
	expectError(t, r.beginSwap(t.Context(), d), "no log segment") // so the new export fails
	expectEqual(t, reopenHost(t, h.logDirs()...).record.Phase, started)
	expectEqual(t, exists(h.file(stagedFile)), false)
}

func TestRollbackExportsNoLogOfADeletedNamesake(t *testing.T) {
	h := hostIn(t, started)
	h.record.Node = 1001
	view, _ := finalState(t)
	noError(t, log.WriteMetadata(vfs.OS(), h.disks[0].data(partitionsDir, "a-0"), id.TopicID{2}))
	replicas, err := h.newRollback().localReplicas(view)
	noError(t, err)
	expectEqual(t, []int{len(replicas[0]), len(replicas[1])}, []int{0, 1})
}
