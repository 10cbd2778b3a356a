package gc

import (
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func TestExpiryRequiresProofThatAnUnlistedPointIsGone(t *testing.T) {
	for _, op := range []store.Op{store.OpList, store.OpGet} {
		b := newBackup(t)
		b.objects.Before(storetest.Fail(store.ErrDenied, op))
		b.expect(t, b.Expire(t.Context(), Roots{Known: []format.PointInfo{{Round: horizon}}}), store.ErrDenied, 0)
	}
}
