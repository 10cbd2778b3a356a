package console

import (
	"context"
	"testing"

	"github.com/barnabas-mq/barnabas/server/admin"
)

func TestCheckupProvesAWrite(t *testing.T) {
	n := newNode(t)
	assertPage(t, "committed", serve(t, n, nil)("/v1/checkup", ""), 200, `"metadataWrite":"committed"`, `"found":[]`)

	// The stall is detected only while the write is pending, so health must be collected after it.
	n = newNode(t)
	n.probe = func() error {
		n.reports[1] = Report{Broker: 2, Reasons: []admin.Reason{{Name: "disk", Detail: "/data is stalled"}}}
		return context.DeadlineExceeded
	}
	assertPage(t, "hung", serve(t, n, nil)("/v1/checkup", ""), 200, `"metadataWrite":"failed"`, `"bad","where":"Metadata"`, `"Broker 2","what":"disk: /data is stalled."`)
}
