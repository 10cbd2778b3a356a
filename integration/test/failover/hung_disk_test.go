package failover

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// readyzReports checks the status of /readyz and a part of its body.
func readyzReports(n *harness.Node, status int, text string) error {
	resp, err := (&http.Client{Transport: harness.HTTP.Transport, Timeout: time.Minute}).Get("http://" + n.Admin + "/readyz")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && (resp.StatusCode != status || !strings.Contains(string(body), text)) {
		err = fmt.Errorf("/readyz of node %d: %s: %s", n.ID, resp.Status, body)
	}
	return err
}

func TestControllerWithHungDiskWithdrawsAndReturns(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Struck: true, Proxied: true})
		harness.CreateTopic(t, c.Brokers(), "t", 3, 3, nil)
		harness.AwaitInSync(t, c.Brokers(), "t")
		p := harness.Produce(t, c.Brokers(), "t", new(check.History), harness.ProducerOptions{Interval: 100 * time.Millisecond})
		p.AwaitAcks(t, 10)
		hung := c.Node(harness.Controller(t, c.Brokers()))
		// This client caches its coordinator, and has no topic whose errors would refresh its metadata.
		transactional := harness.Client(t, c.Brokers(), kgo.MetadataMaxAge(time.Hour))
		initProducer := func() error {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = new("idle"), 60_000
			resp, err := req.RequestWith(t.Context(), transactional)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.ErrorCode)
		}
		testtool.Eventually(t, time.Minute, initProducer)
		hung.Strike("disk=hung")
		testtool.Eventually(t, time.Minute, func() error { return readyzReports(hung, http.StatusServiceUnavailable, "is stalled") })
		fixture.AwaitStatus(t, hung, "/healthz", http.StatusServiceUnavailable)
		p.AwaitAcks(t, 30)
		testtool.Eventually(t, time.Minute, initProducer)
		hung.Strike("")
		fixture.AwaitStatus(t, hung, "/readyz?insync", http.StatusOK)
		harness.AwaitInSync(t, c.Brokers(), "t")
		testtool.Eventually(t, time.Minute, func() error {
			_, err := transactional.Broker(int(hung.ID)).Request(t.Context(), kmsg.NewPtrApiVersionsRequest())
			return err
		})
	})
}

// The shutdown waits for the disk. Raft's heartbeats need none, so without a withdrawal nobody would be elected.
func TestControllerWithHungDiskWithdrawsDuringItsShutdown(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Struck: true})
		// Without partitions to transfer, the shutdown ends its tasks before the stall timeout.
		hung := c.Node(harness.Controller(t, c.Brokers()))
		elections := func() (won int) {
			for _, n := range c.Nodes {
				won += n.Logged("controller starts")
			}
			return won
		}
		before := elections()
		hung.Strike("disk=hung-syncs")
		var waiting sync.WaitGroup
		defer waiting.Wait()
		defer hung.Strike("")
		other := harness.Client(t, []string{c.Node(hung.ID%3 + 1).Kafka})
		waiting.Go(func() { // its entry blocks Raft's main loop, and with it a transfer of the leadership
			_, _ = kmsg.NewPtrInitProducerIDRequest().RequestWith(t.Context(), other)
		})
		time.Sleep(time.Second)
		waiting.Go(hung.Stop)
		testtool.Eventually(t, 30*time.Second, func() error {
			if elections() == before {
				return fmt.Errorf("the controller was not replaced:\n%s", hung.Log(5))
			}
			return nil
		})
	})
}

func TestWaitForLeaseIgnoresRefusedConnections(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"cluster.failover.wait.for.lease": "true"}})
		c.Node(3).Kill()
		logged := func(reason string) int { return c.Node(1).Logged(reason) + c.Node(2).Logged(reason) }
		testtool.Eventually(t, time.Minute, func() error {
			if logged("its lease expired") == 0 {
				return fmt.Errorf("no broker was fenced for an expired lease:\n%s", c.Node(1).Log(5))
			}
			return nil
		})
		if logged("its port refuses connections") > 0 {
			t.Error("a broker was fenced before its lease expired")
		}
	})
}
