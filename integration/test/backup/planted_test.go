package backup

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
)

func record(topic string, partition int32, offset int64, key, value string) *kgo.Record {
	return &kgo.Record{Topic: topic, Partition: partition, Offset: offset, Key: []byte(key), Value: []byte(value)}
}

func payment(offset int64, key string) []*kgo.Record {
	return []*kgo.Record{record(payments, 0, offset, key+"0", "v"), record(payments, 1, offset, key+"1", "v")}
}

// consistentRestore returns a history, and an image that lacks only what followed the deadline.
func consistentRestore(deadline time.Time) (history, image) {
	before, after := deadline.Add(-time.Second), deadline.Add(time.Second)
	placed := func() []*kgo.Record {
		return []*kgo.Record{record(orders, 0, 0, "a", "v"), record(orders, 0, 1, "b", "v"), record(orders, 0, 2, "c", "v")}
	}
	h := history{
		writes: []write{
			{records: placed(), acked: before},
			{records: payment(0, "first"), atomic: true, acked: before, balances: map[string][]byte{"kept": []byte("1"), "deleted": []byte("1")}},
			{records: payment(2, "second"), atomic: true, acked: before, balances: map[string][]byte{"kept": []byte("2"), "deleted": nil}},
			{records: payment(4, "aborted"), atomic: true, aborted: true},
			{records: payment(6, "late"), atomic: true, acked: after, balances: map[string][]byte{"kept": []byte("3")}},
		},
		commits:  []commit{{oldGroup, offsets{1}, before}, {oldGroup, offsets{2}, after}},
		received: map[string]offsets{oldGroup: {2}, modernGroup: {9}},
	}
	im := image{committed: map[string]offsets{oldGroup: {1}, modernGroup: {3}, copierGroup: {1}}}
	im.orders.add(placed()...)
	im.payments.add(append(payment(0, "first"), payment(2, "second")...)...)
	im.balances.add(record(balances, 0, 3, "kept", "2"))
	im.copies.add(record(copies, 0, 0, "a", "v"))
	return h, im
}

func TestRestoreChecksCatchPlantedFaults(t *testing.T) {
	for name, c := range map[string]struct {
		want  error
		plant func(*image)
	}{
		"no fault":                   {nil, func(*image) {}},
		"lost record":                {errLost, func(im *image) { im.orders[0] = im.orders[0][:2] }},
		"lost transactions":          {errLost, func(im *image) { im.payments = contents{} }},
		"lost offset commit":         {errLost, func(im *image) { delete(im.committed, oldGroup) }},
		"changed value":              {errUnexpected, func(im *image) { im.orders[0][1].Value = nil }},
		"moved record":               {errUnexpected, func(im *image) { im.orders[0][2].Offset++ }},
		"duplicate":                  {errUnexpected, func(im *image) { im.orders.add(im.orders[0][2]) }},
		"foreign record":             {errUnexpected, func(im *image) { im.orders.add(record(orders, 1, 0, "x", "v")) }},
		"half a transaction":         {errPartial, func(im *image) { im.payments.add(payment(6, "late")[0]) }},
		"aborted transaction":        {errAborted, func(im *image) { im.payments.add(payment(4, "aborted")...) }},
		"transaction lacks a topic":  {errState, func(im *image) { im.payments.add(payment(6, "late")...) }},
		"key compacted away":         {errState, func(im *image) { im.balances = contents{} }},
		"missed tombstone":           {errState, func(im *image) { im.balances.add(record(balances, 1, 0, "deleted", "1")) }},
		"output without offsets":     {errCopy, func(im *image) { im.copies.add(record(copies, 0, 2, "b", "v")) }},
		"offsets without output":     {errCopy, func(im *image) { im.committed[copierGroup] = offsets{2} }},
		"offset past unread records": {errSkipped, func(im *image) { im.committed[oldGroup] = offsets{3} }},
		"offset past the log end":    {errSkipped, func(im *image) { im.committed[modernGroup] = offsets{4} }},
	} {
		deadline := time.Unix(1000, 0)
		h, im := consistentRestore(deadline)
		c.plant(&im)
		if err := h.check(im, deadline); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestDeliveryCheckCatchesPlantedFaults(t *testing.T) {
	for want, delivered := range map[error][]int64{nil: {1, 2, 2, 3}, errSkipped: {1, 3}, errLost: {0, 1, 2, 3}} {
		var received []consumers.Position
		for _, offset := range delivered {
			received = append(received, consumers.Position{Offset: offset})
		}
		if err := checkDelivery(received, offsets{1}, offsets{4}); !errors.Is(err, want) {
			t.Errorf("offsets %v: got %v, want %v", delivered, err, want)
		}
	}
}
