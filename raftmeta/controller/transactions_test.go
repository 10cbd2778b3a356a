package controller

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// An idle transaction is aborted at its timeout, even across leader changes, and its producer is
// fenced. Each transaction has its own timer. Unused transactional IDs expire.
func TestTransactionsAndIDsExpire(t *testing.T) {
	f := newFixture(t, 1)
	f.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: "d1", Nonce: "newer", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel}}})
	b, _ := f.v.Broker(1)
	f.epoch[1] = b.Epoch
	f.topic("t", 1)
	topic, _ := f.v.Topic("t")
	begin := func(name string, timeout time.Duration) state.Transaction {
		t.Helper()
		r := f.apply(&statepb.Command{Body: &statepb.Command_InitTransactionalId{InitTransactionalId: &statepb.InitTransactionalId{
			Id: name, Producer: -1, Epoch: -1, TimeoutMs: int32(timeout.Milliseconds())}}})
		if r.Code != statepb.Code_OK {
			t.Fatal(r)
		}
		r = f.apply(&statepb.Command{Body: &statepb.Command_AddToTransaction{AddToTransaction: &statepb.AddToTransaction{
			Id: name, Producer: r.Value, Epoch: int32(r.Epoch), Partitions: []*statepb.TopicPartitions{{TopicId: topic.ID[:], Partitions: []int32{0}}}}}})
		if r.Code != statepb.Code_OK {
			t.Fatal(r)
		}
		row, _ := f.v.Transaction(name)
		return *row
	}
	phase := func(name string, want state.TransactionPhase) {
		t.Helper()
		if row, ok := f.v.Transaction(name); !ok || row.Phase != want {
			t.Fatalf("%s: %+v", name, row)
		}
	}
	f.begin(0)
	short, long := begin("short", 10*second), begin("long", time.Minute)
	f.run(9*second, 1)
	phase("short", state.Ongoing)
	f.run(2*second, 1)
	phase("short", state.Aborted)
	phase("long", state.Ongoing)
	if row, _ := f.v.Transaction("short"); row.Producer.Epoch <= short.Producer.Epoch || row.Marker != row.Producer {
		t.Fatalf("its producer was not fenced: %+v", row)
	}
	f.apply(&statepb.Command{Body: &statepb.Command_MarkersWritten{MarkersWritten: &statepb.MarkersWritten{Transactions: []*statepb.WrittenMarkers{{
		Id: "short", Producer: short.Producer.ID, Epoch: int32(short.Producer.Epoch) + 1, Partitions: []*statepb.TopicPartitions{{TopicId: topic.ID[:], Partitions: []int32{0}}}}}}}})

	// The outcome of the command is not known: it is decided again.
	f.now += time.Minute
	f.c.Heard(1, f.epoch[1], f.v.Index(), nil, f.now)
	ds, _ := f.c.Decide(f.now)
	if len(ds) != 1 || ds[0].Command.GetEndTransaction().GetId() != "long" || ds[0].Command.GetEndTransaction().Began != uint64(long.Began) {
		t.Fatal(ds)
	}
	if again, _ := f.c.Decide(f.now); len(again) > 0 {
		t.Fatal("decided twice:", again)
	}
	f.c.Settled(ds[0].ID, nil, f.now)
	f.apply(&statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}) // the next leader's barrier
	f.begin(0)
	f.run(second, 1)
	phase("long", state.Aborted)

	f.c.TransactionalIDExpiry = time.Hour
	f.run(50*time.Minute, 1)
	phase("short", state.Aborted)
	f.run(15*time.Minute, 1)
	if _, ok := f.v.Transaction("short"); ok {
		t.Error("an unused transactional ID did not expire")
	}
	phase("long", state.Aborted) // its marker is not written

	// Even with long IDs, the command fits into one log entry.
	f.c.TransactionalIDExpiry = 100 * time.Hour
	for i := range 40 {
		f.apply(&statepb.Command{Body: &statepb.Command_InitTransactionalId{InitTransactionalId: &statepb.InitTransactionalId{
			Id: fmt.Sprint(i, strings.Repeat("x", 32_000)), Producer: -1, Epoch: -1, TimeoutMs: 1000}}})
	}
	f.run(2*time.Hour, 1)
	f.c.TransactionalIDExpiry = time.Hour
	f.now += time.Minute
	f.c.Heard(1, f.epoch[1], f.v.Index(), nil, f.now)
	if ds, _ := f.c.Decide(f.now); len(ds) != 1 || len(ds[0].Command.GetForgetTransactionalIds().GetIds()) == 0 || proto.Size(ds[0].Command) > 512<<10 {
		t.Errorf("%d commands, the first of %d bytes", len(ds), proto.Size(ds[0].Command))
	}
}

// One scan removes all expired IDs, and follows a dynamic change of the expiry.
func TestExpiryKeepsUpWithLeakedIDs(t *testing.T) {
	f := newFixture(t, 1)
	f.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: "d1", Nonce: "newer", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel}}})
	b, _ := f.v.Broker(1)
	f.epoch[1] = b.Epoch
	f.begin(0)
	const ids = 1000 // several commands' worth
	for i := range ids {
		f.apply(&statepb.Command{Body: &statepb.Command_InitTransactionalId{InitTransactionalId: &statepb.InitTransactionalId{
			Id: fmt.Sprintf("%0500d", i), Producer: -1, Epoch: -1, TimeoutMs: 1000}}})
	}
	scanLeaves := func(want int) {
		t.Helper()
		f.run(forgetEvery+15*second, 1)
		left := 0
		f.v.Transactions(func(*state.Transaction) bool { left++; return true })
		if left != want {
			t.Fatalf("%d IDs are left, want %d", left, want)
		}
	}
	scanLeaves(ids)
	f.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: state.AllBrokers,
		ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{{Name: "transactional.id.expiration.ms", Value: "1000"}}}}})
	scanLeaves(0)
}
