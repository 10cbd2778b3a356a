package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/batch"
)

// `txn list` shows all transactional IDs, even if describing them takes several requests.
func TestTxnListOfManyIds(t *testing.T) {
	b := fakeCluster(t)
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(b, ",")...))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	const ids = 50
	for i := range ids {
		id := fmt.Sprint(i, "-", strings.Repeat("x", batch.MaxBytes/20))
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &id, 1000
		resp, err := req.RequestWith(context.Background(), cl)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var got []txnInfo
	if err := json.Unmarshal([]byte(mustRun(t, "", "txn", "list", "-b", b, "-o", "json")), &got); err != nil || len(got) != ids {
		t.Errorf("%d of %d ids: %v", len(got), ids, err)
	}
}

// Dynamic broker settings can be set for one broker or cluster-wide.
func TestConfigOfBrokers(t *testing.T) {
	b := fakeCluster(t)
	for name, want := range map[string]string{"0": "changed 0\n", allBrokers: "changed all brokers' settings\n"} {
		if got := mustRun(t, "", "config", "set", "broker", name, "log.retention.ms=1000", "-b", b); got != want {
			t.Error(got)
		}
		for _, of := range []string{"0", name} {
			if got := mustRun(t, "", "config", "get", "broker", of, "-b", b); !strings.Contains(got, "log.retention.ms") {
				t.Errorf("set for %s, and got for %s: %s", name, of, got)
			}
		}
		mustRun(t, "", "config", "unset", "broker", name, "log.retention.ms", "-b", b)
	}
}

// `txn abort` continues with the remaining IDs after one fails.
func TestTxnAbort(t *testing.T) {
	b := fakeCluster(t)
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(b, ",")...), kgo.TransactionalID("left"), kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := mustRun(t, "", "txn", "abort", "left", "--dry-run", "-b", b); got != "would abort left\n" {
		t.Error(got)
	}
	notice := func(ids string) string {
		return "about to abort the transaction of " + ids + " on cluster kfake at " + b + " (--bootstrap-server)\n"
	}
	got := run(t, "", "txn", "abort", "missing", "left", "-b", b)
	if got.out != "aborted left\n" || got.err != notice("missing, left")+"missing: transactional ID not found\n" || got.failure == nil {
		t.Errorf("%+v", got)
	}
	if again := run(t, "", "txn", "abort", "left", "-b", b); !strings.HasPrefix(again.err, notice("left")+"left: no open transaction") || again.failure == nil {
		t.Errorf("again: %+v", again)
	}
}
