package round

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/verify"
)

// An integrity check verifies that the objects which a restore or a consumer would read still exist, and
// downloads a sample of them (verify.Checker). It also downloads every suspect: an object that is known to be
// lost, or that a broker has failed to read. What it finds lost goes into Leader.damage, for rounds to repair.

const (
	checkIntervals = 10 // backup intervals between integrity checks
	checkDutyCycle = 10 // a check is followed by a pause of at least this many times its duration
)

// runChecks runs an integrity check at once, and then periodically.
func (l *Leader) runChecks(ctx context.Context) {
	period := min(checkIntervals*min(l.cfg.Interval, time.Hour), l.collectionPeriod())
	for pause := time.Duration(0); clock.Sleep(ctx, pause); {
		took, passed := l.check(ctx)
		pause = period
		if !passed {
			pause = min(period, l.cfg.Interval, maxPause)
		}
		pause = max(pause, min(checkDutyCycle*took, time.Hour))
		l.checker.Index.Prune()
	}
}

// Suspect makes the next check read an object. A broker's failure to read it is no proof of a loss,
// because that broker may see another store.
func (l *Leader) Suspect(key string) { l.reported.Add(key) }

// check runs an integrity check and publishes its result. Rounds continue meanwhile. It returns the
// duration of a completed check, and false if the check should be repeated soon.
func (l *Leader) check(ctx context.Context) (took time.Duration, passed bool) {
	var subject verify.Subject
	var known []format.PointInfo
	var suspects verify.Keys
	err := l.Exclusive(ctx, func() (err error) {
		if err := l.ownActive(ctx); err != nil {
			return err
		}
		known, suspects = l.points, maps.Clone(l.damage.lost)
		maps.Copy(suspects, l.reported.Take())
		subject, err = l.subject(ctx)
		return err
	})
	if err != nil {
		return 0, false // rounds report the cause
	}
	began := time.Now()
	report, checkErr := l.checker.Check(ctx, subject, known, suspects)
	if checkErr == nil {
		took = time.Since(began)
	}
	err = l.Exclusive(ctx, func() error {
		if checkErr == nil {
			checkErr = l.recordCheck(ctx, report, suspects)
		}
		if checkErr != nil {
			l.checkErr = fmt.Errorf("the backup could not be checked: %w", checkErr)
		}
		if l.damage.fresh {
			l.Wake()
		}
		return l.publish(ctx)
	})
	return took, cmp.Or(err, checkErr, report.Listing) == nil
}

// checkLocked runs an integrity check that a round must wait for, and clears BackupState.Unchecked.
func (l *Leader) checkLocked(ctx context.Context) error {
	subject, err := l.subject(ctx)
	if err != nil {
		return err
	}
	suspects := maps.Clone(l.damage.lost)
	report, err := l.checker.Check(ctx, subject, l.points, suspects)
	if err == nil {
		err = l.recordCheck(ctx, report, suspects)
	}
	if err != nil {
		return err
	}
	return l.update(ctx, func(b *statepb.BackupState) { b.Unchecked = false })
}

// recordCheck applies a report. The check has read every suspect, so those that it omits are intact.
func (l *Leader) recordCheck(ctx context.Context, report verify.Report, suspects verify.Keys) error {
	l.checkErr = report.Listing
	maps.DeleteFunc(l.damage.lost, func(key string, _ bool) bool { return suspects[key] && !report.Lost[key] })
	l.damage.add(report.Lost)
	return l.assess(ctx)
}

// subject returns what a restore or a consumer would read: the newest point, the newest complete
// point and the tier rows.
func (l *Leader) subject(ctx context.Context) (verify.Subject, error) {
	s := verify.Subject{Logs: rowLogs(l.cfg.View())}
	if l.previous != nil {
		addPoint(&s, l.previous)
	}
	for _, info := range slices.Backward(l.points) {
		if info.Partial {
			continue
		}
		if slices.Contains(s.Points, info.Key()) {
			break
		}
		switch p, err := format.ReadPoint(ctx, l.cfg.Store, info.Key()); {
		case format.IsLost(err):
			s.Points = append(s.Points, info.Key())
		case err != nil:
			return s, err
		default:
			addPoint(&s, p)
		}
		break
	}
	return s, nil
}

func addPoint(s *verify.Subject, p *format.Point) {
	s.Points, s.Snapshots = append(s.Points, p.Key()), append(s.Snapshots, p.Snapshot)
	for _, t := range p.Topics {
		for n := range t.Partitions {
			s.Logs = append(s.Logs, verify.Log{Topic: t.Name, Partition: state.TopicIDPartition{Topic: t.ID, Partition: int32(n)}, Chain: &t.Partitions[n]})
		}
	}
}

func rowLogs(v *state.View) (logs []verify.Log) {
	for key, row := range v.Tiers {
		if t, ok := v.TopicByID(key.Topic); ok && row.Start < row.End {
			manifest := format.ManifestRef{Key: row.Manifest, Base: row.Start, End: row.End}
			logs = append(logs, verify.Log{
				Topic:     t.Name,
				Partition: key,
				IsRow:     true,
				Chain:     &format.Chain{Start: row.Start, End: row.End, Manifest: manifest},
			})
		}
	}
	return logs
}
