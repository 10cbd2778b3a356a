package failover

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/integration/internal/virtual"
)

// discoveryTime lets the gossip broadcasts of a start end. A node that stops during one waits for it first.
const discoveryTime = 5 * time.Second

// Some clients lose a transactional request if their coordinator refuses the connection, so they must be redirected first.
func TestStoppingControllerRedirectsItsClients(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		controller := c.Node(harness.Controller(t, c.Brokers()))
		conn := fixture.DialRaw(t, controller.Kafka)
		initProducer := func() (code int16, err error) {
			request := kmsg.NewPtrInitProducerIDRequest()
			request.TransactionalID, request.TransactionTimeoutMillis = new("a"), 10_000
			response := request.ResponseKind().(*kmsg.InitProducerIDResponse)
			err = conn.RoundTrip(request, response)
			return response.ErrorCode, err
		}
		if code, err := initProducer(); code != 0 || err != nil {
			t.Fatal(code, err)
		}
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			controller.Stop()
		}()
		const interval = 100 * time.Millisecond
		var redirected time.Duration
		for code, err := initProducer(); err == nil; code, err = initProducer() {
			if code == kerr.NotCoordinator.Code {
				redirected += interval
			}
			time.Sleep(interval)
		}
		<-stopped
		if redirected < 1500*time.Millisecond {
			t.Errorf("clients got NOT_COORDINATOR for %v", redirected)
		}

		controller.Start()
		c.AwaitServing()
		time.Sleep(discoveryTime)
		wantPromptStop(t, c.Node(harness.Controller(t, c.Brokers())%3+1))
	})
}

func TestControllerWithoutTransactionsStopsPromptly(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		time.Sleep(discoveryTime)
		wantPromptStop(t, c.Node(harness.Controller(t, c.Brokers())))
	})
}

func wantPromptStop(t *testing.T, n *harness.Node) {
	t.Helper()
	began := time.Now()
	n.Stop()
	if took := time.Since(began); took >= 2*time.Second {
		t.Errorf("node %d took %v of virtual time to stop", n.ID, took)
	}
}
