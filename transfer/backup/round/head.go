package round

import (
	"context"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// The head is the one object that the owner overwrites. It names the Leader that wrote it, by a random ID, and
// has a sequence number. The metadata records both, so that a cluster notices a head from a copy of itself.
// Leader.own is the check of the claim (ownership.go).

// maxWriters is the number of Leaders whose heads a cluster recognizes as its own.
const maxWriters = 16

// latestClaim reads l.head and the latest claim.
func (l *Leader) latestClaim(ctx context.Context) (claim.Claim, error) {
	head, err := format.ReadHead(ctx, l.cfg.Store)
	if err != nil {
		return claim.Claim{}, err
	}
	l.head = head
	return claim.Latest(ctx, l.cfg.Store, head)
}

// saveHead writes the head if it is outdated. It must follow own within the same Exclusive.
func (l *Leader) saveHead(ctx context.Context) error {
	v := l.cfg.View()
	next := format.Head{
		Generation: l.claim.Generation, ClusterID: v.ClusterID(), Writer: l.writer,
		Addresses: addresses(v.RegisteredBrokers()), PollMs: l.pollPeriod().Milliseconds(), Points: l.points,
	}
	sameOwner := next.Generation == l.head.Generation && next.PollMs == l.head.PollMs && slices.Equal(next.Addresses, l.head.Addresses)
	if sameOwner && slices.Equal(next.Points, l.head.Points) {
		return nil
	}
	// The metadata comes first, so that the cluster recognizes the head whatever the write's outcome.
	err := l.update(ctx, func(b *statepb.BackupState) {
		if !slices.Contains(b.HeadWriters, l.writer) {
			b.HeadWriters = append(b.HeadWriters, l.writer)
		}
		if len(b.HeadWriters) > maxWriters {
			// The writer of the stored head must stay, or that head would look foreign if this write failed.
			oldest := slices.IndexFunc(b.HeadWriters, func(w string) bool { return w != l.head.Writer })
			b.HeadWriters = slices.Delete(b.HeadWriters, oldest, oldest+1)
		}
		b.HeadSequence++
		next.Sequence = b.HeadSequence
	})
	if err == nil {
		err = format.WriteHead(ctx, l.cfg.Store, next)
	}
	if err == nil {
		l.head = next
	}
	return err
}

// headIsForeign reports whether another copy of this cluster has written in a generation. saveHead commits
// the writer and the sequence number before it writes a head, so a head with an unknown writer or a higher
// number comes from metadata that has diverged from this cluster's.
func (l *Leader) headIsForeign(generation int64) bool {
	b := l.cfg.View().Backup()
	ours := slices.Contains(b.HeadWriters, l.head.Writer) && l.head.Sequence <= b.HeadSequence
	return l.head.Generation == generation && !ours
}

// headIsBehind reports whether the head lacks the cluster's last point and all later ones, as in an
// incomplete copy of the store.
func (l *Leader) headIsBehind() bool {
	last, ok := format.ParsePointKey(l.cfg.View().Backup().Point)
	n := len(l.head.Points)
	return ok && (n == 0 || l.head.Points[n-1].Round.Compare(last.Round) < 0)
}

// addresses returns the sorted addresses that the nodes advertise to clients or, if they are only
// controllers, to other nodes.
func addresses(nodes []*state.Broker) (all []string) {
	for _, b := range nodes {
		endpoints := b.Endpoints
		if b.ControllerOnly {
			endpoints = []state.Endpoint{b.Cluster}
		}
		for _, e := range endpoints {
			all = append(all, fmt.Sprintf("%s:%d", e.Host, e.Port))
		}
	}
	slices.Sort(all)
	return all
}
