package round

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// update commits a change to the BackupState, unless it changes nothing.
func (l *Leader) update(ctx context.Context, change func(*statepb.BackupState)) error {
	v := l.cfg.View()
	next := v.Backup()
	next.SinceMs = cmp.Or(next.SinceMs, time.Now().UnixMilli())
	if change(next); proto.Equal(next, v.Backup()) {
		return nil
	}
	_, err := l.propose(ctx, &statepb.Command{Body: &statepb.Command_SetBackupState{SetBackupState: &statepb.SetBackupState{State: next}}})
	return err
}

// report publishes the outcome of a round to all nodes.
func (l *Leader) report(ctx context.Context, out outcome) error {
	return l.update(ctx, func(b *statepb.BackupState) {
		text := ""
		if err := cmp.Or(out.err, l.gcErr); err != nil && b.Mode != statepb.BackupMode_BACKUP_DRILL {
			text = strings.ToValidUTF8(err.Error(), "?")
		}
		if text != b.Error && text != "" {
			l.cfg.Log.Warn("backup round failed; retrying", "error", text)
		} else if text != b.Error {
			l.cfg.Log.Info("backup resumed")
		}
		if b.Error = text; out.point == nil {
			return
		}
		if b.Partial = int32(out.partial); out.partial == 0 {
			b.CurrentMs, b.CurrentIndex = out.timeMs, uint64(out.barrier)
		}
	})
}
