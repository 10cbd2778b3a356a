package verify

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The reader gets a broker of its own, which may lack a record that the control client receives.
func TestWithheldPartitionIsFound(t *testing.T) {
	t.Parallel()
	probeOf := func(withRecords ...int32) *fetchProbe {
		gs, _, produce := withTwoPartitions(t)
		for _, partition := range withRecords {
			produce(partition)
		}
		client, err := gs.newProbeClient("g")
		if err != nil {
			t.Fatal(err)
		}
		return &fetchProbe{gs.load, "the reader", client, client, func(int32) int64 { return 0 }}
	}
	// outcome repeats a probe until it is conclusive.
	outcome := func(reader *kgo.Client) string {
		p := probeOf(0, 1)
		for p.reader = reader; p.writers.ctx.Err() == nil; {
			served := p.probe(0)
			if faults := p.ledger.verdict().Faults; len(faults) > 0 {
				return faults[0].Rule
			}
			if served {
				return "served"
			}
		}
		return "inconclusive"
	}
	if got := outcome(probeOf(0, 1).reader); got != "served" {
		t.Errorf("with both partitions: %s", got)
	}
	if got := outcome(probeOf(0).reader); got != "withheld" {
		t.Errorf("with one partition: %s", got)
	}
	if outage := probeOf(); outage.probe(0) || len(outage.ledger.verdict().Faults) > 0 {
		t.Error("a broker that serves nobody must count as neither success nor fault")
	}
}
