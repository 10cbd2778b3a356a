package migrate

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// A host without a Version acts as release 0.11.0 does: it sends none, and accepts the others that send none.

const copyTheBinary = "copy the newer binary to every host"

func runOf(h *Host) *rollbackRun {
	rb := h.newRollback()
	return &rollbackRun{rollback: rb, report: rb.rollbackReport()}
}

func TestCoordinatorRefusesTheOfferOfAnotherRelease(t *testing.T) {
	r, agreed := mixedRollback(t)
	r.version = "0.12.0"
	propose := func(versionOf2 string) (*rollbackDecision, error) {
		versions := map[id.BrokerID]string{2: versionOf2, 1001: r.version}
		return r.proposeRollback(t.Context(), func(b id.BrokerID) (*rollbackOffer, error) {
			return &rollbackOffer{Index: 1, Snapshot: agreed.Snapshot, Logs: agreed.Leaders, Version: versions[b]}, nil
		})
	}
	_, err := propose("")
	expectError(t, err, "node 1001 uses 0.12.0 and node 2 uses 0.11.0 or earlier: "+copyTheBinary)
	_, err = propose("0.13.0")
	expectError(t, err, "node 2 uses 0.13.0")
	d, err := propose("0.12.0")
	noError(t, err)
	expectEqual(t, d.Version, "0.12.0")
}

func TestCoordinatorRefusesTheExportOfAnotherRelease(t *testing.T) {
	h := servingBroker(t)
	h.Version = "0.12.0"
	r := runOf(h)
	defer r.close()
	d, _, err := r.agreeOnProposal(t.Context())
	noError(t, err)
	_, err = r.decideCommit(t.Context(), func(id.BrokerID) (*exportOffer, error) { return &exportOffer{Decision: d.ID}, nil })
	expectError(t, err, copyTheBinary)
}

// Release 0.11.0 takes a later one for 0.10.0, and would advise to install itself there.
func TestProblemOfAnEarlierCoordinatorIsReportedAsTheMixOfReleases(t *testing.T) {
	hosts := startExchanges(t, "s", "s")
	hosts[1].update(func() { hosts[1].version = "0.12.0" })
	hosts[0].decide = func(context.Context, func(id.BrokerID) (*[]byte, error)) (*[]byte, error) {
		return nil, errors.New("node 1 has barnabas 0.10.0 or earlier")
	}
	_, errs := agreeAll(t, hosts, "a", "b")
	expectError(t, errs[1], "node 0 uses 0.11.0 or earlier and node 1 uses 0.12.0")
}

// besideEarlierCoordinator returns a run of this release, and the second exchange of its coordinator, which
// commits d unless the run reports a problem.
func besideEarlierCoordinator(t *testing.T, d *rollbackDecision) (*rollbackRun, *exchange[exportOffer, rollbackDecision]) {
	var commits []*exchange[exportOffer, rollbackDecision]
	for _, x := range startExchanges(t, "s", "s") {
		commit := &exchange[exportOffer, rollbackDecision]{
			name: "commit", port: x.port, self: x.self, peers: x.peers, file: x.file, waiting: x.waiting,
		}
		commit.decide = func(_ context.Context, offerOf func(id.BrokerID) (*exportOffer, error)) (*rollbackDecision, error) {
			offer, err := offerOf(1)
			if err == nil && offer.Problem != "" {
				err = errors.New(offer.Problem)
			}
			return d, err
		}
		commit.register()
		commits = append(commits, commit)
	}
	h := hostIn(t, started)
	h.Version = "0.12.0"
	r := runOf(h)
	r.propose = &exchange[rollbackOffer, rollbackDecision]{peers: commits[1].peers}
	r.commit = commits[1]
	return r, commits[0]
}

func TestHostMakesAnEarlierCoordinatorAbort(t *testing.T) {
	d := &rollbackDecision{ID: 2}
	r, coordinator := besideEarlierCoordinator(t, d)
	aborted := make(chan error)
	go func() {
		_, err := coordinator.agree(t.Context(), &exportOffer{Decision: d.ID}, "own")
		aborted <- err
	}()
	_, err := r.exportAndCommit(t.Context(), d, "token")
	expectError(t, err, copyTheBinary)
	expectError(t, <-aborted, copyTheBinary)
	expectEqual(t, exists(r.file(exportDir)), false)
}

func TestUpgradedHostObtainsWhatAnEarlierReleaseHasCommitted(t *testing.T) {
	d := &rollbackDecision{ID: 2}
	r, coordinator := besideEarlierCoordinator(t, d)
	putFile(t, `{"Decision":"2"}`, r.file(stagedFile))
	noError(t, writePacked(coordinator.file, decision[rollbackDecision]{map[id.BrokerID]string{1: fmt.Sprint("token", d.ID)}, d}))
	committed, err := r.exportAndCommit(t.Context(), d, "token")
	noError(t, err)
	expectEqual(t, committed.ID, d.ID)
	expectEqual(t, exists(r.file(stagedFile)), true)
}

func TestTokenOfAnOfferIsThatOfEarlierReleases(t *testing.T) {
	h := servingBroker(t)
	h.Version = "0.12.0"
	r := runOf(h)
	defer r.close()
	_, token, err := r.agreeOnProposal(t.Context())
	noError(t, err)
	offer, err := r.offer(t.Context())
	noError(t, err)
	earlier, err := digest(struct {
		Index    id.Index
		Term     id.Term
		Snapshot []byte
		Logs     map[string]kafkalog.Position
		Voters   []id.DirectoryID `json:",omitempty"`
	}{offer.Index, offer.Term, offer.Snapshot, offer.Logs, offer.Voters}, r.record.Rollback.Peers)
	noError(t, err)
	expectEqual(t, token, earlier)
}

func TestRollbackThatAnEarlierReleaseBeganIsCompleted(t *testing.T) {
	for name, begin := range map[string]func(*rollbackRun) error{
		"proposed":  func(r *rollbackRun) error { _, _, err := r.agreeOnProposal(t.Context()); return err },
		"committed": func(r *rollbackRun) error { _, err := r.agree(t.Context()); return err },
	} {
		t.Run(name, func(t *testing.T) {
			h := servingBroker(t)
			r := runOf(h)
			noError(t, begin(r))
			r.close()
			h.Version = "0.12.0"
			_, err := h.Rollback(t.Context())
			noError(t, err)
			expectRolledBack(t, h)
		})
	}
}

func TestManagedRollbackThatAnEarlierReleaseCommittedIsCompleted(t *testing.T) {
	h := servingBroker(t)
	r := runOf(h)
	d, _, err := r.agreeOnProposal(t.Context())
	noError(t, err)
	_, err = r.stage(t.Context(), d)
	noError(t, err)
	r.close()
	putFile(t, "", h.controlFiles().RollbackInterlock())
	h.Version = "0.12.0"
	noError(t, runStep(t, h, switchover.StepSwap, nil))
	expectRolledBack(t, h)
}

func TestDryRunNamesTheReleaseThatAllHostsNeed(t *testing.T) {
	h := servingBroker(t)
	h.Version = "0.12.0"
	report, err := h.PreviewRollback(t.Context())
	noError(t, err)
	expectMentions(t, report, "release: all hosts must roll back with the same binary; this one is barnabas 0.12.0\n")
}
