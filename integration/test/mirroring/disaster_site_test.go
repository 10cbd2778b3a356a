//go:build release

package mirroring

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// disasterSite is a three-node cluster. The other site's mirror reaches it through a link that the test can cut.
type disasterSite struct {
	*harness.Cluster
	t     *testing.T
	name  string
	admin *kadm.Client
}

func startSite(t *testing.T, name string) *disasterSite {
	s := &disasterSite{Cluster: harness.Start(t, harness.Options{Nodes: 3, Proxied: true}), t: t, name: name}
	s.admin = kadm.NewClient(s.client())
	t.Logf("%s is in %s", name, s.Dir)
	return s
}

// client returns a local client, which a cut link does not affect.
func (s *disasterSite) client(opts ...kgo.Opt) *kgo.Client {
	return harness.Client(s.t, s.Brokers(), append(opts, s.Direct(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequestRetries(1<<20),
		kgo.RetryTimeout(harness.StartLimit), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))...)
}

func (s *disasterSite) cutLink() { s.Net.Isolate("client", "1", "2", "3") }

// mirror runs a subcommand of `barnabas mirror` against this site.
func (s *disasterSite) mirror(args ...string) []byte {
	s.t.Helper()
	out := siteCommand(s.t, slices.Concat([]string{"mirror"}, args, []string{"-b", s.Bootstrap()})...)
	s.t.Logf("%s$ barnabas mirror %s\n%s", s.name, strings.Join(args, " "), out)
	return out
}

func siteCommand(t *testing.T, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(limited(t), harness.Binary(t, false), args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("barnabas %v: %v\n%s%s", args, err, out, &stderr)
	}
	return out
}

func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), harness.StartLimit)
	t.Cleanup(cancel)
	return ctx
}

// offsets has one offset for each partition of a topic.
type offsets [partitions]int64

func (o offsets) reached(goal offsets) bool {
	for p := range o {
		if o[p] < goal[p] {
			return false
		}
	}
	return true
}

func (s *disasterSite) ends(topic string) (ends offsets) {
	s.t.Helper()
	testtool.Eventually(s.t, harness.StartLimit, func() error {
		listed, err := s.admin.ListEndOffsets(s.t.Context(), topic)
		if err = errors.Join(err, listed.Error()); err != nil || len(listed[topic]) != partitions {
			return fmt.Errorf("%s lists the ends of %d partitions of %s: %v", s.name, len(listed[topic]), topic, err)
		}
		listed.Each(func(o kadm.ListedOffset) { ends[o.Partition] = o.Offset })
		return nil
	})
	return ends
}

// catchUp waits until the site has copied what the source has now.
func (s *disasterSite) catchUp(source *disasterSite) {
	s.t.Helper()
	for _, topic := range topics {
		goal := source.ends(topic)
		testtool.Eventually(s.t, harness.StartLimit, func() error {
			if ends := s.ends(topic); !ends.reached(goal) {
				return fmt.Errorf("%s has copied %s up to %v, want %v", s.name, topic, ends, goal)
			}
			return nil
		})
	}
}

// position locates a record.
type position struct {
	Topic     string
	Partition int32
	Offset    int64
}

// siteRecords is a set of records by position.
type siteRecords map[position]*kgo.Record

func (all siteRecords) add(more ...*kgo.Record) {
	for _, r := range more {
		all[position{r.Topic, r.Partition, r.Offset}] = r
	}
}

func (all siteRecords) withoutMarkers() siteRecords {
	all = maps.Clone(all)
	maps.DeleteFunc(all, func(_ position, r *kgo.Record) bool { return r.Attrs.IsControl() })
	return all
}

// read returns both topics up to their high watermarks, with transaction markers. With read_committed, an open transaction fails the test.
func (s *disasterSite) read(level kgo.IsolationLevel) siteRecords {
	s.t.Helper()
	all, ctx := siteRecords{}, limited(s.t)
	for _, topic := range topics {
		client := s.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level), kgo.KeepControlRecords(), kgo.FetchMaxWait(100*time.Millisecond))
		for next, ends := (offsets{}), s.ends(topic); !next.reached(ends); {
			fetches := client.PollFetches(ctx)
			if err := fetches.Err(); err != nil && !kerr.IsRetriable(err) {
				s.t.Fatalf("read %s at %s up to %v of %v: %v", topic, s.name, next, ends, err)
			}
			fetches.EachRecord(func(r *kgo.Record) {
				all.add(r)
				next[r.Partition] = r.Offset + 1
			})
		}
		client.Close()
	}
	return all
}

// payload describes what a producer knows of its record.
func payload(r *kgo.Record) string {
	return fmt.Sprintf("key %q, value %q, headers %q, timestamp %d", r.Key, r.Value, r.Headers, r.Timestamp.UnixMilli())
}

// stored describes all that a consumer can see of a record.
func stored(r *kgo.Record) string {
	return fmt.Sprintf("%s, producer %d/%d, leader epoch %d, attributes %v", payload(r), r.ProducerID, r.ProducerEpoch, r.LeaderEpoch, r.Attrs)
}

func requireEqual(t *testing.T, what string, got, want siteRecords, describe func(*kgo.Record) string) {
	t.Helper()
	for at, r := range want {
		if got[at] == nil {
			t.Fatalf("%s: %d records, want %d; %v is missing: %s", what, len(got), len(want), at, describe(r))
		}
		if describe(got[at]) != describe(r) {
			t.Fatalf("%s: %v has %s, want %s", what, at, describe(got[at]), describe(r))
		}
	}
	for at, r := range got {
		if want[at] == nil {
			t.Fatalf("%s: %d records, want %d; %v is unexpected: %s", what, len(got), len(want), at, describe(r))
		}
	}
	t.Logf("%s: %d records match", what, len(got))
}
