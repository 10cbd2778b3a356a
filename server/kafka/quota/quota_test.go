package quota

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// quotas builds Quotas from metadata in which each entity's producer_byte_rate is its position in
// all, starting at 1.
func quotas(t *testing.T, others map[Kind]float64, all ...Entity) *Quotas {
	t.Helper()
	s := state.New()
	for i, c := range append([]*statepb.Command{{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "clusterclusterclusterc", Level: state.MinServedLevel}}}},
		commands(all)...) {
		c.Version, c.Level = state.CommandVersion, 1
		data, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		if r := s.Apply(id.Index(i+1), 1, data).Settled[0].Result; r.Code != statepb.Code_OK {
			t.Fatal(r)
		}
	}
	return FromView(s.View(), others)
}

func commands(all []Entity) (out []*statepb.Command) {
	for i, e := range all {
		typ, name := e.Row()
		out = append(out, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: typ, Name: name, ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{
			{Name: string(Produced), Value: string(rune('1' + i))}, {Name: string(Consumed), Value: "soon"}, {Name: "SCRAM-SHA-256", Value: "7"}}}}})
	}
	return out
}

// The most specific quota applies, in Kafka's order. A default gives each name its own bucket.
func TestQuotaPrecedence(t *testing.T) {
	order := []Entity{
		{User: "a b", Client: "c/d"}, {User: "a b", Client: Default}, {User: "a b"},
		{User: Default, Client: "c/d"}, {User: Default, Client: Default}, {User: Default},
		{Client: "c/d"}, {Client: Default},
	}
	shares := []Entity{
		{User: "a b", Client: "c/d"}, {User: "a b", Client: "c/d"}, {User: "a b"},
		{User: "a b", Client: "c/d"}, {User: "a b", Client: "c/d"}, {User: "a b"},
		{Client: "c/d"}, {Client: "c/d"},
	}
	for first := range order {
		q := quotas(t, map[Kind]float64{Produced: 99}, order[first:]...)
		if rate, share, ok := q.Of(Produced, "a b", "c/d"); !ok || rate != 1 || share != (Share{Produced, shares[first]}) {
			t.Errorf("most specific entity %+v: rate %v, bucket %+v, found %t", order[first], rate, share, ok)
		}
		if _, _, ok := q.Of(Consumed, "a b", "c/d"); ok {
			t.Error("a non-numeric rate was applied")
		}
	}
	q := quotas(t, map[Kind]float64{Produced: 99}, Entity{User: "somebody"}, Entity{IP: "10.0.0.1"})
	if rate, share, ok := q.Of(Produced, "a b", "c/d"); !ok || rate != 99 || share.Entity != (Entity{Client: "c/d"}) {
		t.Errorf("static default: rate %v, bucket %+v, found %t", rate, share, ok)
	}
}

// A client that honors its throttle times never exceeds its rate plus one window of burst. A client
// that is never idle reaches the full rate.
func TestTokenBucketEnforcesRate(t *testing.T) {
	seed := testtool.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		rate, window := math.Exp(r.Float64()*20), time.Duration(1+r.IntN(20))*time.Second
		begun := time.Unix(1_000_000, 0)
		now, used, last, busy := begun, 0.0, 0.0, r.IntN(2) == 0
		u := Begin(now, rate, window)
		for range 500 {
			last = rate * r.Float64() * 3
			throttleTime := u.Take(now, rate, window, last)
			used += last
			now = now.Add(throttleTime)
			if !busy {
				now = now.Add(time.Duration(r.Int64N(int64(10 * time.Second))))
			}
		}
		limit := rate * (now.Sub(begun) + window).Seconds()
		if used > limit*1.0001 || busy && used < limit*0.9999-last {
			t.Fatalf("used %v of %v with %v a second, busy %t", used, limit, rate, busy)
		}
	}
}

// Bucket keys stay short and distinct for client IDs of any length.
func TestBucketKeysAreBounded(t *testing.T) {
	long := strings.Repeat("c", 30_000)
	for _, q := range []*Quotas{quotas(t, nil, Entity{Client: Default}), quotas(t, nil, Entity{User: Default, Client: Default}), quotas(t, map[Kind]float64{Produced: 1})} {
		_, one, _ := q.Of(Produced, "u", long+"1")
		_, two, _ := q.Of(Produced, "u", long+"2")
		if _, again, ok := q.Of(Produced, one.Entity.User, one.Entity.Client); len(one.Entity.Client) > 255 || one == two || !ok || again != one {
			t.Errorf("key of %d bytes; collides with another ID: %t; stable: %t", len(one.Entity.Client), one == two, ok && again == one)
		}
	}
}
