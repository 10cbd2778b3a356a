package adminops

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestConsoleRequestWithALongStringReachesNoBroker(t *testing.T) {
	req := &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{strings.Repeat("x", state.MaxText+1)}}
	if _, err := new(Pages).Ask(t.Context(), 1, acl.Client{}, req); err == nil || !strings.Contains(err.Error(), "longer than 32767 bytes") {
		t.Errorf("got %v", err)
	}
}
