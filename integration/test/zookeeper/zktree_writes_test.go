package zookeeper

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// write is a kind of write, for any path.
type write struct {
	mode  createMode // only the name and op are set for setData and delete
	data  string     // null, empty or valid; "" for a delete
	multi bool
}

type createMode struct {
	name  string
	op    jute.Op
	flags int32
}

func writes() (all []write) {
	for _, mode := range []createMode{
		{"create", jute.OpCreate, 0},
		{"create ephemeral", jute.OpCreate, jute.FlagEphemeral},
		{"create sequential", jute.OpCreate, jute.FlagSequential},
		{"create ephemeral sequential", jute.OpCreate, jute.FlagEphemeral | jute.FlagSequential},
		{"create container", jute.OpContainer, jute.FlagContainer},
		{"create TTL", jute.OpCreateTTL, jute.FlagTTL},
		{"create TTL sequential", jute.OpCreateTTL, jute.FlagTTLSequential},
		{"setData", jute.OpSetData, 0},
	} {
		for _, data := range []string{"null", "empty", "valid"} {
			all = append(all, write{mode, data, false}, write{mode, data, true})
		}
	}
	deletion := createMode{"delete", jute.OpDelete, 0}
	return append(all, write{deletion, "", false}, write{deletion, "", true})
}

func (w write) String() string {
	text := strings.TrimSpace(w.mode.name + " " + w.data)
	if w.multi {
		return text + " in multi"
	}
	return text
}

// apply returns the result of a write, and the path that it wrote.
func (s *system) apply(w write, p place) (code jute.Code, written string) {
	data := map[string][]byte{"empty": {}, "valid": []byte(p.data)}[w.data]
	create := jute.CreateRequest{Path: p.path, Data: data, ACL: jute.OpenACL, Flags: w.mode.flags}
	var record jute.Record = &create
	switch w.mode.op {
	case jute.OpCreateTTL:
		record = &jute.CreateTTLRequest{CreateRequest: create, TTL: time.Hour.Milliseconds()}
	case jute.OpSetData:
		record = &jute.SetDataRequest{Path: p.path, Data: data, Version: -1}
	case jute.OpDelete:
		record = &jute.PathVersion{Path: p.path, Version: -1}
	}
	var body jute.Decoder
	if w.multi {
		reply := s.call(jute.OpMulti, &jute.Multi{Parts: []jute.Part{{Op: w.mode.op, Record: record}}})
		body = jute.NewDecoder(reply.Body)
		_, _ = body.Int(), body.Bool() // of the part's header
		code = cmp.Or(reply.Code, jute.Code(body.Int()))
	} else {
		reply := s.call(w.mode.op, record)
		code, body = reply.Code, jute.NewDecoder(reply.Body)
	}
	if code != jute.OK || w.mode.op == jute.OpSetData || w.mode.op == jute.OpDelete {
		return code, p.path
	}
	return code, body.String()
}

var generatedName = regexp.MustCompile(`name\d+`)

// observe returns the state of a znode and the place's effect, as facts whose names begin with name.
func (s *system) observe(name string, p place, znode string) facts {
	f := facts{name + ", znode": s.describe(znode)}
	if p.effect != nil {
		if effect := p.effect(); effect != "" {
			f[name+", effect"] = effect
		}
	}
	for key, value := range f {
		f[key] = generatedName.ReplaceAllString(value, "NAME")
	}
	return f
}

// describe returns the content of a znode, without what differs among Kafka's releases.
func (s *system) describe(znode string) string {
	reply := s.call(jute.OpGetData, &jute.PathWatch{Path: znode})
	if reply.Code != jute.OK {
		return reply.Code.String()
	}
	body := jute.NewDecoder(reply.Body)
	data, mode := body.Bytes(), ""
	if body.Stat().EphemeralOwner > 0 {
		mode = "ephemeral "
	}
	var fields map[string]any
	switch isConfig := state.ParsePath(znode).Kind == state.PathConfig || strings.HasPrefix(znode, "/config/ips/"); {
	case isConfig && len(data) == 0: // Kafka reads that as an empty configuration
		return mode + `{"config":{}}`
	case data == nil:
		return mode + "null"
	case json.Unmarshal(data, &fields) != nil:
		return mode + fmt.Sprintf("%q", data)
	}
	maps.DeleteFunc(fields, func(field string, value any) bool {
		return field == "version" || field == "topic_id" || strings.HasSuffix(field, "_replicas") && fmt.Sprint(value) == "map[]"
	})
	text, err := json.Marshal(fields) // with sorted keys
	must(s.t, err)
	return mode + string(text)
}

// finish cleans up after a write that succeeded.
func (s *system) finish(p place, written string) {
	if written != p.path {
		s.remove(written)
	}
	if p.reset != nil {
		p.reset()
	}
}

func caseName(at target, w write) string { return fmt.Sprintf("%s, %v", at.name, w) }

// acceptedWrites makes every write to every target of barnabas, and returns the outcomes of those that
// succeed. The others must change nothing.
func acceptedWrites(t *testing.T) facts {
	all := facts{}
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Properties: systemProperties})
		s := newSystem(t, c.Node(harness.Controller(t, c.Brokers())).ZooKeeper, c.Brokers())
		s.settle = func() { time.Sleep(10 * time.Millisecond) }
		for _, at := range targets() {
			var p place
			var before facts // nil: p is used up
			for _, w := range writes() {
				if before == nil {
					p = at.prepare(s)
					s.settle()
					before = s.observe("", p, p.path)
				}
				code, written := s.apply(w, p)
				if code != jute.OK {
					continue // any change shows below, or in the outcome of the next write that succeeds
				}
				if p.entity != "" {
					s.notify(p.entity)
				}
				if s.settle(); p.moves && written == p.path {
					time.Sleep(2 * time.Second)
				}
				maps.Copy(all, s.observe(caseName(at, w), p, written))
				s.finish(p, written)
				before = nil
			}
			if before == nil {
				continue
			}
			s.settle()
			if changes := differences(before, s.observe("", p, p.path)); changes != nil {
				t.Errorf("%s: writes that fail have an effect: %v", at.name, changes)
			}
			s.finish(p, p.path)
		}
	})
	return all
}

// releases are those whose outcomes are recorded.
var releases = []string{"1.1.1", "3.9.1"}

func writesRecording(release string) string { return "testdata/writes-" + release + ".txt" }

// deliberateOutcomes matches the differences from Kafka that are intended. A difference reads
// "release name: Kafka's value => ours".
var deliberateOutcomes = []*regexp.Regexp{
	// The controller of this release fails on the request, and leaves its znode, which blocks later ones.
	regexp.MustCompile(`^1\.1\.1 /admin/preferred_replica_election \(absent partition\), create (ephemeral |container |TTL )?valid`),
	// This release cannot describe quotas.
	regexp.MustCompile(`^1\.1\.1 /config/(clients|users|ips)/.*, effect: - => `),
}

// unexplained returns the differences that are not deliberate.
func unexplained(release string, kafka, ours facts) []string {
	return slices.DeleteFunc(differences(kafka, ours), func(line string) bool {
		return slices.ContainsFunc(deliberateOutcomes, func(pattern *regexp.Regexp) bool { return pattern.MatchString(release + " " + line) })
	})
}

// Each write under /admin, /config and /brokers has Kafka's effect, or fails and has none. The recordings
// list exactly the writes that succeed.
func TestWritesHaveKafkasEffectOrFail(t *testing.T) {
	ours := acceptedWrites(t)
	for _, release := range releases {
		recorded, err := os.ReadFile(writesRecording(release))
		must(t, err)
		for _, line := range unexplained(release, parseFacts(string(recorded)), ours) {
			t.Error(release, line)
		}
	}
}

func differences(kafka, ours facts) (lines []string) {
	both := maps.Clone(kafka)
	maps.Copy(both, ours)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		if kafka[name] != ours[name] {
			lines = append(lines, fmt.Sprintf("%s: %s => %s", name, cmp.Or(kafka[name], "-"), cmp.Or(ours[name], "-")))
		}
	}
	return lines
}
