package failover

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Opening a named pipe blocks in the kernel as a hung disk does. Here it blocks the goroutine that
// opens the replicas of all log directories.
func TestHungLogDirFailsAlone(t *testing.T) {
	t.Parallel()
	c := harness.Prepare(t, harness.Options{Nodes: 3})
	one := c.Node(1)
	second := filepath.Join(filepath.Dir(one.Config), "second")
	one.Configure(map[string]string{"log.dirs": one.Property("log.dirs") + "," + second})
	for _, n := range c.Nodes {
		n.Start()
	}
	c.AwaitServing()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	client := harness.Client(t, c.Brokers(), kgo.DisableIdempotentWrite())
	createOnOne := func(topic string) {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}}}}
		resp, err := req.RequestWith(t.Context(), client.Broker(2))
		must(err)
		must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	}
	produce := func(topic string) (offset int64) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r, err := client.ProduceSync(ctx, &kgo.Record{Topic: topic}).First()
		must(err)
		return r.Offset
	}
	for _, topic := range []string{"on-first", "on-second"} {
		createOnOne(topic)
		produce(topic)
	}
	_, err := os.Stat(filepath.Join(second, "partitions", "on-second-0"))
	must(err)

	pipe := filepath.Join(second, "partitions", "hangs-0", "partition.metadata")
	must(errors.Join(os.Mkdir(filepath.Dir(pipe), 0o750), syscall.Mkfifo(pipe, 0o600)))
	createOnOne("hangs")
	testtool.Eventually(t, time.Minute, func() error { return readyzReports(one, http.StatusOK, second+" is lost") })
	produce("on-first")
	createOnOne("created-meanwhile")
	produce("created-meanwhile")
	must(readyzReports(one, http.StatusOK, second+" is stalled"))
	fixture.AwaitStatus(t, one, "/healthz", http.StatusServiceUnavailable)

	writer, err := os.OpenFile(pipe, os.O_RDWR, 0)
	must(err)
	must(errors.Join(os.Remove(pipe), writer.Close()))
	if produce("on-second") == 0 {
		t.Error("the directory returned without its record")
	}
	fixture.AwaitStatus(t, one, "/healthz", http.StatusOK)
}
