package kafka

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// integration/test/backup compares the rules between settings with Kafka.
func TestTieringIsRefusedWithARemedy(t *testing.T) {
	available := func() error { return nil }
	tiered := configEntries(map[string]string{"remote.storage.enable": "true"})
	excluded := configEntries(map[string]string{"backup.enable": "false"})
	both := configEntries(map[string]string{"backup.enable": "FALSE", "remote.storage.enable": "true"})
	for _, tc := range []struct {
		topic         string
		check         func() error
		static        map[string]string
		before, after *state.Config
		want          string // "" if accepted
	}{
		{after: tiered, check: available},
		{after: tiered, want: "set object.storage.url"},
		{after: tiered, before: tiered}, // other settings can change without a store
		{after: tiered, check: func() error { return errors.New("finish the migration") }, want: "finish the migration"},
		{after: tiered, check: available, topic: state.OffsetsTopic, want: "internal topic"},
		{after: tiered, check: available, static: map[string]string{"log.cleanup.policy": "compact"}, want: "cleanup.policy=delete"},
		{after: tiered, check: available, static: map[string]string{"log.local.retention.ms": "-1"}, want: "must not retain more"},
		{after: configAfter(tiered, &statepb.SetConfig{Replace: true}), before: tiered, want: "remote.log.delete.on.disable=true"},
		{after: excluded},
		{after: both, before: tiered, check: available, want: "cannot be excluded"},
		{after: both, before: excluded, check: available, want: "cannot be excluded"},
	} {
		meta := newMeta(t)
		meta.register(t, 1, "localhost:1")
		b := &broker{cfg: Config{Static: tc.static}, deps: Deps{CheckTiering: tc.check}}
		f := b.checkTiering(meta.View(), tc.topic, tc.before, tc.after)
		if code, text := f.codeAndMessage(); (f == nil) != (tc.want == "") || f != nil && (code != kerr.InvalidConfig.Code || !strings.Contains(*text, tc.want)) {
			t.Errorf("got %v, want %q", f, tc.want)
		}
	}
}
