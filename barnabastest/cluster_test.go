package barnabastest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	// memberlist cannot cancel a probe of a stopped node; it ends with its own timeout.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

func TestRecordsSurviveRestarts(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			t.Parallel()
			c := Start(t, Nodes(nodes), Set("num.partitions", "4"))
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			client, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.AllowAutoTopicCreation(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			produced := client.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: 3, Value: []byte("kept")})
			if err := errors.Join(produced.FirstErr(), c.Node(1).Restart(), c.Stop()); err != nil {
				t.Fatal(err)
			}
			for _, addr := range slices.Concat(c.Brokers(), c.ZooKeeper()) {
				if conn, err := net.Dial("tcp", addr); err == nil {
					conn.Close()
					t.Errorf("%s is open after Stop", addr)
				}
			}
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			client.AddConsumeTopics("t")
			var got []*kgo.Record
			for len(got) == 0 && ctx.Err() == nil {
				got = client.PollFetches(ctx).Records()
			}
			if len(got) != 1 || string(got[0].Value) != "kept" {
				t.Errorf("consumed %v", got)
			}
		})
	}
}

func TestCleanup(t *testing.T) {
	var c *Cluster
	if !t.Run("user", func(t *testing.T) { c = Start(t) }) {
		return
	}
	if _, err := os.Stat(c.dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the data directory remains: %v", err)
	}
	if err := c.Start(); err == nil || !strings.Contains(err.Error(), "the cluster is closed") {
		t.Errorf("Start after Close: %v", err)
	}
	if err := c.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
}

// Waiting for a heartbeat timeout would exceed readyTimeout here.
func TestNewNodeElectsItselfImmediately(t *testing.T) {
	Start(t, Set("cluster.heartbeat.timeout.ms", "60000"))
}

func TestInvalidOptions(t *testing.T) {
	for want, option := range map[string]Option{
		"use 1 or 3": Nodes(2), "num.partitons": Set("num.partitons", "2"), "num.partitions": Set("num.partitions", "many"),
		"assigned by the cluster": Set("log.dirs", t.TempDir()),
	} {
		if _, err := New(option); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// BenchmarkStart measures the time until a new cluster is ready.
func BenchmarkStart(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			for b.Loop() {
				c, err := New(Nodes(nodes))
				if err != nil {
					b.Fatal(err)
				}
				b.StopTimer()
				if err := c.Close(); err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
			}
		})
	}
}
