package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A log directory fails under load, stays broken across a restart, and returns. The broker keeps
// serving its other replicas and no record is lost. Metadata reports the offline replicas, and
// other nodes know the directory's replicas even while its broker is down.
func TestLostLogDir(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 3, Struck: true})
		one := c.Node(1)
		second := filepath.Join(filepath.Dir(one.Config), "second")
		one.Configure(map[string]string{"log.dirs": one.Property("log.dirs") + "," + second})
		for _, n := range c.Nodes {
			n.Start()
		}
		c.AwaitServing()
		harness.CreateTopic(t, c.Brokers(), "t", 12, 3, nil)
		var h check.History
		p := harness.Produce(t, c.Brokers(), "t", &h, harness.ProducerOptions{Interval: 50 * time.Millisecond})
		p.AwaitAcks(t, 50)
		admin := kadm.NewClient(harness.Client(t, c.Brokers()))
		// settled waits until DescribeLogDirs, the ISRs and the CLI all reflect whether the second
		// directory is lost.
		settled := func(lost bool) {
			t.Helper()
			testtool.Eventually(t, harness.StartLimit, func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				dirs, err := admin.DescribeBrokerLogDirs(ctx, 1, nil)
				if err != nil {
					return err
				}
				if len(dirs) != 2 || lost != errors.Is(dirs[second].Err, kerr.KafkaStorageError) {
					return fmt.Errorf("log.dirs: %+v", dirs)
				}
				topics, err := admin.ListTopics(ctx, "t")
				if err != nil {
					return err
				}
				whole, offline, want := 0, 0, 12
				if lost {
					want = 6
				}
				for _, p := range topics["t"].Partitions {
					if len(p.ISR) == 3 {
						whole++
					}
					if slices.Equal(p.OfflineReplicas, []int32{1}) {
						offline++
					}
				}
				if whole != want || offline != 12-want {
					return fmt.Errorf("%d partitions have all replicas in sync, want %d; of %d one is offline, want %d", whole, want, offline, 12-want)
				}
				out, err := fixture.RunCLI(t, "", "cluster", "status", "-b", one.Kafka)
				if says := strings.Contains(out, "offline log directory: "+second+" of broker 1, with 6 replicas\n"); err != nil || says != lost {
					return fmt.Errorf("cluster status (%v): %s", err, out)
				}
				for _, command := range []string{"doctor", "health"} {
					out, _ = fixture.RunCLI(t, "", "cluster", command, "-a", one.Admin)
					if once := strings.Count(out, "disk: "+second) == 1 && !strings.Contains(out, "replica failed") && !strings.Contains(out, "logs: "); once != lost {
						return fmt.Errorf("cluster %s: %s", command, out)
					}
				}
				out, err = fixture.RunCLI(t, "", "topic", "describe", "t", "-b", one.Kafka)
				if says := strings.Contains(out, "OFFLINE"); err != nil || says != lost {
					return fmt.Errorf("topic describe (%v): %s", err, out)
				}
				return nil
			})
		}
		// known checks that node 2 lists the replicas of the second directory.
		known := func() error {
			resp, err := harness.HTTP.Get("http://" + c.Node(2).Admin + "/v1/status")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			var status struct {
				Brokers []struct {
					ID   int
					Dirs []struct {
						Path     string
						Replicas []string
					}
				}
			}
			if err := json.NewDecoder(resp.Body).Decode(&status); err != nil {
				return err
			}
			for _, b := range status.Brokers {
				for _, d := range b.Dirs {
					if b.ID == 1 && d.Path == second && len(d.Replicas) == 6 {
						return nil
					}
				}
			}
			return fmt.Errorf("no directory %s of broker 1 with 6 replicas: %+v", second, status)
		}
		settled(false)
		one.Strike("disk=broken\ndir=" + second)
		settled(true)
		fixture.AwaitStatus(t, one, "/readyz", http.StatusOK)
		fixture.AwaitStatus(t, one, "/readyz?insync", http.StatusServiceUnavailable)
		one.Stop()
		testtool.Eventually(t, time.Minute, known)
		one.Start()
		c.AwaitServing()
		settled(true)
		p.AwaitAcks(t, 50)
		one.Strike("")
		one.Stop()
		one.Start()
		c.AwaitServing()
		settled(false)
		if failed := p.Stop(t); len(failed) > 0 {
			t.Errorf("%d records failed, first: %v", len(failed), failed[0])
		}
		final := harness.ReadAll(t, c.Brokers(), "t", "reader")
		h.Fail(t, final, check.NoLoss(h.Acks(), final))
	})
}

// When the only replica restarts without its records, the partition is unavailable and `cluster
// status` fails until an operator forces an unclean election.
func TestStatusShowsLostRecords(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		one := c.Nodes[0]
		harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
		client := harness.Client(t, c.Brokers())
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("kept")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		// status checks that `cluster status` succeeds, or else that it fails with the complaint.
		status := func(complaint string) error {
			out, err := harness.CLI(t.Context(), "", "cluster", "status", "-b", one.Kafka)
			if (err == nil) != (complaint == "") || errors.Is(err, cli.ErrUsage) || !strings.Contains(out, complaint) {
				return fmt.Errorf("cluster status (%v), want the complaint %q: %s", err, complaint, out)
			}
			return nil
		}
		if err := status(""); err != nil {
			t.Fatal(err)
		}
		one.Stop()
		if err := vfs.RemoveAll(one.FS(), filepath.Join(one.Property("log.dirs"), "partitions", "t-0")); err != nil {
			t.Fatal(err)
		}
		one.Start()
		c.AwaitServing()
		testtool.Eventually(t, time.Minute, func() error { return status("unavailable: t-0 at broker 1") })
		if r, err := kadm.NewClient(client).ElectLeaders(t.Context(), kadm.ElectLiveReplica, kadm.TopicsSet{"t": {0: {}}}); err != nil || r["t"][0].Err != nil {
			t.Fatalf("%v %+v", err, r)
		}
		testtool.Eventually(t, time.Minute, func() error { return status("") })
	})
}

// A broker with a full disk reports it in /readyz but stays ready. It accepts records again once
// space is free.
func TestReadyzReportsFullDisk(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Struck: true})
		one := c.Nodes[0]
		harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
		p := harness.Produce(t, c.Brokers(), "t", new(check.History), harness.ProducerOptions{Interval: 100 * time.Millisecond})
		p.AwaitAcks(t, 1)
		one.Strike("disk=full")
		testtool.Eventually(t, time.Minute, func() error {
			return readyzReports(one, http.StatusOK, "is full")
		})
		fixture.AwaitStatus(t, one, "/healthz", http.StatusServiceUnavailable)
		one.Strike("")
		fixture.AwaitStatus(t, one, "/healthz", http.StatusOK)
		p.AwaitAcks(t, 10)
	})
}

// No election can help a partition with one replica, so doctor does not wait for one.
func TestDoctorFailsAsSoonAsAFullDiskBlocksWrites(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Struck: true})
		one := c.Nodes[0]
		harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
		p := harness.Produce(t, c.Brokers(), "t", new(check.History), harness.ProducerOptions{Interval: 100 * time.Millisecond})
		p.AwaitAcks(t, 1)
		one.Strike("disk=full")
		testtool.Eventually(t, time.Minute, func() error {
			return readyzReports(one, http.StatusOK, "is full")
		})
		out, err := harness.CLI(t.Context(), "", "cluster", "doctor", "-a", one.Admin)
		if err == nil || !strings.Contains(out, "ERROR Broker 1: unavailable partitions") {
			t.Errorf("%v:\n%s", err, out)
		}
		one.Strike("")
		p.AwaitAcks(t, 10)
	})
}
