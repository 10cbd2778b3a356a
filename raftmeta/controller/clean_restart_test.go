package controller

import (
	"testing"
)

// pykafka and kafka-node rebalance whenever /brokers/ids changes.
func TestBrokerZnodeOutlastsACleanRestart(t *testing.T) {
	f := newFixture(t, 2)
	f.begin(0)
	f.run(second, 1, 2)
	before := f.row(2).Stat
	f.c.Goodbye(2, f.epoch[2])
	f.run(HideAfter-second, 1)
	f.register(2, "second")
	f.run(second, 1, 2)
	if f.row(2).Stat != before {
		t.Errorf("the znode was replaced: %+v, before %+v", f.row(2).Stat, before)
	}
	f.c.Goodbye(2, f.epoch[2])
	f.run(HideAfter+second, 1)
	if f.row(2).Visible {
		t.Error("a broker that stays down keeps its znode")
	}
}
