package backup

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// withoutBackup is the metadata of a cluster that owns no backup. A proposal panics.
type withoutBackup struct{ Proposer }

func (withoutBackup) View() *state.View { return state.New().View() }

func TestOnlyTheOwnerRepairsABackup(t *testing.T) {
	objects := storetest.New()
	l := &leader{views: withoutBackup{}, store: objects}
	_, err := l.handle(t.Context(), backupapi.Verify, backupapi.Request{Repair: true})
	if err == nil || !strings.Contains(err.Error(), "omit --repair") || len(objects.Keys("")) > 0 {
		t.Errorf("got the error %v and the objects %v", err, objects.Keys(""))
	}
}
