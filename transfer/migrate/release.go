package migrate

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file finds out which Kafka release is being migrated. In falling precedence, that comes from the flag, from
// the running broker's API versions, or from the znodes, which give only a lower bound and so are not Exact.
// pl.record has the result of an earlier migrate command, and pl.frozen means that a switch has suspended the broker.

const (
	probeTimeout   = 2 * time.Second
	releaseFromCLI = "--source-version"
)

// planRelease determines the source's release from the best evidence available.
func (pl *planner) planRelease(ctx context.Context, in *inspection) {
	p := &in.plan
	use := func(release kafkameta.Release, evidence string, exact bool) {
		p.Release = release
		p.Evidence = evidence
		p.Exact = exact
	}
	use(pl.record.Release, pl.record.Evidence, pl.record.Exact)
	if pl.Release != "" {
		use(pl.Release, releaseFromCLI, true)
	}
	brokerMayRespond := !pl.ZooKeeperOnly && !pl.frozen
	knowsAPIVersions := in.cluster.ClusterID != "" // an older release may log an error for that request
	canAskBroker := brokerMayRespond && knowsAPIVersions
	if canAskBroker && p.Evidence != releaseFromCLI {
		versions := pl.brokerAPIVersions(ctx)
		if len(versions) > 0 {
			use(kafkameta.ReleaseOfAPIs(versions), "the broker's API versions", true)
		}
	}
	// Brokers' registrations are evidence too, and are gone after the stop.
	znodesMayHelp := p.Release == "" || len(in.cluster.Brokers) > 0
	if !p.Exact && znodesMayHelp {
		p.Release, p.Evidence = in.cluster.DetectRelease(pl.Properties)
	}
}

// brokerAPIVersions is apiVersions for the first listener without TLS that responds.
func (pl *planner) brokerAPIVersions(ctx context.Context) map[int16]int16 {
	for _, l := range pl.Config.Listeners {
		if l.TLS != nil {
			continue
		}
		versions := apiVersions(ctx, l.Address())
		if len(versions) > 0 {
			return versions
		}
	}
	return nil
}

// apiVersions returns a broker's highest version of each API, or nil if it does not respond.
func apiVersions(ctx context.Context, addr string) map[int16]int16 {
	conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(5 * probeTimeout))
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID(kafkaext.MigrateID))
	if _, err := conn.Write(formatter.AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)); err != nil {
		return nil
	}
	var header struct{ Size, CorrelationID int32 }
	if binary.Read(conn, binary.BigEndian, &header) != nil || header.Size < 4 || header.Size > 1<<16 {
		return nil
	}
	var response kmsg.ApiVersionsResponse
	body := make([]byte, header.Size-4)
	if _, err := io.ReadFull(conn, body); err != nil || response.ReadFrom(body) != nil {
		return nil
	}
	versions := map[int16]int16{}
	for _, k := range response.ApiKeys {
		versions[k.ApiKey] = k.MaxVersion
	}
	return versions
}

// listening reports whether a connection to addr succeeds.
func listening(ctx context.Context, addr string) bool {
	conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
