package migrate

import (
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

// respondingPort returns the address of a server that sends one response to each connection, and then
// closes its side.
func respondingPort(t *testing.T, response []byte) *net.TCPAddr {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	noError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.AcceptTCP()
			if err != nil {
				return
			}
			// The client reports what it lacks. An unread request would reset the connection.
			_, _ = conn.Write(response)
			_ = conn.CloseWrite()
			_, _ = io.Copy(io.Discard, conn)
			conn.Close()
		}
	}()
	return l.Addr().(*net.TCPAddr)
}

// versionsResponse returns a framed response to ApiVersions whose body has count entries.
func versionsResponse(count int) []byte {
	response := kmsg.ApiVersionsResponse{ApiKeys: make([]kmsg.ApiVersionsResponseApiKey, count)}
	return frameResponse(response.AppendTo(nil))
}

func frameResponse(body []byte) []byte {
	frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))
	return append(binary.BigEndian.AppendUint32(frame, 1), body...)
}

func TestMalformedAPIVersionsAreNoEvidence(t *testing.T) {
	versions := func(response []byte) map[int16]int16 {
		return apiVersions(t.Context(), respondingPort(t, response).String())
	}
	expectEqual(t, versions(versionsResponse(1)), map[int16]int16{0: 0})
	for name, response := range map[string][]byte{
		"no response":    nil,
		"too short":      make([]byte, 8),
		"too long":       versionsResponse(20_000),
		"truncated body": frameResponse([]byte{0, 0, 0, 0, 0, 1}),
	} {
		t.Run(name, func(t *testing.T) { expectEqual(t, versions(response), nil) })
	}
}

func TestReleaseComesFromTheBestEvidence(t *testing.T) {
	const asked, znodes, earlier = "the broker's API versions", "znodes", "an earlier step"
	port := respondingPort(t, versionsResponse(1)).Port
	for name, c := range map[string]struct {
		change func(*Host, *inspection)
		want   string
	}{
		"running broker":     {func(*Host, *inspection) {}, asked},
		"frozen broker":      {func(h *Host, _ *inspection) { h.frozen = true }, znodes},
		"ZooKeeper host":     {func(h *Host, _ *inspection) { h.ZooKeeperOnly = true }, znodes},
		"without cluster ID": {func(_ *Host, in *inspection) { in.cluster.ClusterID = "" }, znodes},
		"stopped": {func(h *Host, in *inspection) {
			h.Config.Listeners = nil
			in.cluster.Brokers = nil
		}, earlier},
		"stopped, and never prepared": {func(h *Host, in *inspection) {
			h.Config.Listeners = nil
			in.cluster.Brokers = nil
			h.record.plan = plan{}
		}, znodes},
	} {
		t.Run(name, func(t *testing.T) {
			h := &Host{Site: &Site{}}
			h.record.plan = plan{Release: "0.9.0.1", Evidence: earlier}
			h.Config.Listeners = []config.Listener{{Host: "127.0.0.1", Port: port}}
			in := inspectionWith(map[id.BrokerID]string{1: "127.0.0.1"})
			in.cluster.ClusterID = "c"
			in.cluster.Evidence = znodes
			c.change(h, in)
			h.newPlanner().planRelease(t.Context(), in)
			expectEqual(t, in.plan.Evidence, c.want)
		})
	}
}
