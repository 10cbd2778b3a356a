package round

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/verify"
)

const (
	maxSavedLosses    = 200 // keys in BackupState.LostObjects; a new leader's check finds the rest
	maxFallbackPoints = 64  // searched for a predecessor of a lost manifest
)

// damage is what a Leader knows about missing and corrupt objects. While a restore or a tier row needs
// one, the status reports it, rounds try to replace it, and its records are not evicted.
type damage struct {
	lost  verify.Keys
	fresh bool  // no round has tried to replace some of them yet
	err   error // describes them; nil if there are none
	// repairable means that some of their records may still be on disk.
	repairable bool
	// localStarts holds the local log start offsets that the leaders of affected partitions reported.
	localStarts map[state.TopicIDPartition]id.Offset
	// fallbacks holds the result of findFallbacks, by the key of the lost manifest.
	fallbacks map[string]format.ManifestRef
}

func newDamage(saved []string) damage {
	d := damage{lost: verify.Keys{}, localStarts: map[state.TopicIDPartition]id.Offset{}, fallbacks: map[string]format.ManifestRef{}}
	for _, key := range saved {
		d.add(verify.Keys{key: true})
	}
	return d
}

func (d *damage) add(keys verify.Keys) {
	for key := range keys {
		if !d.lost[key] {
			d.lost[key], d.fresh, d.repairable = true, true, true
			clear(d.fallbacks)
		}
	}
}

// ReportLost records objects that a verification found missing or corrupt. With repair it also runs a
// round. It returns those of the known losses that the backup still depends on.
func (l *Leader) ReportLost(ctx context.Context, keys verify.Keys, repair bool) (remaining verify.Keys, err error) {
	err = l.Exclusive(ctx, func() error {
		if err := l.own(ctx); err != nil {
			return err
		}
		l.damage.add(keys)
		if err := l.assess(ctx); err != nil {
			return err
		}
		if repair {
			l.roundLocked(ctx)
		}
		remaining = maps.Clone(l.damage.lost)
		return l.publish(ctx)
	})
	return remaining, err
}

// assess forgets the lost objects that nothing needs any more, and commits the rest together with the
// topics that must not evict.
func (l *Leader) assess(ctx context.Context) error {
	d := &l.damage
	var losses []verify.Reference
	if len(d.lost) > 0 {
		// The subject is what must stay readable: the newest point, the newest complete one and the tier rows.
		// Losses returns its references to lost objects.
		subject, err := l.subject(ctx)
		if err == nil {
			losses, err = l.checker.Losses(ctx, subject, d.lost)
		}
		if err != nil {
			return err
		}
	}
	var held [][]byte
	d.lost, d.repairable = verify.Keys{}, false
	for _, r := range losses {
		d.lost[r.Key] = true
		// A point or a snapshot has no Log, and can always be written again. A partition whose leader has not
		// reported yet has the local start 0, so its records count as being on disk.
		mayBeOnDisk := r.Log == nil || r.End > d.localStarts[r.Log.Partition]
		d.repairable = d.repairable || mayBeOnDisk
		if r.Log != nil && r.Log.IsRow && mayBeOnDisk {
			held = append(held, r.Log.Partition.Topic[:])
		}
	}
	if len(losses) == 0 {
		*d = newDamage(nil)
	} else {
		d.err = d.describe(losses[0])
	}
	slices.SortFunc(held, bytes.Compare)
	keys := slices.Sorted(maps.Keys(d.lost))
	return l.update(ctx, func(b *statepb.BackupState) {
		b.LostObjects, b.UnevictableTopics = keys[:min(len(keys), maxSavedLosses)], slices.CompactFunc(held, bytes.Equal)
	})
}

func (d *damage) describe(first verify.Reference) error {
	what := first.String() + " is missing or corrupt"
	if len(d.lost) > 1 {
		what = fmt.Sprintf("%d objects are missing or corrupt, such as %s", len(d.lost), first)
	}
	remedy := "the brokers upload again what is still on disk; if this persists, run `barnabas backup verify` and put the objects back from a version or copy of the bucket"
	if !d.repairable {
		remedy = fmt.Sprintf("no broker has these records; put the object back from a version or copy of the bucket, "+
			"or give up all of the partition's records below offset %d with `barnabas topic trim`", first.End)
	}
	return fmt.Errorf("the backup cannot be fully restored, because %s: %s", what, remedy)
}

// planRepairs gives each partition the lost objects that its chain or its tier row references.
func (l *Leader) planRepairs(ctx context.Context, v *state.View, partitions []*partition) error {
	d := &l.damage
	if len(d.lost) == 0 {
		return nil
	}
	if l.previous != nil && (d.lost[l.previous.Key()] || d.lost[l.previous.Snapshot]) {
		l.rewrite = true
	}
	subject, byKey := verify.Subject{Logs: rowLogs(v)}, map[state.TopicIDPartition]*partition{}
	for _, p := range partitions {
		byKey[p.key] = p
		subject.Logs = append(subject.Logs, verify.Log{Topic: p.topic, Partition: p.key, Chain: p.chain})
	}
	losses, err := l.checker.Losses(ctx, subject, d.lost)
	if err != nil {
		return err
	}
	withoutManifest := map[*partition]string{}
	for _, r := range losses {
		if p := byKey[r.Log.Partition]; p != nil {
			p.lost = append(p.lost, r.Key)
			if r.Log.IsRow && r.Kind == format.ManifestKind {
				withoutManifest[p] = r.Key
			}
		}
	}
	if err := l.findFallbacks(ctx, maps.Clone(withoutManifest)); err != nil {
		return err
	}
	for p, key := range withoutManifest {
		p.fallback = d.fallbacks[key]
	}
	d.fresh = false
	return nil
}

// findFallbacks looks for the newest readable predecessor of each partition's lost manifest.
// A fallback lets the broker rebuild a tier row: the earlier manifest locates the evicted records, and the local
// log supplies the rest. The zero ManifestRef records that there is none.
func (l *Leader) findFallbacks(ctx context.Context, wanted map[*partition]string) error {
	found := l.damage.fallbacks
	maps.DeleteFunc(wanted, func(_ *partition, key string) bool { _, searched := found[key]; return searched })
	for _, info := range slices.Backward(l.points[max(len(l.points)-maxFallbackPoints, 0):]) {
		if len(wanted) == 0 || info.Round.Generation < l.claim.Since {
			break
		}
		point, err := format.ReadPoint(ctx, l.cfg.Store, info.Key())
		if err != nil && !format.IsLost(err) {
			return err
		}
		topics := chainsOf(point)
		for p, key := range wanted {
			chains, n := topics[p.key.Topic], int(p.key.Partition)
			if n >= len(chains) || !chains[n].Tiered || chains[n].Manifest.Key == key {
				continue
			}
			if _, err := format.ReadManifest(ctx, l.cfg.Store, chains[n].Manifest.Key); err == nil {
				found[key] = chains[n].Manifest
				delete(wanted, p)
			} else if !format.IsLost(err) {
				return err
			}
		}
	}
	for _, key := range wanted {
		found[key] = format.ManifestRef{}
	}
	return nil
}

// recordRepairs notes the brokers' results. It must precede the commit of the tier rows, because an
// earlier manifest may reference objects that no check has seen.
func (l *Leader) recordRepairs(ctx context.Context, partitions []*partition) error {
	fellBack := false
	for _, p := range partitions {
		if len(p.lost) > 0 {
			l.damage.localStarts[p.key] = p.localStart
			fellBack = fellBack || p.fallback.Key != "" && p.commit != nil
		}
	}
	return l.update(ctx, func(b *statepb.BackupState) { b.Unchecked = b.Unchecked || fellBack })
}
