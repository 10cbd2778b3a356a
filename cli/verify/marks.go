package verify

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// marks (C14) is the workload that checks that high watermarks and last stable offsets never
// decrease.
type marks struct{ *load }

func (m marks) start(context.Context) error {
	m.writers.wg.Go(func() { m.watch("high watermark", m.admin.ListEndOffsets, m.recordsTopic) })
	m.writers.wg.Go(func() { m.watch("last stable offset", m.admin.ListCommittedOffsets, m.transactionsTopic) })
	return nil
}

// AllowStaleOffsets suspends the check that end offsets never decrease for the given time.
func (r *Run) AllowStaleOffsets(window time.Duration) {
	until := time.Now().Add(window)
	r.staleUntil.Store(&until)
}

// watch polls list and checks each offset as it arrives.
func (m marks) watch(name string, list func(context.Context, ...string) (kadm.ListedOffsets, error), topic string) {
	seen := check.Marks{Name: name}
	for clock.Sleep(m.writers.ctx, m.paced(20)) {
		asked := time.Now()
		ctx, cancel := context.WithTimeout(m.writers.ctx, 5*time.Second)
		listed, _ := list(ctx, topic) // some brokers may have answered
		cancel()
		if until := m.staleUntil.Load(); until != nil && asked.Before(*until) {
			continue
		}
		listed.Each(func(o kadm.ListedOffset) {
			if o.Err != nil {
				return
			}
			if f, ok := seen.Told(check.Place{Topic: o.Topic, Partition: o.Partition, Offset: o.Offset}); !ok {
				m.ledger.fault(f)
			}
		})
	}
}

func (marks) verify(context.Context, *Verdict) error { return nil }
func (marks) left() leftovers                        { return leftovers{} }
