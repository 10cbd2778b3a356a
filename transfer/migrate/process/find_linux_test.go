package process

import (
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
)

func TestAcceptedConnectionIsNoListener(t *testing.T) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	must(t, err)
	client, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	defer client.Close()
	accepted, err := l.Accept()
	must(t, err)
	defer accepted.Close()
	must(t, l.Close())
	_, err = Listening(t.Context(), l.Addr().String())
	if !errors.Is(err, ErrNone) {
		t.Errorf("got %v", err)
	}
}

func TestListenerIsFoundOnlyAtItsOwnAddresses(t *testing.T) {
	for _, c := range []struct {
		bound, sought string
		found         bool
	}{
		{"127.0.0.1", "127.0.0.1", true}, {"127.0.0.1", "127.0.0.2", false},
		{"127.0.0.1", "", true}, {"127.0.0.1", "0.0.0.0", true}, {"0.0.0.0", "127.0.0.2", true},
	} {
		l, err := net.Listen("tcp4", c.bound+":0")
		must(t, err)
		p, err := Listening(t.Context(), fmt.Sprint(c.sought, ":", l.Addr().(*net.TCPAddr).Port))
		must(t, l.Close())
		if found := err == nil && p.PID == os.Getpid(); found != c.found {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
