package migrate

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

const retentionOfAll = "brokers/<default>/log.retention.ms"

func TestOverridesOfAllHostsApplyUnlessTheyConflict(t *testing.T) {
	r, agreed := mixedRollback(t)
	propose := func(overrides map[id.BrokerID]kafkameta.Overrides) (*rollbackDecision, error) {
		return r.proposeRollback(t.Context(), func(b id.BrokerID) (*rollbackOffer, error) {
			return &rollbackOffer{Index: 1, Snapshot: agreed.Snapshot, Logs: agreed.Leaders,
				ConfigOverrides: overrides[b]}, nil
		})
	}
	set := kafkameta.Overrides{retentionOfAll: {Value: "5"}}
	d, err := propose(map[id.BrokerID]kafkameta.Overrides{1001: set})
	noError(t, err)
	expectEqual(t, d.Input.Overrides, set)
	_, err = propose(map[id.BrokerID]kafkameta.Overrides{1001: set, 2: {retentionOfAll: {Omit: true}}})
	expectError(t, err, "pass the same flags on every host")
}

func TestHostOffersItsOverrides(t *testing.T) {
	h := servingBroker(t)
	h.ConfigOverrides = kafkameta.Overrides{retentionOfAll: {Value: "5"}}
	run := &rollbackRun{rollback: h.newRollback(), report: h.newRollback().rollbackReport()}
	defer run.close()
	d, _, err := run.agreeOnProposal(t.Context())
	noError(t, err)
	expectEqual(t, d.Input.Overrides, h.ConfigOverrides)
}
