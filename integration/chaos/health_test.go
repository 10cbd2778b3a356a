package main

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// A broker loses partition 0 of two topics, and a mock of its admin port claims that it is healthy.
func TestHiddenOutageIsFound(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Struck: true})
		n, topics := c.Node(1), []string{"t", canaryTopic}
		client := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for _, topic := range topics {
			harness.CreateTopic(t, c.Brokers(), topic, 2, 1, nil)
			if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		n.Stop()
		for _, topic := range topics {
			if err := vfs.RemoveAll(n.FS(), filepath.Join(n.Property("log.dirs"), "partitions", topic+"-0")); err != nil {
				t.Fatal(err)
			}
		}
		n.Start()
		c.AwaitServing()
		mock := n.Listen()
		go http.Serve(mock, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"reasons":[]}`) }))
		found := make(chan error, 1)
		defer watchHealth(client, []string{mock.Addr().String()}, topics[:1], audit.OutageLimit, func(err error) { found <- err })()
		select {
		case err := <-found:
			if !strings.HasSuffix(err.Error(), "could not read t-0, write health-canary-0") {
				t.Error(err)
			}
		case <-time.After(harness.StartLimit):
			t.Errorf("no violation within %v", harness.StartLimit)
		}
		if green, err := audit.IsGreen(t.Context(), n.Admin); green || err != nil {
			t.Errorf("the real /healthz: green %v, %v", green, err)
		}
	})
}
