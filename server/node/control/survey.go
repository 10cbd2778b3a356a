package control

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Throughout the package, surveyed is the result of Quorum.survey, and vs holds the voters among it.

// Reached is a node's response to a connectivity survey.
type Reached struct {
	Serves bool                      `json:"serves"` // its client ports are open
	Whole  bool                      `json:"whole"`  // it has lost no committed data, so it may vote
	Index  id.Index                  `json:"index"`  // applied index
	Failed map[id.DirectoryID]string `json:"failed"` // dial errors by node
}

// memberStatus is the survey result for a member. Reached is valid only if answers is set.
type memberStatus struct {
	raftmeta.Member
	live           bool // as a broker
	answers        bool // it responded to the survey
	controllerOnly bool
	slow           bool // see state.View.Demoted
	rack           string
	Reached
}

// survey asks all voters and live members to dial each other.
func (q *Quorum) survey(ctx context.Context) []*memberStatus {
	ctx, cancel := context.WithTimeout(ctx, surveyLimit)
	defer cancel()
	v := q.view()
	var surveyed []*memberStatus
	var all []raftmeta.Server
	for _, m := range q.cfg.Raft.Members() {
		s := &memberStatus{Member: m}
		if b, ok := v.BrokerByDirectory(m.ID); ok {
			s.live = b.Liveness == state.Live
			s.controllerOnly = b.ControllerOnly
			s.slow = v.Demoted(b.ID)
			s.rack = b.Rack
		}
		if m.Voter || s.live {
			surveyed = append(surveyed, s)
			all = append(all, raftmeta.Server{ID: m.ID})
		}
	}
	var wg sync.WaitGroup
	for _, s := range surveyed {
		wg.Go(func() {
			var err error
			s.Reached, err = q.cfg.Ask(ctx, s.ID, all)
			s.answers = err == nil
		})
	}
	wg.Wait()
	return surveyed
}

func voters(surveyed []*memberStatus) (vs []*memberStatus) {
	return slices.DeleteFunc(slices.Clone(surveyed), func(s *memberStatus) bool { return !s.Voter })
}

func (s *memberStatus) reaches(to id.DirectoryID) bool { return s.answers && s.Failed[to] == "" }

// reaching counts the voters that can reach to, including itself.
func reaching(vs []*memberStatus, to id.DirectoryID) (n int) {
	for _, v := range vs {
		if v.ID == to || v.reaches(to) {
			n++
		}
	}
	return n
}

func (s *memberStatus) reachesMajority(vs []*memberStatus) bool {
	n := 0
	for _, v := range vs {
		if s.reaches(v.ID) {
			n++
		}
	}
	return n > len(vs)/2
}

// needed reports whether s responds and the other voters would lack a majority without it. A voter
// that has stopped applying entries may still store them.
func (s *memberStatus) needed(surveyed []*memberStatus) bool {
	rest := slices.DeleteFunc(voters(surveyed), func(o *memberStatus) bool { return o == s })
	answering := slices.DeleteFunc(slices.Clone(rest), func(o *memberStatus) bool { return !o.answers })
	return s.answers && len(answering) <= len(rest)/2
}

// unreachableFrom returns the members that failed to dial a node.
func unreachableFrom(surveyed []*memberStatus, to id.DirectoryID) (from []id.DirectoryID) {
	for _, o := range surveyed {
		if o.answers && o.Failed[to] != "" {
			from = append(from, o.ID)
		}
	}
	return from
}

// connectivityProblem describes a dial failure between s and a responsive voter, or returns "".
func (s *memberStatus) connectivityProblem(surveyed []*memberStatus) string {
	for _, v := range voters(surveyed) {
		if v.answers && v.Failed[s.ID] != "" {
			return fmt.Sprintf("%s does not reach %s: %s", v.ID, s.ID, v.Failed[s.ID])
		}
		if v.answers && s.Failed[v.ID] != "" {
			return fmt.Sprintf("%s does not reach %s: %s", s.ID, v.ID, s.Failed[v.ID])
		}
	}
	return ""
}

// isCutOffFromABroker reports whether a dial has failed, in either direction, between s and a live broker
// that the leader reaches. As the leader, s would fence that broker.
func (s *memberStatus) isCutOffFromABroker(surveyed []*memberStatus) bool {
	for _, b := range surveyed {
		switch {
		case !b.live: // it is fenced already
		case !b.answers: // this leader does not reach it either
		case !s.reaches(b.ID):
			return true // it would get no entries
		case !b.reaches(s.ID):
			return true // its heartbeats would not arrive
		}
	}
	return false
}
