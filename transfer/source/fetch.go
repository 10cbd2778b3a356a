package source

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// How long a Fetch may go without a response, in addition to the client's request timeout. A source
// that is down is noticed sooner, because its metadata requests fail.
const (
	// slowFetchGrace brings the total to a Java consumer's request.timeout.ms.
	slowFetchGrace = 20 * time.Second
	// delayedFetchGrace is for Kafka before 2.0, which enforces a quota by delaying the response.
	// It charges for an abandoned fetch too, so a client that gives up never receives anything.
	delayedFetchGrace = 10 * time.Minute
)

// fetchTimeouts gives Fetch requests a longer timeout than the others.
type fetchTimeouts struct{ broker kmsg.Requestor }

func (f fetchTimeouts) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if req.Key() == kmsg.Fetch.Int16() {
		req = timedFetch{req}
	}
	return f.broker.Request(ctx, req)
}

type timedFetch struct{ kmsg.Request }

var _ kmsg.TimeoutRequest = timedFetch{}

// Timeout is called by franz-go after it has chosen the version. Quotas came with version 1, and
// from version 8 a throttled response is sent at once (KIP-219).
func (f timedFetch) Timeout() int32 {
	if v := f.GetVersion(); v >= 1 && v < 8 {
		return int32(delayedFetchGrace.Milliseconds())
	}
	return int32(slowFetchGrace.Milliseconds())
}
