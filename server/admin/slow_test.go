package admin

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// Clients that stall at any point of a request cannot block /livez. A failed probe would get the
// node restarted.
func TestSlowClientsCannotBlockHealthChecks(t *testing.T) {
	reg := prometheus.NewRegistry()
	reg.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "large", Help: strings.Repeat("x", 1<<20)}))
	const slots = 8
	for kind, sent := range map[string]string{
		"sends nothing":           "",
		"half a line":             "G",
		"a body that never comes": "POST /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n",
		"missing cross-site body": "POST /v1/cluster/token HTTP/1.1\r\nHost: x\r\nSec-Fetch-Site: cross-site\r\nContent-Length: 9\r\n\r\n",
		"half a chunk":            "POST /v1/status HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n9\r\nx",
		"a large body":            "POST /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 9999999\r\n\r\n" + strings.Repeat("x", 20000),
		"no next request":         "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n",
		"unread responses":        strings.Repeat("GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n", 200),
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: reg, MaxConnections: slots})
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() {
				ctx, cancel := context.WithCancel(context.Background())
				cancel()
				c.Stop(ctx)
			}()
			slowClients := 2 * slots
			if sent == "" { // the cheapest attack, so use more connections
				slowClients = 40 * slots
			}
			for i := range slowClients { // several addresses, because of the per-address limit
				from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(2+i/2))}}
				nc, err := from.Dial("tcp", c.Addr().String())
				if err != nil {
					t.Skip("this system has one loopback address:", err)
				}
				defer nc.Close()
				_, _ = nc.Write([]byte(sent))
			}
			client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
			err := error(nil)
			for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				var res *http.Response
				if res, err = client.Get("http://" + c.Addr().String() + "/livez"); err == nil {
					_ = res.Body.Close()
					return
				}
			}
			t.Errorf("/livez stayed unreachable: %v", err)
		})
	}
}

// One address may use at most half of the connection slots.
func TestOneAddressGetsHalfTheConnectionSlots(t *testing.T) {
	c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry(), MaxConnections: 4,
		Routes: map[string]http.HandlerFunc{"GET /long": func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done() // an idle connection could be evicted
		}}})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	served := 0
	for range 4 {
		nc, err := net.Dial("tcp", c.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		_ = nc.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := nc.Write([]byte("GET /long HTTP/1.1\r\nHost: localhost\r\n\r\n")); err != nil {
			continue
		}
		if n, _ := nc.Read(make([]byte, 1)); n == 1 {
			served++
		}
	}
	if served != 2 {
		t.Errorf("%d of 4 connections were served, want 2", served)
	}
}

// Only a complete request protects a connection from eviction, so incomplete ones cannot lock out
// other clients, even at the same address.
func TestIncompleteRequestsAreEvicted(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	c := New(Config{Listen: "127.0.0.1:0", Node: &fakeNode{}, Metrics: prometheus.NewRegistry(), MaxConnections: 4,
		Routes: map[string]http.HandlerFunc{"GET /long": func(http.ResponseWriter, *http.Request) { close(entered); <-leave }}})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	send := func(text string) net.Conn {
		nc, err := net.Dial("tcp", c.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_ = nc.SetDeadline(time.Now().Add(3 * time.Minute))
		_, _ = nc.Write([]byte(text)) // it may have been refused
		return nc
	}
	answered := func(nc net.Conn) bool {
		defer nc.Close()
		n, _ := nc.Read(make([]byte, 1))
		return n == 1
	}
	long := send("GET /long HTTP/1.1\r\nHost: localhost\r\n\r\n")
	<-entered
	evicted := false
	for end := time.Now().Add(time.Minute); !evicted && time.Now().Before(end); { // retry if the body timeout fires before the eviction
		incomplete := send("POST /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n")
		served := false
		for ; !served && time.Now().Before(end); time.Sleep(firstRequestGrace / 4) {
			served = answered(send("GET /livez HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"))
		}
		evicted = !answered(incomplete) && served
	}
	if !evicted {
		t.Error("the incomplete request was not evicted")
	}
	if close(leave); !answered(long) {
		t.Error("the complete request was evicted")
	}
}

func TestLargeResponseReachesASlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		go func() {
			defer server.Close()
			if n, err := (deadlineConn{server}).Write(make([]byte, 1<<20)); n != 1<<20 || err != nil {
				t.Errorf("wrote %d bytes: %v", n, err)
			}
		}()
		for err := error(nil); err == nil; time.Sleep(time.Second) {
			_, err = client.Read(make([]byte, 20_000))
		}
	})
}
