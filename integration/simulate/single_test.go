package main

import (
	"testing"
	"time"
)

func TestSingleFaultsHaveTheFiguresOfTheManual(t *testing.T) {
	for _, c := range []struct {
		adopted, kind string
		atController  bool
		want          time.Duration
	}{
		{"", "kill", false, 100 * time.Millisecond},
		{"3.9.1", "kill", true, 4100 * time.Millisecond},
		{"", "freeze", false, 2 * time.Second},
		{"0.8.2.2", "freeze", false, 6 * time.Second},
		{"1.1.1", "cut", true, 10 * time.Second},
		{"3.9.1", "power", false, 18 * time.Second},
		{"", "hung", false, 11 * time.Second},
		{"", "hung", true, 15 * time.Second},
	} {
		if got := (config{Adopted: c.adopted}).partitionFailover(&fault{kind: kinds[c.kind], atController: c.atController}); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestWhichFaultIsSingle(t *testing.T) {
	kill := &fault{kind: kinds["kill"]}
	dense := history{Config: config{Dense: true}}
	for name, c := range map[string]struct {
		run    *run
		single bool
	}{
		"the only one":          {&run{history: dense, past: []*fault{kill}}, true},
		"after another episode": {&run{history: dense, past: []*fault{kill, kill}, recoveredFrom: 1}, true},
		"one of two":            {&run{history: dense, past: []*fault{kill, kill}}, false},
		"beside an operation":   {&run{history: dense, past: []*fault{kill}, operated: true}, false},
		"in a long history":     {&run{past: []*fault{kill}}, false},
		"without a figure":      {&run{history: dense, past: []*fault{{kind: kinds["mtu"]}}}, false},
		"that has ended":        {&run{history: dense, past: []*fault{{kind: kinds["kill"], ended: time.Unix(1, 0)}}}, false},
	} {
		if got := c.run.singleFault() != nil; got != c.single {
			t.Errorf("%s: %v", name, got)
		}
	}
}
