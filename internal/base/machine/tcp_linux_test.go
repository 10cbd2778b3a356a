package machine

import (
	"net"
	"syscall"
	"testing"
)

func TestPeerSocketsProbeAfterOneSecondAndGiveUpAfterTen(t *testing.T) {
	network := ForPeers(TCP())
	ln, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	dialed, err := network.Dial(t.Context(), ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialed.Close()
	accepted, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	for side, nc := range map[string]net.Conn{"dialed": dialed, "accepted": accepted} {
		file, err := nc.(*net.TCPConn).File()
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		option := func(name int) int {
			value, err := syscall.GetsockoptInt(int(file.Fd()), syscall.IPPROTO_TCP, name)
			if err != nil {
				t.Fatal(err)
			}
			return value
		}
		first := option(syscall.TCP_KEEPIDLE)
		last := first + option(syscall.TCP_KEEPCNT)*option(syscall.TCP_KEEPINTVL)
		if first != 1 || last != 10 {
			t.Errorf("the %s socket probes after %d s, and gives up after %d s", side, first, last)
		}
	}
}
