package replica

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
)

func TestRangeCheck(t *testing.T) {
	asks := func(at id.Offset) rangeCheck { return rangeCheck{at: at, corruptFrom: 10, end: 20} }
	offers := func(at id.Offset) rangeCheck { c := asks(at); c.offer = true; return c }
	for _, c := range []struct {
		name     string
		from     rangeCheck
		verified id.Offset
		err      error
		want     rangeCheck
		step     checkStep
	}{
		{"the leader can read", asks(0), 12, nil, asks(12), askNow},
		{"the leader is corrupt", asks(12), 12, nil, offers(12), askNow},
		{"the patch helped", offers(12), 15, nil, asks(15), askNow},
		{"no patch for records that stay", offers(9), 9, nil, asks(10), askNow},
		{"no patch for records to truncate", offers(10), 10, nil, asks(10), bothCorrupt},
		{"a failed call verifies nothing", offers(12), 15, errcode.ErrNotLeader, asks(12), askLater},
	} {
		if got, step := c.from.after(c.verified, c.err); got != c.want || step != c.step {
			t.Errorf("%s: got %+v and step %d, want %+v and %d", c.name, got, step, c.want, c.step)
		}
	}
}

func TestCheckDrop(t *testing.T) {
	one, other, down := []adminapi.OffsetRange{{First: 3, Last: 4}}, []adminapi.OffsetRange{{First: 3, Last: 9}}, []id.BrokerID{2}
	for _, c := range []struct {
		name    string
		req     adminapi.RepairRequest
		plan    adminapi.Repair
		allowed bool
	}{
		{"confirmed", adminapi.RepairRequest{Drop: one}, adminapi.Repair{Drop: one}, true},
		{"more than confirmed", adminapi.RepairRequest{Drop: one, Force: true}, adminapi.Repair{Drop: other}, false},
		{"a dry run", adminapi.RepairRequest{DryRun: true}, adminapi.Repair{Drop: one}, true},
		{"a replica is down", adminapi.RepairRequest{Drop: one}, adminapi.Repair{Drop: one, Unasked: down}, false},
		{"it is waived", adminapi.RepairRequest{Drop: one, Force: true}, adminapi.Repair{Drop: one, Unasked: down}, true},
		{"it is not needed", adminapi.RepairRequest{}, adminapi.Repair{Unasked: down}, true},
	} {
		if err := checkDrop(c.req, c.plan); (err == nil) != c.allowed {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
