package lagwatch

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/idle"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// Service feeds periodic samples of the local replicas to the tracker, which knows the age of each group's lag and the
// records that it has skipped, and to the detector, which finds stalled partitions. Only a partition's leader knows
// those, so a lookup asks all leaders. A reset is a consumer's jump after OFFSET_OUT_OF_RANGE.

// methodLogs takes a JSON request, and returns a JSON response.
const methodLogs = "lag.logs"

// maxResets limits the resets that wait for the next sample.
const maxResets = 10_000

// positionsPerRequest is the number of positions with details at which a request takes no further group.
const positionsPerRequest = 50_000

// Deps holds the dependencies of Service.
type Deps struct {
	Clock   clock.Clock
	Cluster *peer.Cluster
	View    func() *state.View
	Parts   *partition.Manager
	Life    *lifecycle.State
	Ports   *clientports.Servers
	Peers   *peers.Network
	Ends    *peers.LogEnds // for the leaders that lack methodLogs

	TopicDefaults map[string]string // the topic settings of the configuration file
}

// Service watches this broker's partitions, and asks the other brokers about theirs. It is safe for concurrent use.
type Service struct {
	Deps
	tracker  tracker
	detector detector

	mu     sync.Mutex
	resets []lag.Reset
}

// New registers RPC handlers, so it must be called before the cluster port starts.
func New(d Deps) *Service {
	s := &Service{Deps: d}
	s.Cluster.Handle(methodLogs, s.handleLogs)
	s.Cluster.Handle(methodGroupLogs, s.handleGroupLogs)
	s.Cluster.Handle(methodMoves, s.handleMoves)
	s.Cluster.Handle(methodStalls, s.handleStalls)
	return s
}

// Run takes samples until ctx ends. It begins when the node serves, because until then its metadata is being replayed.
func (s *Service) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-s.Life.Served:
	}
	beat := clock.NewBeat(s.Clock, sampleInterval)
	defer beat.Stop()
	for {
		s.takeSample(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
			beat.Next()
		}
	}
}

func (s *Service) takeSample(ctx context.Context) {
	s.mu.Lock()
	resets := s.resets
	s.resets = nil
	s.mu.Unlock()
	// The logs are read outside the tracker's lock, so that a hung replica blocks no query.
	replicas := slices.Collect(s.Parts.AllMarks())
	next := &sample{moment: s.moment(), self: s.Life.BrokerID(), replicas: replicas, resets: resets, begin: s.tracker.sampledBegin}
	next.ledLog = func(tp id.TopicPartition) (logRange, bool) { return s.ledLog(next.view, tp) }
	next.movesElsewhere = func(owners []Owner) []Move { return s.movesElsewhere(ctx, owners) }
	s.tracker.observe(next)
	if s.Ports.Kafka() != nil { // otherwise the node leads no partition
		s.detector.check(next)
	}
}

func (s *Service) moment() moment {
	v := s.View()
	fetches := sync.OnceValue(func() map[id.TopicPartition][]fetch {
		all := map[id.TopicPartition][]fetch{}
		if kafka := s.Ports.Kafka(); kafka != nil {
			kafka.LatestFetches(v, func(tp id.TopicPartition, f lag.Fetch) {
				all[tp] = append(all[tp], fetch{client{f.ClientID, f.Host}, f.Lowest, f.Reached})
			})
		}
		return all
	})
	return moment{now: s.Clock.Boot(), date: time.Now(), view: v, fetches: fetches, owners: newAttribution(v)}
}

// ledLog returns false for a partition that this broker does not serve as the leader.
func (s *Service) ledLog(v *state.View, tp id.TopicPartition) (logRange, bool) {
	if row, ok := v.Partition(tp.Topic, tp.Partition); !ok || row.Leader != s.Life.BrokerID() {
		return logRange{}, false
	}
	stable, stableErr := s.Parts.ListOffset(tp.Topic, tp.Partition, partition.TimestampLatest, -1, partition.ReadCommitted)
	offsets, err := s.Parts.Marks(tp.Topic, tp.Partition)
	return logRange{offsets.LogStart, stable.Offset, offsets.HighWatermark}, err == nil && stableErr == nil
}

// NoteReset implements kafka.Deps.OffsetReset.
func (s *Service) NoteReset(r lag.Reset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.resets) < maxResets {
		s.resets = append(s.resets, r)
	}
}

// Timings gives each group the age of the oldest record that it has yet to process, and its count of skipped records,
// in the partitions that this broker leads.
func (s *Service) Timings() []groupcoord.LagTiming { return s.tracker.timings(new(s.moment())) }

type request struct {
	Partitions map[string][]int32 // by topic
	Groups     [][]byte           // whose details are wanted; a name need not be valid UTF-8
	OnlyAges   bool               `json:",omitempty"` // the groups' lag in seconds is wanted instead
}

type response struct {
	Ranges  map[string][]id.Offset // the log start and the high watermark of each requested partition; -1: unknown
	Details []detail

	Ages    []groupAge `json:",omitempty"`
	HasAges bool       `json:",omitempty"` // nodes up to version 0.11.0 ignore OnlyAges
}

type detail struct {
	Group     []byte
	ZooKeeper bool `json:",omitempty"`
	id.TopicPartition
	groupcoord.LagDetail
}

// Lookup implements groupcoord.LagLookup.
func (s *Service) Lookup(ctx context.Context, v *state.View, groups []string) *groupcoord.LagLogs {
	return s.lookup(ctx, v, groups, true)
}

// LookupLag is Lookup for callers that need only the lag. It may omit skipped records.
func (s *Service) LookupLag(ctx context.Context, v *state.View, groups []string) *groupcoord.LagLogs {
	return s.lookup(ctx, v, groups, false)
}

// OwnLogs is LookupLag for all groups, in the partitions that this broker leads.
func (s *Service) OwnLogs(v *state.View) *groupcoord.LagLogs {
	var groups []string
	for g := range v.Groups {
		groups = append(groups, g.Name)
	}
	logs := &groupcoord.LagLogs{}
	for _, req := range requestsFor(v, groups, false)[s.Life.BrokerID()] {
		addResponse(logs, req, s.respond(req))
	}
	return logs
}

func (s *Service) lookup(ctx context.Context, v *state.View, groups []string, everything bool) *groupcoord.LagLogs {
	return askLeaders(ctx, requestsFor(v, groups, everything), s.ask)
}

// askFunc is Service.ask.
type askFunc func(context.Context, id.BrokerID, request) response

// askLeaders sends each leader its requests one after another. The timeout applies to each request, so the number of groups
// does not make a leader look unreachable. If one fails, all partitions of that leader stay unmeasured, because a lag
// that lacks its details would be wrong.
func askLeaders(ctx context.Context, requests map[id.BrokerID][]request, ask askFunc) *groupcoord.LagLogs {
	var mu sync.Mutex
	var wg sync.WaitGroup
	logs := &groupcoord.LagLogs{}
	for leader, own := range requests {
		wg.Go(func() {
			responses := make([]response, len(own))
			for i, req := range own {
				responses[i] = askBriefly(ctx, leader, req, ask)
				if responses[i].Ranges == nil {
					return
				}
			}
			mu.Lock()
			defer mu.Unlock()
			for i, req := range own {
				addResponse(logs, req, responses[i])
			}
		})
	}
	wg.Wait()
	return logs
}

// askBriefly returns an empty response after peers.QueryTimeout, even if ask blocks on a hung replica of this node.
func askBriefly(ctx context.Context, leader id.BrokerID, req request, ask askFunc) response {
	ctx, cancel := idle.WithTimeout(ctx, peers.QueryTimeout)
	defer cancel()
	result := make(chan response, 1)
	go func() { result <- ask(ctx, leader, req) }()
	select {
	case resp := <-result:
		return resp
	case <-ctx.Done():
		return response{}
	}
}

// requestsFor returns the requests for each leader of a topic that counts for one of the groups.
// Unless everything is set, it asks for a group's details only if the group lacks a commit in some partition,
// whose lag then counts from its begin.
func requestsFor(v *state.View, groups []string, everything bool) map[id.BrokerID][]request {
	topics, walker := groupcoord.TopicSet{}, groupcoord.LagWalker{View: v}
	var batches [][][]byte // the full lists for request.Groups
	var detailed [][]byte
	detailedPositions := 0
	for _, name := range groups {
		g, exists := v.Group(name)
		if !exists {
			continue
		}
		needsDetails, positions := everything, 0
		for _, side := range walker.Sides(g) {
			positions += len(side.Partitions)
			for topic, partitions := range side.EachTopic {
				topics[topic] = true
				needsDetails = needsDetails || slices.ContainsFunc(partitions, func(p groupcoord.LagPartition) bool { return p.Committed < 0 })
			}
		}
		if !needsDetails || positions == 0 {
			continue
		}
		if detailedPositions >= positionsPerRequest {
			batches, detailed, detailedPositions = append(batches, detailed), nil, 0
		}
		detailed, detailedPositions = append(detailed, []byte(name)), detailedPositions+positions
	}
	batches = append(batches, detailed)
	requests := map[id.BrokerID][]request{}
	for leader, partitions := range partitionsByLeader(v, topics) {
		for _, batch := range batches {
			requests[leader] = append(requests[leader], request{Partitions: partitions, Groups: batch})
		}
	}
	return requests
}

// partitionsByLeader returns request.Partitions for each leader of the topics.
func partitionsByLeader(v *state.View, topics groupcoord.TopicSet) map[id.BrokerID]map[string][]int32 {
	all := map[id.BrokerID]map[string][]int32{}
	for topic := range topics {
		v.Partitions(topic, func(n int32, p *state.Partition) bool {
			if all[p.Leader] == nil {
				all[p.Leader] = map[string][]int32{}
			}
			all[p.Leader][topic] = append(all[p.Leader][topic], n)
			return true
		})
	}
	delete(all, id.NoBroker)
	return all
}

func addResponse(logs *groupcoord.LagLogs, req request, resp response) {
	for topic, partitions := range req.Partitions {
		offsets := resp.Ranges[topic]
		if len(offsets) != 2*len(partitions) {
			continue
		}
		for i, n := range partitions {
			logs.SetRange(id.TopicPartition{Topic: topic, Partition: n}, groupcoord.LogRange{Start: offsets[2*i], End: offsets[2*i+1]})
		}
	}
	for _, d := range resp.Details {
		if slices.Contains(req.Partitions[d.Topic], d.Partition) { // a former leader may remember the position too
			logs.SetDetail(groupcoord.LagKey{Group: string(d.Group), ZooKeeper: d.ZooKeeper, TopicPartition: d.TopicPartition}, d.LagDetail)
		}
	}
}

// ask returns an empty response if the leader fails, which leaves its partitions unmeasured.
func (s *Service) ask(ctx context.Context, leader id.BrokerID, req request) (resp response) {
	if leader == s.Life.BrokerID() {
		return s.respond(req)
	}
	payload, _ := json.Marshal(req) // strings and numbers always encode
	text, err := s.Cluster.CallBulk(ctx, peer.ToBroker(leader), methodLogs, payload)
	if peer.CodeOf(err) == peer.CodeNoMethod {
		return s.askOldLeader(ctx, req)
	}
	if err != nil || json.Unmarshal(text, &resp) != nil {
		return response{}
	}
	return resp
}

// askOldLeader gets the high watermarks from a node of release 0.10.0, which reports no log starts.
func (s *Service) askOldLeader(ctx context.Context, req request) response {
	var asked []id.TopicPartition
	for topic, partitions := range req.Partitions {
		for _, n := range partitions {
			asked = append(asked, id.TopicPartition{Topic: topic, Partition: n})
		}
	}
	resp := response{Ranges: map[string][]id.Offset{}}
	for i, end := range s.Ends.Lookup(ctx, asked) {
		resp.Ranges[asked[i].Topic] = append(resp.Ranges[asked[i].Topic], -1, end)
	}
	return resp
}

func (s *Service) respond(req request) response {
	if req.OnlyAges {
		return response{Ages: s.tracker.ages(new(s.moment()), req.Groups), HasAges: true}
	}
	resp := response{Ranges: map[string][]id.Offset{}}
	hasRecords := map[id.TopicPartition]bool{}
	for topic, partitions := range req.Partitions {
		offsets := make([]id.Offset, 0, 2*len(partitions))
		for _, n := range partitions {
			marks, err := s.Parts.Marks(topic, n)
			if err != nil { // it no longer leads, or does not serve yet
				marks = partition.Marks{LogStart: -1, HighWatermark: -1}
			}
			offsets = append(offsets, marks.LogStart, marks.HighWatermark)
			hasRecords[id.TopicPartition{Topic: topic, Partition: n}] = marks.HighWatermark > marks.LogStart
		}
		resp.Ranges[topic] = offsets
	}
	var groups []string
	for _, name := range req.Groups {
		groups = append(groups, string(name))
	}
	for key, d := range s.tracker.details(new(s.moment()), groups) {
		if hasRecords[key.TopicPartition] || d.Skipped != nil {
			resp.Details = append(resp.Details, detail{[]byte(key.Group), key.ZooKeeper, key.TopicPartition, d})
		}
	}
	return resp
}

func (s *Service) handleLogs(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var req request
	err := json.Unmarshal(payload, &req)
	if err != nil {
		return nil, fmt.Errorf("malformed request for the logs of groups: %w", err)
	}
	return json.Marshal(s.respond(req))
}
