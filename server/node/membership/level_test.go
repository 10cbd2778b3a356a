package membership

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Broker 1 waits in a cluster at level 10. The cases vary broker 2.
func TestPlanOfARaiseAtALowLevel(t *testing.T) {
	serving := func(lowest, highest uint32) *peer.Peer {
		return &peer.Peer{MinLevel: lowest, MaxLevel: highest}
	}
	for name, c := range map[string]struct {
		liveness    state.Liveness
		rowLevel    uint32
		running     *peer.Peer
		leaderWaits bool
		requested   uint32
		want        string
	}{
		"upgraded, with an outdated row": {state.Live, 10, serving(11, 12), true, 0, "12 register"},
		"upgraded, with a current row":   {state.Live, 12, serving(11, 12), true, 0, "12"},
		"upgraded after a clean stop":    {state.Left, 10, serving(11, 12), true, 0, "12"},
		"waiting, with a lower maximum":  {state.Left, 10, serving(11, 11), true, 0, "11"},
		"requested level":                {state.Live, 11, serving(11, 12), true, 11, "11"},
		"down, and no controller runs":   {state.Live, 10, nil, true, 0, "12 fence"},
		"down, and fenced already":       {state.Fenced, 10, nil, true, 0, "12"},
		"silent beside a controller":     {state.Live, 10, nil, false, 0, "upgrade it first"},
		"silent, and supports level 11":  {state.Live, 11, nil, true, 0, "11"},
		"runs a release with level 10":   {state.Live, 10, serving(1, 10), true, 0, "upgrade it first"},
		"runs a release with level 11":   {state.Live, 11, serving(1, 11), false, 0, "11"},
		"is about to register by itself": {state.Live, 10, serving(1, 11), false, 0, "11"},
		"lacks the requested level":      {state.Live, 11, serving(1, 11), false, 12, "upgrade it first"},
		"requested level is not served":  {state.Left, 10, nil, true, 10, "a higher one"},
	} {
		s := LevelSurvey{level: 10, minLevel: 11, leaderWaits: c.leaderWaits, running: map[id.BrokerID]peer.Peer{1: *serving(11, 12)}}
		if c.running != nil {
			s.running[2] = *c.running
		}
		brokers := []*state.Broker{{ID: 1, Liveness: state.Left, MaxLevel: 10}, {ID: 2, Liveness: c.liveness, MaxLevel: c.rowLevel}}
		level, err := s.target(brokers, c.requested, 12)
		if err != nil {
			if !strings.HasSuffix(err.Error(), c.want) {
				t.Errorf("%s: %v, want %q", name, err, c.want)
			}
			continue
		}
		got := fmt.Sprint(level)
		for _, command := range s.corrections(brokers, level) {
			if command.GetFenceBroker() != nil {
				got += " fence"
			} else {
				got += " register"
			}
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
