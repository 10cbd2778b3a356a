package kafkameta

import (
	"context"
	"encoding/binary"
	"io"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

const negotiationTimeout = 2 * time.Second

// NegotiateSession opens and closes a session, and returns its timeout, or 0 if the server does not respond.
func NegotiateSession(ctx context.Context, servers zkclient.Servers, addr string, wantedMs int32) int32 {
	return connectAndClose(ctx, servers, addr, jute.ConnectRequest{TimeoutMs: wantedMs, Password: make([]byte, 16), HasReadOnly: true})
}

// connectAndClose returns the timeout of the session that it has closed, or 0.
func connectAndClose(ctx context.Context, servers zkclient.Servers, addr string, request jute.ConnectRequest) int32 {
	ctx, cancel := context.WithTimeout(ctx, negotiationTimeout)
	defer cancel()
	conn, err := servers.Dial(ctx, addr)
	if err != nil {
		return 0
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(negotiationTimeout))
	var response jute.ConnectResponse
	err = response.Decode(roundTrip(conn, request.Append))
	if err != nil {
		return 0
	}
	roundTrip(conn, jute.RequestHeader{Xid: 1, Op: jute.OpClose}.Append)
	return response.TimeoutMs
}

// roundTrip sends a ZooKeeper request that has a short response. After an error the response is incomplete.
func roundTrip(conn io.ReadWriter, request func([]byte) []byte) []byte {
	const maxResponse = 1024
	frame, start := jute.BeginFrame(nil)
	_, _ = conn.Write(jute.EndFrame(request(frame), start))
	var size uint32
	_ = binary.Read(conn, binary.BigEndian, &size)
	response, _ := io.ReadAll(io.LimitReader(conn, int64(min(size, maxResponse))))
	return response
}
