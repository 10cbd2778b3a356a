package health

import (
	"context"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

const (
	// methodDisks asks whether a node's disks work. The response is disksOK or empty.
	methodDisks = "node.disks"
	disksOK     = "ok"
)

// diskSurvey holds what the other nodes last said about their disks. Its calls run in the background,
// so that a silent node delays no decision.
type diskSurvey struct {
	ask   func(context.Context, id.DirectoryID) stepaside.Condition
	calls sync.WaitGroup

	mu      sync.Mutex
	results map[id.DirectoryID]*surveyResult
}

type surveyResult struct {
	condition stepaside.Condition
	asking    bool
}

// refresh asks each of the nodes, unless its previous response is outstanding.
func (s *diskSurvey) refresh(ctx context.Context, nodes []raftmeta.Member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.results == nil {
		s.results = map[id.DirectoryID]*surveyResult{}
	}
	for _, m := range nodes {
		if s.results[m.ID] == nil {
			s.results[m.ID] = new(surveyResult)
		}
		if r := s.results[m.ID]; !r.asking {
			r.asking = true
			s.calls.Go(func() {
				condition := s.ask(ctx, m.ID)
				s.mu.Lock()
				defer s.mu.Unlock()
				*r = surveyResult{condition: condition}
			})
		}
	}
}

// forget drops all results, including the outstanding ones.
func (s *diskSurvey) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.results = nil
}

// tally counts the nodes that counts accepts.
func (s *diskSurvey) tally(nodes []raftmeta.Member, counts func(raftmeta.Member) bool) (t stepaside.Tally) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range nodes {
		switch r := s.results[m.ID]; {
		case !counts(m):
		case r == nil:
			t.Add(stepaside.Unknown)
		default:
			t.Add(r.condition)
		}
	}
	return t
}

// askDisks calls methodDisks.
func (hm *Monitor) askDisks(ctx context.Context, d id.DirectoryID) stepaside.Condition {
	ctx, cancel := context.WithTimeout(ctx, peers.ProbeTimeout)
	defer cancel()
	switch response, err := hm.Cluster.Call(ctx, peer.ToDirectory(d), methodDisks, nil); {
	case err != nil:
		return stepaside.Unknown
	case string(response) == disksOK:
		return stepaside.Working
	}
	return stepaside.Impaired
}

// handleDisks also has the disks tested, because an idle one shows no stall. The caller asks
// repeatedly, and starts early enough to see the result.
func (hm *Monitor) handleDisks(context.Context, peer.Peer, []byte) ([]byte, error) {
	hm.SlowDisk.RequestProbe()
	if len(hm.blockingStalls(hm.suspectAfter())) > 0 || hm.metadataFull() != "" {
		return nil, nil
	}
	return []byte(disksOK), nil
}
