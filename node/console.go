package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/console/pages"
	"github.com/barnabas-mq/barnabas/internal/filecache"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/idle"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file collects the web console's data from the cluster. A user's query is forwarded as a
// Kafka request to the broker that can serve it, and that broker authorizes it.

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
	methodWatching     = "console.watching"
	brokerQueryTimeout = 2 * time.Second // ample for a healthy node
	consoleClientID    = "barnabas-console"
)

type forwardedRequest struct {
	Who          acl.Client
	Key, Version int16
}

// consoleNode adapts the node to pages.Node.
type consoleNode struct{ n *node }

var (
	_ pages.Node           = consoleNode{}
	_ pages.MetadataProber = consoleNode{}
)

func (s consoleNode) View() *state.View { return s.n.raft.View() }
func (s consoleNode) Self() id.BrokerID { return s.n.selfID() }
func (s consoleNode) SkipsACL() bool    { return s.n.cfg.ZooKeeperSkipACL }

func (s consoleNode) Decode(ctx context.Context, subject string, p []byte) ([]byte, error) {
	return s.n.schemas.JSON(ctx, subject, p)
}

func (s consoleNode) Ask(ctx context.Context, at id.BrokerID, who acl.Client, req kmsg.Request) (kmsg.Response, error) {
	if at == s.Self() {
		return s.n.answer(ctx, who, req)
	}
	head, err := json.Marshal(forwardedRequest{who, req.Key(), req.GetVersion()})
	if err != nil {
		return nil, err
	}
	b, err := s.n.cluster.CallBulk(ctx, cluster.ToBroker(at), methodAsk, req.AppendTo(append(head, '\n')))
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(b)
}

func (n *node) answer(ctx context.Context, who acl.Client, req kmsg.Request) (kmsg.Response, error) {
	kafka := n.kafka.Load()
	if kafka == nil {
		return nil, errors.New("this node is no broker yet")
	}
	return kafka.Ask(ctx, who, consoleClientID, req)
}

func (n *node) handleAsk(ctx context.Context, _ cluster.Peer, payload []byte) ([]byte, error) {
	head, body, _ := bytes.Cut(payload, []byte("\n"))
	var q forwardedRequest
	if err := json.Unmarshal(head, &q); err != nil {
		return nil, fmt.Errorf("malformed question of a console: %w", err)
	}
	req := kmsg.RequestForKey(q.Key)
	if req == nil {
		return nil, fmt.Errorf("API key %d is not known", q.Key)
	}
	req.SetVersion(q.Version)
	if err := req.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("malformed question of a console: %w", err)
	}
	resp, err := n.answer(ctx, q.Who, req)
	if err != nil {
		return nil, err
	}
	return resp.AppendTo(nil), nil
}

// ProbeMetadata commits an empty Tick, which every feature level applies and which is safe to repeat.
func (s consoleNode) ProbeMetadata(ctx context.Context) error {
	if len(s.n.raft.Members()) == 0 || s.n.removed() != "" {
		return errors.New("it is not a member of a cluster")
	}
	_, err := s.n.raft.ProposeRaw(ctx, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	return err
}

// Reports queries all live and fenced brokers concurrently.
func (s consoleNode) Reports(ctx context.Context) []pages.Report {
	out := []pages.Report{s.n.health()}
	for b, answer := range queryBrokers[pages.Report](ctx, s, methodHealth, nil) {
		if wrong := (*cluster.Error)(nil); errors.As(answer.err, &wrong) && wrong.Code == cluster.CodeNoMethod {
			answer.value = pages.Report{Broker: b, Serves: true, Free: -1} // an older build, only known to be live
		} else if answer.err != nil {
			answer.value = pages.Report{Broker: b, Silent: true, Free: -1}
		}
		out = append(out, answer.value)
	}
	slices.SortFunc(out, func(a, b pages.Report) int { return int(a.Broker) - int(b.Broker) })
	return out
}

// Histories collects the samples of all live brokers.
func (s consoleNode) Histories(ctx context.Context, of pages.Subject) [][]pages.Sample {
	subject, _ := json.Marshal(of) // cannot fail
	out := [][]pages.Sample{s.n.history.Samples(of)}
	for _, answer := range queryBrokers[[]pages.Sample](ctx, s, methodHistory, subject) {
		out = append(out, answer.value)
	}
	return out
}

func (n *node) handleHistory(_ context.Context, _ cluster.Peer, subject []byte) ([]byte, error) {
	var of pages.Subject
	if err := json.Unmarshal(subject, &of); err != nil {
		return nil, fmt.Errorf("malformed question of a console: %w", err)
	}
	return json.Marshal(n.history.Samples(of))
}

// Clients collects the clients of all live brokers. silent lists those that did not respond or are
// fenced: a fenced broker may still have clients if only its peers cannot reach it.
func (s consoleNode) Clients(ctx context.Context) (all []pages.Client, silent []id.BrokerID) {
	all = s.n.clients()
	answers := queryBrokers[[]pages.Client](ctx, s, methodClients, nil)
	s.View().Brokers(func(b *state.Broker) bool {
		answer, asked := answers[b.ID]
		all = append(all, answer.value...)
		if answer.err != nil || !asked && b.Liveness == state.Fenced && b.ID != s.Self() {
			silent = append(silent, b.ID)
		}
		return true
	})
	return all, silent
}

// Watching collects the watches on path from all live brokers. Failures are ignored, since an
// unresponsive broker soon loses its sessions.
func (s consoleNode) Watching(ctx context.Context, path string) []pages.Watching {
	out := []pages.Watching{pages.Watching(s.n.zk.Watching(path))}
	for _, answer := range queryBrokers[pages.Watching](ctx, s, methodWatching, []byte(path)) {
		out = append(out, answer.value)
	}
	return out
}

func (n *node) handleWatching(_ context.Context, _ cluster.Peer, path []byte) ([]byte, error) {
	return json.Marshal(n.zk.Watching(string(path)))
}

type brokerReply[T any] struct {
	value T
	err   error
}

// queryBrokers calls method on all other live brokers concurrently and decodes the JSON responses.
func queryBrokers[T any](ctx context.Context, s consoleNode, method string, payload []byte) map[id.BrokerID]brokerReply[T] {
	call := s.n.cluster.Call
	if method == methodGuests || method == methodClients { // megabytes would delay heartbeats
		call = s.n.cluster.CallBulk
	}
	out := map[id.BrokerID]brokerReply[T]{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, b := range s.View().RegisteredBrokers() {
		asked := b.Liveness == state.Live || b.Liveness == state.Fenced && method == methodHealth // only a fenced broker itself knows which disk hangs
		if b.ID == s.Self() || !asked {
			continue
		}
		wg.Go(func() {
			ctx, cancel := idle.WithTimeout(ctx, brokerQueryTimeout)
			defer cancel()
			var t brokerReply[T]
			text, err := call(ctx, cluster.ToBroker(b.ID), method, payload)
			if t.err = err; err == nil {
				t.err = json.Unmarshal(text, &t.value)
			}
			mu.Lock()
			defer mu.Unlock()
			out[b.ID] = t
		})
	}
	wg.Wait()
	return out
}

func (n *node) handleHealth(context.Context, cluster.Peer, []byte) ([]byte, error) {
	return json.Marshal(n.health())
}

func (n *node) handleClients(context.Context, cluster.Peer, []byte) ([]byte, error) {
	return json.Marshal(n.clients())
}

func (n *node) clients() (out []pages.Client) {
	if kafka := n.kafka.Load(); kafka != nil {
		for _, c := range kafka.Clients() {
			out = append(out, pagesClient(c))
		}
	}
	return out
}

// health builds this node's health report.
func (n *node) health() pages.Report {
	unready := n.Unready()
	r := pages.Report{Broker: n.selfID(), Serves: !slices.ContainsFunc(unready, func(r console.Reason) bool { return !r.Serves }),
		Reasons: append(unready, n.Unhealthy()...), Free: -1, History: n.history.Samples(pages.Subject{}), Clock: n.clock.Now().UnixMilli(), Files: openFiles(), Removed: n.removed(),
		OldFiles: n.oldFiles.text(), MaxMetadata: n.cfg.Topics.MaxMetadataBytes, MaxZnodes: n.cfg.ZooKeeperMaxBytes, Warnings: slices.Concat(n.cfg.Unhonoured, filecache.Failures(), n.certificateWarnings())}
	r.Withheld = n.withheld().findings()
	for _, d := range n.diskInfo() {
		r.Disks = append(r.Disks, pages.Disk{Dir: d.Dir, Total: d.Total, Free: d.Usable})
		if d.Usable >= 0 {
			r.Free = max(r.Free, 0) + d.Usable
		}
	}
	return r
}

// measure samples consumer lag and topic traffic for the console's history.
func (n *node) measure() map[pages.Subject]pages.Reading {
	v, stored, ends := n.raft.View(), n.parts.StoredBytes(), map[id.TopicPartition]id.Offset{}
	self := n.selfID()
	v.Groups(func(g *state.Group) bool { // partitions that no group reads are not visited
		v.Positions(g.Name, func(p state.Position) {
			if _, known := ends[p.TopicPartition]; known {
				return
			}
			var marks partition.Marks
			if row, ok := v.Partition(p.Topic, p.Partition); ok && row.Leader == self {
				marks, _ = n.parts.Marks(p.Topic, p.Partition) // no lag is reported during a leader change
			}
			ends[p.TopicPartition] = marks.HighWatermark
		})
		return true
	})
	out := pages.Lags(v, ends)
	for topic, t := range n.parts.Traffic() {
		out[pages.Subject{Topic: topic}] = pages.Reading{Written: t.Written, Read: t.Read, Stored: stored[topic]}
	}
	return out
}
