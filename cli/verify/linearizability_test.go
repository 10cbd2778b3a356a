package verify

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

type history = []porcupine.Operation

const never = math.MaxInt64

func TestCommitLinearizability(t *testing.T) {
	commit := func(offset, from, to int64) porcupine.Operation {
		return porcupine.Operation{Input: offset, Call: from, Return: to}
	}
	fetch := func(offset, at int64) porcupine.Operation {
		return porcupine.Operation{Output: offset, Call: at, Return: at + 1}
	}
	for name, c := range map[string]struct {
		history
		faults int
	}{
		"concurrent commits":       {history{commit(1, 0, 9), commit(2, 0, 9), fetch(1, 10)}, 0},
		"timed out, applied late":  {history{commit(1, 0, never), commit(2, 2, 3), fetch(2, 4), fetch(1, 6)}, 0},
		"timed out, never applied": {history{commit(1, 0, never), fetch(noOffset, 2)}, 0},
		"lost":                     {history{commit(1, 0, 1), fetch(noOffset, 2)}, 1},
		"stale read":               {history{commit(1, 0, 1), commit(2, 2, 3), fetch(1, 4)}, 1},
		"applied twice":            {history{commit(1, 0, never), fetch(1, 1), commit(2, 3, 4), fetch(1, 5)}, 1},
	} {
		var v Verdict
		cs := commits{load: &load{}, history: map[string]history{"g": c.history}}
		if err := cs.verify(t.Context(), &v); err != nil || len(v.Faults) != c.faults {
			t.Errorf("%s: %v", name, v.Faults)
		}
	}
	if got := describeViolation(offsets, history{fetch(2, 6e9), commit(1, 0, 1), commit(2, 2e9, 3e9), fetch(1, 4e9)}); got != "a fetch of 1 at 4.0 s cannot follow the commit of 2 at 2.0 s" {
		t.Error(got)
	}
}

func TestZnodeLinearizability(t *testing.T) {
	set := func(expects int32, result writeOutcome, from, to int64) porcupine.Operation {
		return porcupine.Operation{Input: expects, Output: result, Call: from, Return: to}
	}
	for name, c := range map[string]struct {
		history
		faults int
	}{
		"one wins":             {history{set(0, done, 0, 9), set(0, refused, 0, 9)}, 0},
		"unknown outcome":      {history{set(0, unknown, 0, never), set(1, done, 2, 3)}, 0},
		"both win":             {history{set(0, done, 0, 9), set(0, done, 0, 9)}, 1},
		"rejected but applied": {history{set(0, refused, 0, 1), set(1, done, 2, 3)}, 1},
	} {
		var v Verdict
		zs := znodes{load: &load{}, all: []*znode{{history: c.history}}}
		zs.verifyWrites(&v)
		if len(v.Faults) != c.faults {
			t.Errorf("%s: %v", name, v.Faults)
		}
	}
}
