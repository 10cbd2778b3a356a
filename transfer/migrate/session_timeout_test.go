package migrate

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// dialGranting connects to a ZooKeeper server with maxSessionTimeout=90000.
func dialGranting(_ context.Context, addr string) (net.Conn, error) {
	if addr == "down" {
		return nil, errors.New("connection refused")
	}
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		frame := make([]byte, 100)
		n, _ := server.Read(frame)
		var request jute.ConnectRequest
		_ = request.Decode(frame[4:max(n, 4)])
		response := jute.ConnectResponse{TimeoutMs: min(request.TimeoutMs, 90_000), SessionID: 1, Password: make([]byte, 16)}
		reply, start := jute.BeginFrame(nil)
		_, _ = server.Write(jute.EndFrame(response.Append(reply), start))
	}()
	return client, nil
}

func TestSessionTimeoutIsTheOneThatZooKeeperGranted(t *testing.T) {
	for name, c := range map[string]struct {
		release                      kafkameta.Release
		live                         bool
		inFiles                      int32
		configured, remembered, want string
	}{
		"default of 1.1":              {release: "1.1", live: true, want: "6000"},
		"default of 2.5":              {release: "2.5", live: true, want: "18000"},
		"configured":                  {release: "1.1", live: true, configured: "60000", remembered: "6000", want: "60000"},
		"above ZooKeeper's maximum":   {release: "1.1", live: true, configured: "1000000", want: "90000"},
		"on a ZooKeeper host":         {release: "1.1", inFiles: 30_000, want: "30000"},
		"after Kafka has stopped":     {release: "1.1", configured: "1000000", remembered: "90000", want: "90000"},
		"stopped, and never prepared": {release: "1.1", configured: "1000000", want: "40000"},
	} {
		h := &Host{Site: &Site{}, Properties: map[string]string{kafkaSessionKey: c.configured}}
		h.ZooKeeper = zkclient.Servers{Addrs: []string{"down", "up"}, Dial: dialGranting}
		h.record.Derived = map[string]string{kafkameta.SessionTimeoutKey: c.remembered}
		in := &inspection{
			plan:    plan{Release: c.release, Chroot: "/kafka"},
			cluster: &kafkameta.Cluster{Brokers: []kafkameta.Broker{{ID: 1}}},
			tree: &zkclient.Tree{Live: c.live, Sessions: map[int64]int32{7: c.inFiles, 8: 35_000},
				Nodes: map[string]zkclient.Node{"/kafka/brokers/ids/1": {Session: 7}}},
		}
		got := h.newPlanner().sessionTimeout(t.Context(), in)
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
