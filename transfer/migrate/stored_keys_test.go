package migrate

import (
	"encoding/json"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// These fields have other names than their keys in the files of earlier releases.
func TestKeysOfEarlierReleasesAreRead(t *testing.T) {
	var job switchover.Job
	noError(t, json.Unmarshal([]byte(`{"Gate":{"Source":"/logs"}}`), &job))
	expectEqual(t, job.ControlFiles.Source, "/logs")

	var st stamp
	noError(t, json.Unmarshal([]byte(`{"RanUnfenced":true}`), &st))
	expectEqual(t, st.RanUnguarded, true)

	var offer adoptionOffer
	noError(t, json.Unmarshal([]byte(`{"Share":{"Broker":7}}`), &offer))
	expectEqual(t, offer.Coordinator != nil && offer.Coordinator.Broker == 7, true)

	var summary kafkalog.Summary
	noError(t, json.Unmarshal([]byte(`{"marks":[{}]}`), &summary))
	expectEqual(t, len(summary.Suffixes), 1)
}
