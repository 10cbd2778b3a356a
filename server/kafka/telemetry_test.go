package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/server/kafka/telemetry"
)

// Decoding one push blocks neither the validation of others nor connection cleanup.
func TestDecodingAPushDoesNotBlockOthers(t *testing.T) {
	h := start(t, nil).handlers.telemetryHandlers
	who := telemetry.Client{Instance: telemetry.InstanceID{1}}
	answers := make(chan int16, 2)
	answer := func() int16 {
		select {
		case code := <-answers:
			return code
		case <-time.After(time.Minute):
			t.Fatal("no push is answered")
			return 0
		}
	}
	h.reading.Lock() // simulates a slow decode
	for conn := range uint64(2) {
		go func() {
			req := kmsg.NewPtrPushTelemetryRequest()
			req.ClientInstanceID, req.SubscriptionID = who.Instance, telemetry.Subscriptions(nil).Of(&who).ID
			answers <- h.pushTelemetry(t.Context(), &call{conn: conn + 1}, req).(*kmsg.PushTelemetryResponse).ErrorCode
		}()
	}
	if code := answer(); code != kerr.ThrottlingQuotaExceeded.Code { // the second push violates the interval
		t.Errorf("error %d", code)
	}
	h.connectionClosed(1)
	h.reading.Unlock()
	if code := answer(); code != 0 {
		t.Errorf("error %d", code)
	}
}
