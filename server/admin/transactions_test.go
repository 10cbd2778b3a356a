package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Open transactions are exported with their producer ID and age. Completed ones are not.
func TestOpenTransactionsAreShown(t *testing.T) {
	s, index := state.New(), uint64(0)
	do := func(c *pb.Command) *pb.Result {
		t.Helper()
		c.Version, c.Level = 1, state.MinServedLevel
		index++
		e, err := proto.Marshal(&pb.Entry{WallMs: time.Now().Add(-time.Hour).UnixMilli(), Commands: []*pb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		r := s.Apply(id.Index(index), 1, e).Settled[0].Result
		if r.Code != pb.Code_OK {
			t.Fatal(c, r)
		}
		return r
	}
	do(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	for _, name := range []string{"left", "over"} {
		r := do(&pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: &pb.InitTransactionalId{Id: name, Producer: -1, Epoch: -1, TimeoutMs: 1}}})
		do(&pb.Command{Body: &pb.Command_AddToTransaction{AddToTransaction: &pb.AddToTransaction{Id: name, Producer: r.Value, Epoch: int32(r.Epoch)}}})
		if name == "over" {
			do(&pb.Command{Body: &pb.Command_EndTransaction{EndTransaction: &pb.EndTransaction{Id: name, Producer: r.Value, Epoch: int32(r.Epoch)}}})
		}
	}
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(StateMetrics{View: s.View})
	text := samples(t, reg)
	if !strings.Contains(text, "barnabas_transactions_open{} 1\n") || !strings.Contains(text, `barnabas_transaction_open_seconds{producer_id="0",transactional_id="left"} 36`) ||
		strings.Contains(text, `"over"`) {
		t.Error(text)
	}
}
