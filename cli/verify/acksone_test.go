package verify

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

func TestAcksOneLossIsAFaultOnlyWhileRequired(t *testing.T) {
	r := &Run{acksOne: &acksOne{}}
	var log []check.Record
	produce := func() {
		log = append(log, check.NewRecord("acks=1", "t", 0, int64(len(log)), nil, []byte("v")))
		r.acksOne.acked(log[len(log)-1])
	}
	produce()
	end := r.RequireAcksOne()
	produce()
	end()
	produce()
	produce()
	for lost, faults := range []int{0, 1, 0} {
		var v Verdict
		r.acksOne.compare(slices.Delete(slices.Clone(log), lost, lost+1), &v)
		if len(v.Faults) != faults || v.LostOne != 1 {
			t.Errorf("record %d is lost: %d counted, faults %v", lost, v.LostOne, v.Faults)
		}
	}
}
