package migrate

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/migrate/kafkalog"
)

func TestCheckAddsUpDirectoriesOnOneDisk(t *testing.T) {
	survey := func(formats ...int) kafkalog.DirSurvey {
		return kafkalog.DirSurvey{Source: t.TempDir(), NeededBytes: 600, FreeBytes: 1000, PendingBytes: 500,
			Replicas: []kafkalog.ReplicaSurvey{{Topic: "orders", Bytes: 500, Formats: formats}}}
	}
	var one, two CheckReport
	if one.addSurveys([]kafkalog.DirSurvey{survey(2)}); one.Blockers() != 0 {
		t.Errorf("one directory fits, but:\n%s", &one)
	}
	pending := two.addSurveys([]kafkalog.DirSurvey{survey(2), survey(0, 2)})
	text := strings.Join(strings.Fields(two.String()), " ")
	if pending != 1000 || two.Blockers() != 1 || !strings.Contains(text, "not enough disk space") || !strings.Contains(text, "orders 2 1.0 kB 0 2") {
		t.Errorf("%d bytes pending:\n%s", pending, &two)
	}
}
