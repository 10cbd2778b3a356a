package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

func TestOnlyMirrorsFetchEveryBatch(t *testing.T) {
	for client, want := range map[string]bool{kafkaext.MirrorPrefix + "dr": true, "app": false} {
		c := &call{}
		c.clientID = client
		h := &partitionHandlers{broker: &broker{}}
		got := h.fetchOptions(c, &kmsg.FetchRequest{Version: 12}, nil)
		if got.EveryBatch != want {
			t.Errorf("client %s: EveryBatch is %t", client, got.EveryBatch)
		}
	}
}
