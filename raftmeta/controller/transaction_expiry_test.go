package controller

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestOnlyIdleTransactionalIDsExpire(t *testing.T) {
	for _, dynamic := range []string{"0", "2147483648"} { // both are out of range, so the static setting applies
		f := newFixture(t, 1)
		f.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
			DirectoryId: "d1", Nonce: "newer", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel,
		}}})
		f.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
			Type: "brokers", Name: state.AllBrokers, ZnodeVersion: -1,
			Entries: []*statepb.ConfigEntry{{Name: "transactional.id.expiration.ms", Value: dynamic}},
		}}})
		b, _ := f.v.Broker(1)
		f.epoch[1] = b.Epoch
		f.begin(0)
		f.c.TransactionalIDExpiry = 90 * second
		initialize := func(name string) {
			f.apply(&statepb.Command{Body: &statepb.Command_InitTransactionalId{InitTransactionalId: &statepb.InitTransactionalId{
				Id: name, Producer: -1, Epoch: -1, TimeoutMs: 1000,
			}}})
		}
		initialize("old")
		f.run(50*second, 1)
		initialize("recent")
		f.run(80*second, 1) // past the second scan
		var left []string
		f.v.Transactions(func(t *state.Transaction) bool {
			left = append(left, t.ID)
			return true
		})
		if fmt.Sprint(left) != "[recent]" {
			t.Errorf("with a dynamic expiry of %s, %v are left", dynamic, left)
		}
	}
}
