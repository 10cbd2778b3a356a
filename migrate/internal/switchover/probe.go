package switchover

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// probeTimeout is how long a server may take to respond to one request.
const probeTimeout = 5 * time.Second

// notServing is part of the response of a ZooKeeper server without a quorum.
const notServing = "not currently serving"

// readiness is what a request reveals about a server.
type readiness int

const (
	silent   readiness = iota // its port is closed, or nothing reads the request
	isolated                  // it responds, but has no quorum or controller yet
	serving
)

// probe sends a request to each of an old server's client ports, until one responds.
func (s *Service) probe(ctx context.Context) readiness {
	for _, addr := range s.Addrs {
		var found readiness
		if s.isZooKeeper() {
			found = probeZooKeeper(ctx, addr)
		} else {
			found = probeKafka(ctx, addr)
		}
		if found != silent {
			return found
		}
	}
	return silent
}

func probeZooKeeper(ctx context.Context, addr string) readiness {
	response, responded := roundTrip(ctx, addr, []byte("srvr"), 4096)
	switch {
	case !responded:
		return silent
	case bytes.Contains(response, []byte(notServing)):
		return isolated
	}
	return serving
}

// probeKafka uses Metadata v0, which every release knows. The response begins with three int32 values:
// its size, the correlation ID and the number of brokers.
func probeKafka(ctx context.Context, addr string) readiness {
	request := kmsg.NewRequestFormatter(kmsg.FormatterClientID("barnabas-migrate")).AppendRequest(nil, kmsg.NewPtrMetadataRequest(), 1)
	response, responded := roundTrip(ctx, addr, request, 12)
	switch {
	case !responded:
		return silent
	case len(response) == 12 && binary.BigEndian.Uint32(response[8:]) == 0:
		return isolated
	}
	return serving
}

// roundTrip returns the first bytes of a response. A port with TLS or SASL responds by closing the connection.
func roundTrip(ctx context.Context, addr string, request []byte, limit int64) (response []byte, responded bool) {
	conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, false
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(probeTimeout))
	_, _ = conn.Write(request) // the read fails too
	response, err = io.ReadAll(io.LimitReader(conn, limit))
	return response, len(response) > 0 || !errors.Is(err, os.ErrDeadlineExceeded)
}
