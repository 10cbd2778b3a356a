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

// Some clients lose a request if their coordinator refuses the connection, so they must be redirected first.
func TestStoppingControllerRedirectsItsClients(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), harness.Client(t, c.Brokers()))
		if err != nil {
			t.Fatal(err)
		}
		controller := c.Node(int(metadata.ControllerID))
		conn := fixture.DialRaw(t, controller.Kafka)
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			controller.Stop()
		}()
		const interval = 100 * time.Millisecond
		var redirected time.Duration
		for {
			request := kmsg.NewPtrInitProducerIDRequest()
			request.TransactionalID, request.TransactionTimeoutMillis = new("a"), 10_000
			response := request.ResponseKind().(*kmsg.InitProducerIDResponse)
			if conn.RoundTrip(request, response) != nil {
				break
			}
			if response.ErrorCode == kerr.NotCoordinator.Code {
				redirected += interval
			}
			time.Sleep(interval)
		}
		<-stopped
		if redirected < 1500*time.Millisecond {
			t.Errorf("clients got NOT_COORDINATOR for %v", redirected)
		}
	})
}
