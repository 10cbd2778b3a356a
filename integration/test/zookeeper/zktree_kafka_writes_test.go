//go:build compat

package zookeeper

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// Kafka gets only the writes that barnabas accepts. Many of the others would break its controller.
func TestRecordedWritesMatchKafka(t *testing.T) {
	ours := acceptedWrites(t)
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			s, all := startKafka(t, release), facts{}
			for _, at := range targets() {
				for _, w := range writes() {
					name := caseName(at, w)
					expected := facts{}
					for _, fact := range []string{name + ", znode", name + ", effect"} {
						if value, ok := ours[fact]; ok {
							expected[fact] = value
						}
					}
					if len(expected) > 0 {
						maps.Copy(all, s.kafkaOutcome(at, w, func(f facts) bool { return len(unexplained(release, f, expected)) == 0 }))
					}
				}
			}
			testtool.Generated(t, "integration/test/zookeeper/"+writesRecording(release), all.String())
		})
	}
}

// effectLimit is how long Kafka gets to reach the outcome that barnabas has.
const effectLimit = 15 * time.Second

// kafkaOutcome returns what Kafka makes of a write, once that is as expected or effectLimit has passed.
func (s *system) kafkaOutcome(at target, w write, expected func(facts) bool) facts {
	name, p := caseName(at, w), at.prepare(s)
	settle := func() {
		if p.effect != nil {
			s.settle()
		}
	}
	settle()
	code, written := s.apply(w, p)
	if code != jute.OK {
		return facts{name + ", znode": "the write returns " + code.String()}
	}
	defer s.finish(p, written)
	if p.entity != "" {
		s.notify(p.entity)
	}
	settle()
	for begun := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		if f := s.observe(name, p, written); expected(f) {
			return f
		} else if time.Since(begun) > effectLimit {
			s.t.Logf("unexpected: %v", f)
			return f
		}
	}
}

func startKafka(t *testing.T, release string) *system {
	c := reference.NewCluster(t, reference.Layout{Release: reference.Release(release), Brokers: 2,
		ZooKeeperJars: testtool.Need(t, testtool.ZooKeeper395), ZooKeeperConfig: []string{"extendedTypesEnabled=true", "forceSync=no"},
		Properties: func(h *reference.Host) []string {
			lines := []string{fmt.Sprint("broker.id=", h.ID+1), "zookeeper.session.timeout.ms=40000"}
			for key, value := range systemProperties {
				lines = append(lines, key+"="+value)
			}
			return lines
		}})
	c.StartZooKeeper()
	c.StartKafka(c.Brokers...)
	s := newSystem(t, c.Connect(), c.Bootstrap())
	s.old = !c.Release.AtLeast("2.8.2")
	marker, limited := s.newTopic("[1]"), false
	// The controller handles its events in order, and so does a broker its change notifications.
	s.settle = func() {
		request := "/admin/delete_topics/" + s.newName()
		s.put(request, "")
		limit, want := "1000000", "unlimited"
		limited = !limited
		if limited {
			limit, want = smallMessages, "limited"
		}
		s.configure("topics/"+marker, "max.message.bytes", limit)
		s.await("the controller and broker 1 have caught up", func() bool { return !s.exists(request) && s.sizeLimit(marker) == want })
	}
	return s
}
