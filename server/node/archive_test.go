package node

import (
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/server/node/archiving"
)

func TestZnodeCannotEnableTieringWithoutAStore(t *testing.T) {
	n := &node{archive: &archiving.Service{}}
	for value, want := range map[string]error{"true": backupapi.ErrNotConfigured, " TRUE": backupapi.ErrNotConfigured, "false": nil} {
		if err := n.checkZnodeSetting("remote.storage.enable", value); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", value, err, want)
		}
	}
	if n.checkZnodeSetting("retention.ms", "soon") == nil {
		t.Error("other settings are not validated")
	}
}
