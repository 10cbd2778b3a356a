package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	verifier "github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// verdict is what `barnabas verify -o json` prints.
type verdict struct {
	Faults                               []struct{ Rule, What string }
	Acked, Committed, Groups, TopicsMade int
	ZnodeWrites                          int
	Left                                 string
}

func (v verdict) has(rule string) bool {
	for _, f := range v.Faults {
		if f.Rule == rule {
			return true
		}
	}
	return false
}

// verify runs `barnabas verify` concurrently with meanwhile and returns its verdict.
func verify(t *testing.T, meanwhile func(), args ...string) (v verdict, passed bool) {
	t.Helper()
	done := make(chan struct{})
	var out string
	var err error
	go func() {
		defer close(done)
		out, err = fixture.RunCLI(t, "", append([]string{"verify", "-o", "json"}, args...)...)
	}()
	meanwhile()
	<-done
	_, object, _ := strings.Cut(out, "\n{") // it follows the progress report
	if e := json.NewDecoder(strings.NewReader("{" + object)).Decode(&v); e != nil {
		t.Fatalf("verify %v: %v, %v\n%s", args, err, e, out)
	}
	return v, err == nil
}

// startVerifier starts the workload of `barnabas verify` on the cluster.
func startVerifier(t *testing.T, c *harness.Cluster, o verifier.Options) *verifier.Run {
	t.Helper()
	o.Brokers, o.Client, o.Dial = c.Brokers(), []kgo.Opt{kgo.Dialer(harness.Dial)}, harness.Dial
	run, err := verifier.Start(t.Context(), t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return run
}

// verify reports no false positives on barnabas under kills.
func TestVerifyPassesCorrectClusters(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		slowSyncs(c)
		v, passed := verify(t, func() {
			for _, n := range c.Nodes {
				time.Sleep(3 * time.Second) // run load on the healthy cluster between kills
				n.Kill()
				n.Start()
				c.AwaitServing()
			}
		}, "-b", c.Bootstrap(), "-z", c.ZooKeeper(), "--time", "15s", "--replication-factor", "3", "--rate", "75", "--partitions", "3")
		if !passed || v.Groups != 4 || v.Acked < 1000 || v.Committed < 10 || v.ZnodeWrites < 10 || v.TopicsMade < 3 || v.Left != "" {
			t.Errorf("barnabas, whose nodes are killed: %+v", v)
		}
	})
}

// Records deleted during the run are reported as lost.
func TestVerifyFindsLostRecords(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 1})
		admin := kadm.NewClient(harness.Client(t, c.Brokers()))
		v, passed := verify(t, func() {
			testtool.Eventually(t, harness.StartLimit, func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				ends, err := admin.ListEndOffsets(ctx, "verify-2a-records")
				if err != nil {
					return err
				}
				if o, ok := ends.Lookup("verify-2a-records", 0); !ok || o.Err != nil || o.Offset < 20 {
					return errors.New("nothing to delete yet")
				}
				_, err = admin.DeleteRecords(ctx, kadm.Offsets{"verify-2a-records": {0: {Topic: "verify-2a-records", At: 10}}})
				return err
			})
		}, "-b", c.Bootstrap(), "--time", "5s", "--seed", "42", "--rate", "50", "--partitions", "2")
		if passed || !v.has("lost") || v.Left == "" {
			t.Errorf("%+v", v)
		}
	})
}

// If the cluster rejects the workload, verify prints the remedy and leaves no topics behind.
func TestVerifyExplainsSetupFailures(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Properties: map[string]string{
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}})
		admin := kadm.NewClient(harness.Client(t, c.Brokers()))
		for _, only := range []*kadm.ACLBuilder{kadm.NewACLs().TransactionalIDs("verify-1"), kadm.NewACLs().Groups("verify-2-classic")} {
			made, err := admin.CreateACLs(t.Context(), only.ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:another").Operations(kadm.OpAll))
			if err != nil || made[0].Err != nil {
				t.Fatal(made, err)
			}
		}
		harness.CreateTopic(t, c.Brokers(), "verify-3-records", 1, 1, nil)
		for _, run := range []struct{ args, want string }{
			{"--seed 1", "requires all permissions"}, {"--seed 2", "requires all permissions"}, {"--seed 3", "Use another seed"}, {"--replication-factor 3", "start more brokers"},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), harness.StartLimit)
			out, err := harness.CLI(ctx, "", append([]string{"verify", "-b", c.Bootstrap(), "--time", "1h"}, strings.Fields(run.args)...)...)
			if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), run.want) {
				t.Errorf("%s: %v, want %q at once:\n%s", run.args, err, run.want, out)
			}
			cancel()
		}
		testtool.Eventually(t, harness.StartLimit, func() error {
			left, err := admin.ListTopics(t.Context())
			if err == nil && !slices.Equal(left.Names(), []string{"verify-3-records"}) {
				err = errors.New("these are left: " + strings.Join(left.Names(), " "))
			}
			return err
		})
	})
}

// An extra consumer joins and leaves the ZooKeeper-based group until the rebalance count exceeds
// what the other groups' startup explains.
func TestVerifyCountsRebalancesByZooKeeper(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		run := startVerifier(t, c, verifier.Options{ZooKeeper: c.ZooKeeper(), Rate: 10, Keep: true})
		defer run.Abandon(t.Context())
		testtool.Eventually(t, harness.StartLimit, func() error {
			visit, leave := context.WithTimeout(t.Context(), harness.StartLimit)
			defer leave()
			stranger, err := zkconsumer.New(zkconsumer.Config{ZooKeeper: c.ZooKeeper(), Group: "verify-0-zookeeper", Topics: map[string]int{"verify-0-records": 1},
				Dial: harness.DialTimeout, Security: []kgo.Opt{kgo.Dialer(harness.Dial)},
				Handle: func(context.Context, int, *kgo.Record) error { return nil },
				Assigned: func(claims []zkconsumer.Claim) {
					if claims != nil {
						leave()
					}
				}})
			if err == nil {
				err = stranger.Run(visit)
			}
			if n := run.Numbers().Rebalances; n < 5 {
				return fmt.Errorf("%d rebalances; extra consumer: %v", n, err)
			}
			return nil
		})
	})
}

// verify finishes and reports its findings even if no broker responds.
func TestVerifyEndsWhenTheClusterIsGone(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		run := startVerifier(t, c, verifier.Options{Rate: 20, Patience: 100 * time.Millisecond})
		testtool.Eventually(t, harness.StartLimit, func() error {
			if run.Numbers().Acked == 0 {
				return errors.New("nothing is acknowledged")
			}
			return nil
		})
		c.Node(1).Kill()
		var v verifier.Verdict
		var err error
		ended := make(chan struct{})
		go func() { defer close(ended); v, err = run.Finish(t.Context()) }()
		select {
		case <-ended:
		case <-time.After(harness.StartLimit):
			t.Fatal("Finish did not return")
		}
		if err == nil || !strings.Contains(v.String(), "is not known") || !slices.ContainsFunc(v.Faults, func(f check.Fault) bool { return f.Rule == "stands still" }) {
			t.Errorf("%v: %v", err, v)
		}
	})
}
