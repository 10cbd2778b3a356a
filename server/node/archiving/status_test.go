package archiving

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// viewWith returns a cluster at a feature level, with a BackupState in protobuf text format.
func viewWith(t *testing.T, backup string) *state.View {
	t.Helper()
	text := fmt.Sprintf(`commands{version:1 bootstrap{cluster_id:"c" level:%d}}`, state.MinServedLevel)
	if backup != "" {
		text += `commands{version:1 term:1 set_backup_state{state{` + backup + `}}}`
	}
	var entry statepb.Entry
	if err := prototext.Unmarshal([]byte(text), &entry); err != nil {
		t.Fatal(err)
	}
	b, err := proto.Marshal(&entry)
	if err != nil {
		t.Fatal(err)
	}
	s := state.New()
	s.Apply(1, 1, b)
	return s.View()
}

func TestStatus(t *testing.T) {
	cfg := &objectstore.Settings{Interval: time.Minute}
	started, now := time.Unix(990, 0), time.Unix(1000, 0)
	for name, c := range map[string]struct {
		backup  string
		state   backupapi.State
		age     float64
		problem string
	}{
		"before the claim":          {``, backupapi.Starting, 10, ""},
		"current":                   {`mode:BACKUP_ACTIVE since_ms:1000 current_ms:970000`, backupapi.Active, 30, ""},
		"leader's clock is ahead":   {`mode:BACKUP_ACTIVE current_ms:1005000`, backupapi.Active, 0, ""},
		"restarted without a point": {`mode:BACKUP_ACTIVE since_ms:100000 partial:2`, backupapi.Active, 900, "2 of the partitions"},
		"failing":                   {`mode:BACKUP_ACTIVE current_ms:970000 error:"denied"`, backupapi.Active, 30, "denied"},
		"interrupted take-over":     {`mode:BACKUP_TAKING_OVER`, backupapi.Starting, 10, "run it again"},
		"superseded":                {`mode:BACKUP_SUPERSEDED`, backupapi.Superseded, 10, "taken the backup over"},
	} {
		v := viewWith(t, c.backup)
		s := statusOf(v, cfg, started, now)
		if p := s.Problem(); s.State != c.state || s.AgeSeconds != c.age || !strings.Contains(p, c.problem) || (p == "") != (c.problem == "") {
			t.Errorf("%s: %+v, problem %q", name, s, p)
		}
		if s := statusOf(v, nil, started, now); s != (backupapi.Status{State: backupapi.Off}) {
			t.Errorf("%s, after the URL was removed: %+v", name, s)
		}
	}
}
