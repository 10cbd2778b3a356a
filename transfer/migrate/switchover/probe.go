package switchover

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// probeTimeout is how long a server may take to respond to one request.
const probeTimeout = 5 * time.Second

// Parts of a ZooKeeper server's response to srvr.
const (
	versionLine = "Zookeeper version"
	notServing  = "not currently serving" // it has no quorum
)

// readiness is what a request reveals about a server. A higher value reveals more.
type readiness int

const (
	silent   readiness = iota // its port is closed, or nothing reads the request
	secured                   // it rejects the request, as a port with TLS or SASL does as soon as it is open
	isolated                  // it responds, but has no quorum or controller yet
	serving
)

// mayServe reports whether the server serves, or responds only on secured ports, which will never reveal more.
func (r readiness) mayServe() bool { return r == serving || r == secured }

// probe sends a request to each advertised client port of an old server, until one that is not secured responds.
func (s *Service) probe(ctx context.Context) readiness {
	probeAt := probeKafka
	if s.isZooKeeper() {
		probeAt = probeZooKeeper
	}
	best := silent
	for _, addr := range s.Addrs {
		if slices.Contains(s.Unadvertised, addr) {
			continue
		}
		best = max(best, probeAt(ctx, addr))
		if best > secured {
			break
		}
	}
	return best
}

func probeZooKeeper(ctx context.Context, addr string) readiness {
	response, responded := roundTrip(ctx, addr, []byte("srvr"), 4096)
	switch {
	case !responded:
		return silent
	case bytes.Contains(response, []byte(notServing)):
		return isolated
	case bytes.Contains(response, []byte(versionLine)):
		return serving
	}
	return secured
}

// probeKafka uses Metadata v0, which every release knows. The response begins with three int32 values:
// its size, the correlation ID and the number of brokers.
func probeKafka(ctx context.Context, addr string) readiness {
	const correlationID, prefixBytes = 1, 12
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID(kafkaext.MigrateID))
	request := formatter.AppendRequest(nil, kmsg.NewPtrMetadataRequest(), correlationID)
	response, responded := roundTrip(ctx, addr, request, prefixBytes)
	switch {
	case !responded:
		return silent
	case len(response) < prefixBytes || binary.BigEndian.Uint32(response[4:]) != correlationID:
		return secured
	case binary.BigEndian.Uint32(response[8:]) == 0:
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
