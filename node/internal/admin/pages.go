package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/console/pages"
	"github.com/barnabas-mq/barnabas/console/schemas"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/filecache"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/jmxexporter"
	"github.com/barnabas-mq/barnabas/internal/mirror/api"
	"github.com/barnabas-mq/barnabas/internal/optional"
	"github.com/barnabas-mq/barnabas/node/config"
	"github.com/barnabas-mq/barnabas/node/internal/archiving"
	"github.com/barnabas-mq/barnabas/node/internal/certs"
	"github.com/barnabas-mq/barnabas/node/internal/clientports"
	"github.com/barnabas-mq/barnabas/node/internal/datadir"
	"github.com/barnabas-mq/barnabas/node/internal/drift"
	"github.com/barnabas-mq/barnabas/node/internal/health"
	"github.com/barnabas-mq/barnabas/node/internal/lifecycle"
	"github.com/barnabas-mq/barnabas/node/internal/limits"
	"github.com/barnabas-mq/barnabas/node/internal/mirroring"
	"github.com/barnabas-mq/barnabas/node/internal/peers"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	// methodAsk forwards a Kafka request. The payload is a JSON forwardedRequest, a newline and the
	// request body. It returns the response body.
	methodAsk = "console.ask"
	// methodHealth returns a JSON pages.Report.
	methodHealth = "console.health"
	// methodHistory takes a pages.Subject and returns []pages.Sample, both as JSON.
	methodHistory = "console.history"
	// methodClients returns a JSON []pages.Client.
	methodClients = "console.clients"
	// methodWatching takes a znode path and returns a JSON zkcompat.Watching.
	methodWatching  = "console.watching"
	consoleClientID = "barnabas-console"
)

// PagesDeps holds the dependencies of Pages.
type PagesDeps struct {
	Config  config.Config
	Log     *slog.Logger
	Clock   clock.Clock
	Dir     *datadir.Dir
	Cluster *cluster.Cluster
	Raft    *raftmeta.Node
	Limits  *limits.Monitor
	Drift   *drift.Service
	Parts   *partition.Manager
	Life    *lifecycle.State
	Peers   *peers.Network
	Certs   *certs.Manager
	Ports   *clientports.Servers
	Health  *health.Monitor
	Archive *archiving.Service
	Mirrors *mirroring.Router

	JMXExporter *jmxexporter.Exporter // may be nil
}

// Pages collects the web console's data from the cluster. A user's query is forwarded as a Kafka
// request to the broker that can serve it, and that broker authorizes it.
type Pages struct {
	PagesDeps
	OldFiles lifecycle.Problem // the disk space that Kafka's files hold after a migration

	history pages.History
	guests  *pages.GuestBook // clients seen in the past
	schemas *schemas.Schemas // nil if the web console is disabled

	measurements atomic.Int32 // running calls of ExplainLag
}

// NewPages registers RPC handlers, so it must be called before the cluster port starts.
func NewPages(d PagesDeps) *Pages {
	pg := &Pages{PagesDeps: d}
	pg.guests = pages.OpenGuestBook(pg.Dir.FS, pg.Dir.ClientsFile(), pg.Health.Clocks.Date, pg.Log.With("component", "console"))
	if pg.Config.AdminListen != "" && pg.Config.Console {
		pg.schemas = schemas.New(schemas.Config{
			Folder:   pg.Config.Schemas,
			Registry: pg.Config.SchemaRegistry,
			FS:       pg.Dir.FS,
			Clock:    pg.Clock,
		})
	}
	pg.Cluster.Handle(methodAsk, pg.handleAsk)
	pg.Cluster.Handle(methodHealth, pg.handleHealth)
	pg.Cluster.Handle(methodHistory, pg.handleHistory)
	pg.Cluster.Handle(methodClients, pg.handleClients)
	pg.Cluster.Handle(methodGuests, pg.handleGuests)
	pg.Cluster.Handle(methodWatching, pg.handleWatching)
	pg.Cluster.Handle(methodStalls, pg.handleStalls)
	return pg
}

type forwardedRequest struct {
	Who          acl.Client
	Key, Version int16
}

var (
	_ pages.Node               = (*Pages)(nil)
	_ pages.MetadataProber     = (*Pages)(nil)
	_ optional.SettingComparer = (*Pages)(nil)
	_ api.Describer            = (*Pages)(nil)
)

func (pg *Pages) View() *state.View { return pg.Raft.View() }
func (pg *Pages) Self() id.BrokerID { return pg.Life.BrokerID() }
func (pg *Pages) SkipsACL() bool    { return pg.Config.ZooKeeperSkipACL }

func (pg *Pages) Decode(ctx context.Context, subject string, p []byte) ([]byte, error) {
	return pg.schemas.JSON(ctx, subject, p)
}

func (pg *Pages) Ask(ctx context.Context, at id.BrokerID, who acl.Client, req kmsg.Request) (kmsg.Response, error) {
	if at == pg.Life.BrokerID() {
		return pg.serveLocally(ctx, who, req)
	}
	return Forward(ctx, pg.Cluster, cluster.ToBroker(at), who, req)
}

// Forward has another node authorize and serve a client's Kafka request.
func Forward(ctx context.Context, port *cluster.Cluster, to cluster.Target, who acl.Client, req kmsg.Request) (kmsg.Response, error) {
	head, err := json.Marshal(forwardedRequest{who, req.Key(), req.GetVersion()})
	if err != nil {
		return nil, err
	}
	b, err := port.CallBulk(ctx, to, methodAsk, req.AppendTo(append(head, '\n')))
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(b)
}

func (pg *Pages) serveLocally(ctx context.Context, who acl.Client, req kmsg.Request) (kmsg.Response, error) {
	kafka := pg.Ports.Kafka()
	if kafka == nil {
		return nil, errors.New("this node is not registered as a broker yet")
	}
	return kafka.Ask(ctx, who, consoleClientID, req)
}

func (pg *Pages) handleAsk(ctx context.Context, _ cluster.Peer, payload []byte) ([]byte, error) {
	head, body, _ := bytes.Cut(payload, []byte("\n"))
	var q forwardedRequest
	if err := json.Unmarshal(head, &q); err != nil {
		return nil, fmt.Errorf("malformed console request: %w", err)
	}
	req := kmsg.RequestForKey(q.Key)
	if req == nil {
		return nil, fmt.Errorf("API key %d is not known", q.Key)
	}
	req.SetVersion(q.Version)
	if err := req.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("malformed console request: %w", err)
	}
	resp, err := pg.serveLocally(ctx, q.Who, req)
	if err != nil {
		return nil, err
	}
	return resp.AppendTo(nil), nil
}

// ProbeMetadata commits an empty Tick, which every feature level applies and which is safe to repeat.
func (pg *Pages) ProbeMetadata(ctx context.Context) error {
	if len(pg.Raft.Members()) == 0 || pg.Health.Removed() != "" {
		return errors.New("it is not a member of a cluster")
	}
	_, err := pg.Raft.ProposeRaw(ctx, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	return err
}

// Reports queries all live and fenced brokers concurrently. Only a fenced broker itself knows which
// of its disks hangs.
func (pg *Pages) Reports(ctx context.Context) []pages.Report {
	out := []pages.Report{pg.report()}
	for b, answer := range peers.Query[pages.Report](ctx, pg.Peers, peers.Request{Method: methodHealth, Fenced: true}) {
		if wrong := (*cluster.Error)(nil); errors.As(answer.Err, &wrong) && wrong.Code == cluster.CodeNoMethod {
			answer.Value = pages.Report{Broker: b, Serves: true, Free: -1} // an older build, only known to be live
		} else if answer.Err != nil {
			answer.Value = pages.Report{Broker: b, Silent: true, Free: -1}
		}
		out = append(out, answer.Value)
	}
	slices.SortFunc(out, func(a, b pages.Report) int { return int(a.Broker) - int(b.Broker) })
	return out
}

// SettingDifferences describes the settings on which the running nodes disagree, by key.
func (pg *Pages) SettingDifferences(ctx context.Context) map[string]string {
	return drift.Differences(pg.Drift.Members(ctx))
}

// Histories collects the samples of all live brokers.
func (pg *Pages) Histories(ctx context.Context, of pages.Subject) [][]pages.Sample {
	subject, _ := json.Marshal(of) // cannot fail
	out := [][]pages.Sample{pg.history.Samples(of)}
	for _, answer := range peers.Query[[]pages.Sample](ctx, pg.Peers, peers.Request{Method: methodHistory, Payload: subject}) {
		out = append(out, answer.Value)
	}
	return out
}

func (pg *Pages) handleHistory(_ context.Context, _ cluster.Peer, subject []byte) ([]byte, error) {
	var of pages.Subject
	if err := json.Unmarshal(subject, &of); err != nil {
		return nil, fmt.Errorf("malformed console request: %w", err)
	}
	return json.Marshal(pg.history.Samples(of))
}

// Clients collects the clients of all live brokers. silent lists those that did not respond or are
// fenced: a fenced broker may still have clients if only its peers cannot reach it.
func (pg *Pages) Clients(ctx context.Context) (all []pages.Client, silent []id.BrokerID) {
	all = pg.clients()
	answers := peers.Query[[]pages.Client](ctx, pg.Peers, peers.Request{Method: methodClients, Bulk: true})
	pg.Raft.View().Brokers(func(b *state.Broker) bool {
		answer, asked := answers[b.ID]
		all = append(all, answer.Value...)
		if answer.Err != nil || !asked && b.Liveness == state.Fenced && b.ID != pg.Life.BrokerID() {
			silent = append(silent, b.ID)
		}
		return true
	})
	return all, silent
}

// Watching collects the watches on path from all live brokers. Failures are ignored, since an
// unresponsive broker soon loses its sessions.
func (pg *Pages) Watching(ctx context.Context, path string) []pages.Watching {
	out := []pages.Watching{pages.Watching(pg.Ports.ZooKeeper.Watching(path))}
	for _, answer := range peers.Query[pages.Watching](ctx, pg.Peers, peers.Request{Method: methodWatching, Payload: []byte(path)}) {
		out = append(out, answer.Value)
	}
	return out
}

func (pg *Pages) handleWatching(_ context.Context, _ cluster.Peer, path []byte) ([]byte, error) {
	return json.Marshal(pg.Ports.ZooKeeper.Watching(string(path)))
}

func (pg *Pages) handleHealth(context.Context, cluster.Peer, []byte) ([]byte, error) {
	return json.Marshal(pg.report())
}

func (pg *Pages) handleClients(context.Context, cluster.Peer, []byte) ([]byte, error) {
	return json.Marshal(pg.clients())
}

func (pg *Pages) clients() (out []pages.Client) {
	if kafka := pg.Ports.Kafka(); kafka != nil {
		for _, c := range kafka.Clients() {
			out = append(out, pagesClient(c))
		}
	}
	return out
}

// report builds this node's health report.
func (pg *Pages) report() pages.Report {
	unready := pg.Health.Unready()
	r := pages.Report{
		Broker:      pg.Life.BrokerID(),
		Serves:      !slices.ContainsFunc(unready, func(r console.Reason) bool { return !r.Serves }),
		Reasons:     append(unready, pg.Health.Unhealthy()...),
		Free:        -1,
		History:     pg.history.Samples(pages.Subject{}),
		Clock:       pg.Clock.Now().UnixMilli(),
		Files:       clientports.OpenFiles(),
		Removed:     pg.Health.Removed(),
		OldFiles:    pg.OldFiles.Text(),
		MaxMetadata: pg.Config.Topics.MaxMetadataBytes,
		MaxZnodes:   pg.Config.ZooKeeperMaxBytes,
		Warnings: slices.Concat(
			pg.Config.Unhonoured,
			filecache.Failures(),
			pg.Certs.Warnings(),
			pg.Health.Risks(),
			pg.Health.Clocks.Warnings(),
			pg.Cluster.Warnings(),
			pg.JMXExporter.Problems(),
		),
	}
	expiring, _ := pg.Health.Expiry.Findings()
	r.Warnings = append(r.Warnings, expiring...)
	r.UncoveredHosts = pg.Health.Expiry.UncoveredHosts()
	r.Limits = pg.Limits.All()
	r.Withheld = pg.Health.Withheld().Findings()
	for _, d := range pg.Health.DiskInfo() {
		r.Disks = append(r.Disks, pages.Disk{Dir: d.Dir, Total: d.Total, Free: d.Usable})
		if d.Usable >= 0 {
			r.Free = max(r.Free, 0) + d.Usable
		}
	}
	return r
}

// RecordHistory samples this node's traffic and consumer lag until ctx ends.
func (pg *Pages) RecordHistory(ctx context.Context) error {
	pg.history.Run(ctx, pg.Clock, pg.measure)
	return nil
}

// measure samples consumer lag and topic traffic for the console's history.
func (pg *Pages) measure() map[pages.Subject]pages.Reading {
	out, stored := map[pages.Subject]pages.Reading{}, pg.Parts.StoredBytes()
	if pg.history.NeedsGroups() {
		out = pg.measureLags()
	}
	for topic, t := range pg.Parts.Traffic() {
		out[pages.Subject{Topic: topic}] = pages.Reading{Written: t.Written, Read: t.Read, Stored: stored[topic]}
	}
	return out
}

func (pg *Pages) measureLags() map[pages.Subject]pages.Reading {
	v, ends := pg.Raft.View(), map[id.TopicPartition]id.Offset{}
	self := pg.Life.BrokerID()
	v.Groups(func(g *state.Group) bool { // partitions that no group reads are not visited
		pages.EachPosition(v, g.Name, func(p state.Position, _ bool) {
			if _, known := ends[p.TopicPartition]; known {
				return
			}
			var marks partition.Marks
			if row, ok := v.Partition(p.Topic, p.Partition); ok && row.Leader == self {
				marks, _ = pg.Parts.Marks(p.Topic, p.Partition) // no lag is reported during a leader change
			}
			ends[p.TopicPartition] = marks.HighWatermark
		})
		return true
	})
	return pages.Lags(v, ends)
}

// DescribeMirrors serves the console's pages.
func (pg *Pages) DescribeMirrors(ctx context.Context, name string) (*api.Response, error) {
	return pg.Mirrors.Do(ctx, name, api.Describe, api.Request{})
}
