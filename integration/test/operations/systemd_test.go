//go:build release

// CI leaves out tests that check the binary in real time.

package operations

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// A node notifies systemd when it can be initialized, what it waits for, and when it serves and
// stops.
func TestSystemdNotifications(t *testing.T) {
	dir, err := os.MkdirTemp("", "notify") // t.TempDir is too long for the name of a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "socket"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	awaitNotification := func(want string) {
		t.Helper()
		if err := socket.SetReadDeadline(time.Now().Add(harness.StartLimit)); err != nil {
			t.Fatal(err)
		}
		for said := make([]byte, 64<<10); ; {
			n, err := socket.Read(said)
			if err != nil {
				t.Fatalf("no notification %q: %v", want, err)
			}
			if strings.HasPrefix(string(said[:n]), want) {
				return
			}
		}
	}
	t.Setenv("NOTIFY_SOCKET", socket.LocalAddr().String())
	one := harness.Prepare(t, harness.Options{Joined: true}).Node(1)
	one.Start()
	awaitNotification("READY=1")
	awaitNotification("STATUS=this node belongs to no cluster yet: run `barnabas cluster init`")
	one.Init()
	awaitNotification("STATUS=serves clients")
	one.Stop()
	awaitNotification("STOPPING=1")
}
