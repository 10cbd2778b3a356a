// Package mirroring tests `barnabas mirror` between real clusters.
package mirroring

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const waitTimeout = 90 * time.Second

// site is a cluster with a client. Cluster is nil for Kafka.
type site struct {
	*harness.Cluster
	t      *testing.T
	addr   string
	opts   []kgo.Opt
	client *kgo.Client
	admin  *kadm.Client

	leaveGroups []func() // each stops a consumer that prevents a promotion
}

func connect(t *testing.T, addr string, opts ...kgo.Opt) *site {
	s := &site{t: t, addr: addr, opts: append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))}
	s.client = s.newClient()
	s.admin = kadm.NewClient(s.client)
	return s
}

func start(t *testing.T, o harness.Options) *site {
	c := harness.Start(t, o)
	s := connect(t, c.Bootstrap())
	s.Cluster = c
	return s
}

func (s *site) newClient(opts ...kgo.Opt) *kgo.Client {
	return harness.Client(s.t, strings.Split(s.addr, ","), slices.Concat(s.opts, opts)...)
}

func (s *site) ctx() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	s.t.Cleanup(cancel)
	return ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func barnabas(t *testing.T, args ...string) (string, error) {
	return fixture.RunCLI(t, "", args...)
}

// try runs a command line against the site.
func (s *site) try(line string) (string, error) {
	if !strings.HasPrefix(line, "mirror") && !strings.HasPrefix(line, "cluster") {
		return barnabas(s.t, append(strings.Fields(line), "-b", s.addr)...)
	}
	var admins []string
	for _, n := range s.Nodes {
		if n.Alive() {
			admins = append(admins, n.Admin)
		}
	}
	return barnabas(s.t, append(strings.Fields(line), "-a", strings.Join(admins, ","))...)
}

func (s *site) run(line string) string {
	s.t.Helper()
	out, err := s.try(line)
	s.t.Logf("$ %s\n%s", line, out)
	must(s.t, err)
	return out
}

func (s *site) fails(line, want string) {
	s.t.Helper()
	if out, err := s.try(line); err == nil || !strings.Contains(out, want) {
		s.t.Fatalf("%s: %v\n%s\nwant a failure with %q", line, err, out, want)
	}
}

// await repeats a command until its output matches, and returns the submatches.
func (s *site) await(line, pattern string) (match []string) {
	s.t.Helper()
	testtool.Eventually(s.t, waitTimeout, func() error {
		out, _ := s.try(line)
		match = regexp.MustCompile(pattern).FindStringSubmatch(out)
		if match == nil {
			return fmt.Errorf("%s: no %q in\n%s", line, pattern, out)
		}
		return nil
	})
	return match
}

func (s *site) awaitEnd(mirror, topic string, partition, end int) {
	s.t.Helper()
	s.await("mirror describe "+mirror, fmt.Sprintf(`%s +%d +mirroring +%d +%[3]d +0 `, topic, partition, end))
}

func (s *site) get(path string) string {
	s.t.Helper()
	resp, err := harness.HTTP.Get("http://" + s.Nodes[0].Admin + path)
	must(s.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s %v", path, resp.Status, err)
	}
	return string(body)
}

func records(topic, prefix string, n int) (all []*kgo.Record) {
	for i := range n {
		all = append(all, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: fmt.Append(nil, prefix, i), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte(prefix)}}})
	}
	return all
}

// produce writes to partition 0 with a new producer.
func (s *site) produce(topic, prefix string, n int) {
	s.t.Helper()
	must(s.t, s.newClient().ProduceSync(s.ctx(), records(topic, prefix, n)...).FirstErr())
}

// read returns the first n committed records of partition 0.
func (s *site) read(topic string, n int) (got []string) {
	s.t.Helper()
	cl := s.newClient(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	defer cl.Close()
	for ctx := s.ctx(); len(got) < n; {
		fetches := cl.PollRecords(ctx, n-len(got))
		must(s.t, fetches.Err())
		for _, r := range fetches.Records() {
			got = append(got, fmt.Sprintf("%d %s=%s %v %d", r.Offset, r.Key, r.Value, r.Headers, max(r.Timestamp.UnixMilli(), 0)))
		}
	}
	return got
}

func sameRecords(a, b *site, topic string, n int) {
	a.t.Helper()
	if x, y := a.read(topic, n), b.read(topic, n); !slices.Equal(x, y) {
		a.t.Fatalf("the copies of %s differ:\n%q\n%q", topic, x, y)
	}
}

func (s *site) commit(group, topic string, offset int64) {
	s.t.Helper()
	testtool.Eventually(s.t, waitTimeout, func() error {
		return s.admin.CommitAllOffsets(s.ctx(), group, kadm.Offsets{topic: {0: {Topic: topic, At: offset, LeaderEpoch: -1}}})
	})
}

func (s *site) awaitOffset(group, topic string, want int64) {
	s.t.Helper()
	testtool.Eventually(s.t, waitTimeout, func() error {
		all, err := s.admin.FetchOffsets(s.ctx(), group)
		if got, ok := all.Lookup(topic, 0); !ok || got.At != want {
			return fmt.Errorf("group %s is at %+v (%v), want %d", group, got, err, want)
		}
		return nil
	})
}

// createZnode creates a znode with its parents.
func createZnode(t *testing.T, addr, path, data string) {
	t.Helper()
	conn, _, err := zk.Connect([]string{addr}, 30*time.Second, zk.WithDialer(harness.DialTimeout), zk.WithLogInfo(false))
	must(t, err)
	defer conn.Close()
	for i := 1; i < len(path); i++ {
		if path[i] == '/' {
			_, _ = conn.Create(path[:i], nil, 0, zk.WorldACL(zk.PermAll)) // may exist
		}
	}
	_, err = conn.Create(path, []byte(data), 0, zk.WorldACL(zk.PermAll))
	must(t, err)
}

func (s *site) setShareOffset(group, topic string, offset int64) {
	s.t.Helper()
	testtool.Eventually(s.t, waitTimeout, func() error {
		req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic,
			Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: offset}}}}}
		resp, err := req.RequestWith(s.ctx(), s.client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
}
