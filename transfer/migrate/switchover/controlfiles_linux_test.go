package switchover

import (
	"errors"
	"io"
	"net"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAwaitPassesOnWaitingConnections(t *testing.T) {
	g := ControlFiles{t.TempDir(), t.TempDir()}
	old, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, errors.Join(err, g.setInterlock()))
	held, fileErr := old.File()
	client, err := net.Dial("tcp", old.Addr().String())
	must(t, errors.Join(err, fileErr))
	_, err = io.WriteString(client, "request")
	must(t, errors.Join(err, client.Close(), old.Close()))

	agent := make(chan error, 1)
	go func() {
		err := until(t.Context(), pauseInterval, func() (bool, error) { return g.nodeReady(), nil })
		agent <- errors.Join(err, process.Sockets{int(held.Fd())}.Send(g.socket()), held.Close(), g.markCommitted())
	}()
	listeners, err := g.Await(t.Context(), func() bool { return true })
	if must(t, errors.Join(err, <-agent)); len(listeners) != 1 {
		t.Fatalf("got %d listeners", len(listeners))
	}
	defer listeners[0].Close()
	conn, err := listeners[0].Accept()
	must(t, err)
	defer conn.Close()
	if got, err := io.ReadAll(conn); string(got) != "request" {
		t.Errorf("read %q, %v", got, err)
	}
}

func TestAwaitFailsAfterAnAbort(t *testing.T) {
	g := ControlFiles{t.TempDir(), t.TempDir()}
	must(t, g.setInterlock())
	if _, err := g.Await(t.Context(), func() bool { return g.clearInterlock() == nil }); err == nil || g.nodeReady() {
		t.Errorf("got %v, and the node counts as ready: %v", err, g.nodeReady())
	}
}
