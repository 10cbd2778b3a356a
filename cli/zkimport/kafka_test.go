package zkimport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestExposureCheckUsesTheAnonymousDialer(t *testing.T) {
	want := fmt.Errorf("anonymous dialer: %w", ErrLogin) // not retried
	im := New(Config{To: Servers{Addrs: []string{fmt.Sprint("127.0.0.1:", testtool.FreePort(t))}},
		DialAnonymous: func(context.Context, string) (net.Conn, error) { return nil, want }})
	defer im.Close()
	if _, err := im.lostProtection(t.Context(), "/config/users/alice", Node{ACL: []jute.ACL{{Scheme: "sasl"}}}); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}
