package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// scenario drives a classic group against one broker and records the responses in a transcript, for
// comparison with Apache Kafka. Each member has its own connection, and generated member IDs are
// recorded as the members' names. The scenarios of other protocols embed it.
type scenario struct {
	t        testing.TB
	addr     string
	kafka    *reference.Server // nil if the server is barnabas
	versions map[int16]int16   // request version by API key
	conns    map[string]*client
	ids      map[string]string // member id by name
	lines    []string
}

// conn returns a member's connection. Requests that never block use the one named "tool".
func (d *scenario) conn(name string) *client {
	if d.conns[name] == nil {
		d.conns[name] = dial(d.t, d.addr)
	}
	d.conns[name].kafka = d.kafka
	return d.conns[name]
}

// awaitCoordinator waits until the group coordinator has loaded.
func (d *scenario) awaitCoordinator() {
	c := d.conn("tool")
	waitFor(d.t, func() bool {
		return roundTrip[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorKey: "g"}).ErrorCode == 0 &&
			roundTrip[*kmsg.HeartbeatResponse](c, &kmsg.HeartbeatRequest{Group: "other"}).ErrorCode == kerr.UnknownMemberID.Code
	})
}

func (d *scenario) id(name string) string {
	if id, ok := d.ids[name]; ok {
		return id
	}
	return name
}

func (d *scenario) note(format string, args ...any) {
	d.lines = append(d.lines, fmt.Sprintf(format, args...))
}

func (d *scenario) versioned(req kmsg.Request) kmsg.Request {
	req.SetVersion(d.versions[req.Key()])
	return req
}
