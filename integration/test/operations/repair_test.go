package operations

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// checkPage fails unless a page of the admin port has a status and contains a text.
func (o operator) checkPage(path string, status int, want string) error {
	resp, err := harness.HTTP.Get("http://" + o.n.Admin + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); resp.StatusCode != status || !strings.Contains(string(body), want) {
		return fmt.Errorf("%s: want %d and %q, got %s: %.2000s", path, status, want, resp.Status, body)
	}
	return nil
}

func (o operator) awaitPage(path string, status int, want string) {
	o.t.Helper()
	testtool.Eventually(o.t, harness.StartLimit, func() error { return o.checkPage(path, status, want) })
}

// awaitMetric waits until some node exports a sample.
func awaitMetric(t *testing.T, c *harness.Cluster, sample string) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, func() (err error) {
		for _, n := range c.Nodes {
			if err = (operator{t, n}).checkPage("/metrics", http.StatusOK, "\n"+sample+"\n"); err == nil {
				break
			}
		}
		return err
	})
}

// Every replica of one topic has the same corrupt batch, and every replica of another loses its end.
func TestTopicRepair(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		o := operator{t, c.Node(1)}
		damage := map[string]func([]byte) []byte{
			"corrupt": func(log []byte) []byte { log[len(log)/3*2-2] ^= 1; return log },
			"short":   func(log []byte) []byte { return log[:len(log)/3] },
		}
		for topic := range damage {
			o.run("", "topic create "+topic+" -p 1 -r 3 --config min.insync.replicas=3", "created")
			for _, value := range []string{"a\n", "b\n", "c\n"} {
				o.run(value, "produce -t "+topic, "")
			}
		}
		o.run("", "consume -t short -g g --from-beginning -n 3", "a\nb\nc\n")
		o.run("", "topic repair corrupt:0", "no known corruption")
		o.refused("topic repair corrupt:1", "does not exist")
		for _, n := range c.Nodes {
			n.Stop()
			for topic, change := range damage {
				path := filepath.Join(n.Property("log.dirs"), "partitions", topic+"-0", "00000000000000000000.log")
				log, err := vfs.ReadFile(n.FS(), path)
				if err == nil {
					err = vfs.WriteTail(n.FS(), path, 0, change(log))
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, n := range c.Nodes {
			n.Start()
		}

		o.awaitPage("/healthz?verbose", http.StatusServiceUnavailable, "short-0 lost acknowledged records on every replica, from offset 1 to at least 2")
		testtool.Eventually(t, harness.StartLimit, func() error { return o.check(false, "", "cluster doctor", "barnabas topic repair short:0") })
		awaitMetric(t, c, "barnabas_partitions_lost_records 1")
		o.await("topic repair short:0 --dry-run", "loss of offsets 1 to 2")
		o.await("topic repair short:0", "loss of offsets 1 to 2 accepted")
		awaitMetric(t, c, "barnabas_partitions_lost_records 0")
		o.await("topic repair corrupt:0 --dry-run", "offsets 1 to 1 dropped")
		o.await("topic repair corrupt:0", "the corrupt bytes are in")
		for _, n := range c.Nodes {
			operator{t, n}.awaitPage("/healthz?verbose", http.StatusOK, "")
		}
		o.run("", "consume -t corrupt --from-beginning -n 2", "a\nc\n")
		o.run("d\ne\nf\n", "produce -t short", "")
		o.run("", "consume -t short -g g -n 1", "d\n") // the group's offset was lowered
	})
}
