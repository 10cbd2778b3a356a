package kafka

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/loglimit"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestRefusedBatchIsLoggedOnce(t *testing.T) {
	var logged strings.Builder
	h := &partitionHandlers{broker: &broker{log: slog.New(slog.NewTextHandler(&logged, nil))}}
	invalid := fmt.Errorf("%w: the cause", record.ErrInvalidRecord)
	for _, c := range []struct {
		name, client, topic string
		err                 error
		want                string
	}{
		{"the first", "app", "t", invalid, `client=app address=host:1 topic=t partition=0 version=3 error="invalid record: the cause"`},
		{"a repeat", "app", "t", invalid, ""},
		{"another client", "other", "t", invalid, "client=other"},
		{"another topic", "app", "u", invalid, "topic=u"},
		{"another cause", "app", "t", record.ErrTooLarge, "too large"},
		{"no fault of the records", "app", "t", partition.ErrNotLeader, ""},
		{"a corrupt stored batch", "app", "t", fmt.Errorf("%w: %w", partition.ErrStorage, record.ErrCorrupt), ""},
	} {
		logged.Reset()
		h.logRefusedBatch(&call{clientID: c.client, host: "host", addr: "host:1", version: 3}, c.topic, 0, c.err)
		if got := logged.String(); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: logged %q, want %q", c.name, got, c.want)
		}
	}

	logged.Reset()
	const clients = 2 * maxRefusalKinds
	for i := range clients {
		h.logRefusedBatch(&call{clientID: fmt.Sprint(i)}, "t", 0, invalid)
	}
	lines := strings.Count(logged.String(), "\n")
	if lines < loglimit.Burst || lines > clients/2 || len(h.refused.logged) > maxRefusalKinds {
		t.Errorf("%d client IDs cause %d lines and %d entries", clients, lines, len(h.refused.logged))
	}
}

func TestProduceLogsItsRefusal(t *testing.T) {
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	corrupt := batch(t, "x")
	corrupt[len(corrupt)-1] ^= 1
	produceResult(f.dial(t), produceOne(3, 1, "t", 0, corrupt))
	if got := fmt.Sprint(f.logs.take()); !strings.Contains(got, "refused a producer's records") {
		t.Errorf("logged %q", got)
	}
}
