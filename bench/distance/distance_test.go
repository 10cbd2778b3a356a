package main

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

const ms = time.Millisecond

func TestOperationFasterThanRoundTripIsRejected(t *testing.T) {
	for name, c := range map[string]struct {
		system      string
		localOnPeer bool
		took        sample
		accepted    bool
	}{
		"all delayed":               {kafka, false, sample{{20 * ms}, {45 * ms}}, true},
		"one undelayed on the peer": {kafka, false, sample{{40 * ms}, {40 * ms, 19 * ms}}, false},
		"undelayed on barnabas":     {barnabas, false, sample{{ms}}, false},
		"local on the peer":         {kafka, true, sample{{ms}}, true},
		"never local on barnabas":   {barnabas, true, sample{{ms}}, false},
		"idle client":               {barnabas, false, sample{{20 * ms}, nil}, false},
	} {
		r := row{operation: operation{localOnPeer: c.localOnPeer}, peer: kafka, roundTrip: 20 * ms}
		err := r.add(c.system, c.took, 0)
		if (err == nil) != c.accepted {
			t.Errorf("%s: got %v, want accepted=%t", name, err, c.accepted)
		}
	}
}

func TestRowWeighsClientsEquallyAndPairsRounds(t *testing.T) {
	r := row{operation: operation{name: "Lock"}, peer: zookeeper, roundTrip: 2 * ms, clients: 1}
	err := errors.Join(
		r.add(zookeeper, sample{{10 * ms, 10 * ms, 10 * ms}, {30 * ms}}, 0.02), r.add(barnabas, sample{{10 * ms}}, 0),
		r.add(barnabas, sample{{80 * ms}}, 0), r.add(zookeeper, sample{{40 * ms}}, 0.04))
	const want = "| 2 ms | Lock | 1 | zookeeper | 30.00 | 45.00 | 1.50 (0.50-2.00) | 3 |\n"
	if err != nil || r.String() != want {
		t.Errorf("got %q, %v, want %q", r, err, want)
	}
}

func TestRowHasNoRatioToACompilingPeer(t *testing.T) {
	r := row{operation: operation{name: "Lock"}, peer: zookeeper, roundTrip: 2 * ms, clients: 1}
	err := errors.Join(r.add(zookeeper, sample{{10 * ms}}, 0.16), r.add(barnabas, sample{{5 * ms}}, 0))
	const want = "| 2 ms | Lock | 1 | zookeeper | 10.00 | 5.00 | not warm | 16 |\n"
	if err != nil || r.String() != want {
		t.Errorf("got %q, %v, want %q", r, err, want)
	}
}

func TestSingleClientsRotateOverRounds(t *testing.T) {
	for round, want := range map[int][][]int{0: {{0}, {1}, {2}}, 3: {{9}, {10}, {11}}, 4: {{0}, {1}, {2}}} {
		if got := clientSets(1, round); !reflect.DeepEqual(got, want) {
			t.Errorf("round %d: got %v, want %v", round, got, want)
		}
	}
}

func TestRoundExcludesPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := load{do: func(context.Context, int) error {
			time.Sleep(5 * ms)
			return nil
		}}
		took, err := timeRound(t.Context(), l, clientSets(clients, 0), time.Second)
		if err != nil || len(took) != clients || took.meanMillis() != 5 {
			t.Errorf("got %d clients, %v ms, %v, want %d clients and 5 ms", len(took), took.meanMillis(), err, clients)
		}
	})
}

func TestSystemsTakeTurnsToGoFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var order []string
		fake := func(name string, latency time.Duration) *system {
			do := func(context.Context, int) error {
				order = append(order, name)
				time.Sleep(latency)
				return nil
			}
			return &system{Cluster: &launch.Cluster{}, name: name, loads: map[string]load{"Lock": {do: do}}}
		}
		r := row{operation: operation{name: "Lock"}, peer: zookeeper, roundTrip: 20 * ms, clients: 1}
		err := options{rounds: 2, length: time.Second}.measure(t.Context(), []*system{fake(zookeeper, 40*ms), fake(barnabas, 20*ms)}, &r)
		order = slices.Compact(order)
		alternated := slices.Equal(order, []string{zookeeper, barnabas, zookeeper})
		if err != nil || !alternated || r.ratio() != "0.50 (0.50-0.50)" {
			t.Errorf("got order %v, ratio %q, %v", order, r.ratio(), err)
		}
	})
}

func TestFailedOperationFailsTheRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		l := load{do: func(context.Context, int) error { return refused }}
		_, err := timeRound(t.Context(), l, clientSets(1, 0), time.Second)
		if !errors.Is(err, refused) {
			t.Errorf("got %v, want %v", err, refused)
		}
	})
}

func TestResultsNeedWarmPeers(t *testing.T) {
	for _, o := range []options{{only: barnabas, jitTime: time.Minute}, {jitTime: 0}} {
		o.rounds = 1
		o.length = time.Second
		o.results = "bench/DISTANCE.md"
		if o.validate() == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}
