package round

import (
	"cmp"
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// update commits a change to the BackupState, unless it changes nothing.
func (l *Leader) update(ctx context.Context, change func(*statepb.BackupState)) error {
	v := l.cfg.View()
	next := v.Backup()
	next.SinceMs = cmp.Or(next.SinceMs, l.cfg.Date.Now().UnixMilli())
	if change(next); proto.Equal(next, v.Backup()) {
		return nil
	}
	_, err := l.propose(ctx, &statepb.Command{Body: &statepb.Command_SetBackupState{SetBackupState: &statepb.SetBackupState{State: next}}})
	return err
}

// report publishes the outcome of a round to all nodes.
func (l *Leader) report(ctx context.Context, out outcome) error {
	l.roundErr = out.err
	return l.update(ctx, func(b *statepb.BackupState) {
		if l.setError(b); out.point == nil {
			return
		}
		b.Point, b.Partial = out.point.Key(), int32(out.partial)
		if out.partial == 0 {
			b.CurrentIndex = uint64(out.barrier)
		}
		if restorable := out.partial == 0 && out.damage == nil; restorable { // otherwise the age grows, and its alert fires
			b.CurrentMs = out.timeMs
		}
	})
}

// publish updates the status between rounds.
func (l *Leader) publish(ctx context.Context) error { return l.update(ctx, l.setError) }

func (l *Leader) setError(b *statepb.BackupState) {
	text := ""
	if err := cmp.Or(l.roundErr, l.damage.err, l.checkErr, l.gcErr); err != nil && b.Mode != statepb.BackupMode_BACKUP_DRILL {
		text = strings.ToValidUTF8(err.Error(), "?")
	}
	if text != b.Error && text != "" {
		l.cfg.Log.Warn("backup is failing; retrying", "error", text)
	} else if text != b.Error {
		l.cfg.Log.Info("backup resumed")
	}
	b.Error = text
}
