//go:build release

package clients

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// matrixSeed is fixed, because some of the clients' known bugs depend on the layout of a log.
const matrixSeed = 1

func TestClientsReadEveryKindOfLog(t *testing.T) {
	c := startCluster(t, matrixSeed)
	readAll(t, server{c.Bootstrap(), c.ZooKeeper()}, c.buildAll(shapes))
}

// stallLimit is how long all clients may be without progress before the unfinished ones count as stalled.
const stallLimit = time.Minute

// reading compares what one client prints for one log with what it should. Its matrix's mutex guards it.
type reading struct {
	client  *client
	log     *testLog
	want    []string // lines that are still to come
	got     int
	markers int
	atEnd   bool
	wrong   string // the first unexpected line
}

// problem says what keeps the reading from being complete, if anything.
func (r *reading) problem() string {
	switch {
	case r.wrong != "":
		return r.wrong
	case len(r.want) > 0:
		return fmt.Sprintf("stalled after %d records, before %.30q", r.got, r.want[0])
	case r.client.reportsEnd && !r.atEnd:
		return "did not reach the end offset"
	}
	return ""
}

func (r *reading) receive(text string) {
	_, keyAndValue, _ := strings.Cut(text, " ")
	isMarker := strings.HasPrefix(keyAndValue, "\x00")
	switch {
	case text == "end":
		r.atEnd = true
	case isMarker && r.client.showsMarkers:
		r.markers++
	case len(r.want) == 0:
		r.wrong = fmt.Sprintf("got %.30q after the last record", text)
	case text != r.want[0]:
		r.wrong = fmt.Sprintf("got %.30q after %d records, want %.30q", text, r.got, r.want[0])
	default:
		r.want = r.want[1:]
		r.got++
	}
}

// matrix is a set of running clients.
type matrix struct {
	t  *testing.T
	at server

	mu       sync.Mutex
	readings []*reading
	progress time.Time
}

// start has a client read logs.
func (m *matrix) start(c *client, logs ...*testLog) []*reading {
	if c.oneTopic && len(logs) > 1 {
		return append(m.start(c, logs[0]), m.start(c, logs[1:]...)...)
	}
	out := &output{matrix: m, byTopic: map[string]*reading{}}
	var topics []string
	var started []*reading
	for _, l := range logs {
		r := &reading{client: c, log: l, want: l.lines(c.committed)}
		out.byTopic[l.topic] = r
		topics, started = append(topics, l.topic), append(started, r)
	}
	m.mu.Lock()
	m.readings = append(m.readings, started...)
	m.mu.Unlock()
	c.start(m.t, m.at, topics, out)
	return started
}

// pending reports whether the client may still complete the reading.
func (r *reading) pending() bool { return r.wrong == "" && r.problem() != "" }

// await returns when none of the readings is pending, or when no client has made progress for a limit.
func (m *matrix) await(readings []*reading, pending func(*reading) bool, limit time.Duration) {
	begun := time.Now()
	for {
		m.mu.Lock()
		stalled := min(time.Since(begun), time.Since(m.progress)) > limit
		done := stalled || !slices.ContainsFunc(readings, pending)
		m.mu.Unlock()
		if done {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// finish waits for the records that the logs have, and then appends one more to each. A client gets that one next only
// if it has passed whatever ends the log, and has not gone back.
func (m *matrix) finish(readings []*reading, logs []*testLog) {
	m.await(readings, (*reading).pending, stallLimit)
	m.mu.Lock()
	complete := slices.DeleteFunc(slices.Clone(readings), func(r *reading) bool { return r.problem() != "" })
	m.mu.Unlock()
	for _, l := range logs {
		last := &kgo.Record{Offset: l.end(), Key: []byte("last"), Value: []byte("last")}
		m.mu.Lock()
		for _, r := range m.readings {
			if r.log == l {
				r.want = append(r.want, line(last))
			}
		}
		m.mu.Unlock()
		l.send(l.anonymous(plain), []*kgo.Record{last})
	}
	m.await(complete, (*reading).pending, stallLimit)
}

// report fails the test for each incomplete reading.
func (m *matrix) report(readings []*reading) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range readings {
		if r.problem() != "" {
			m.t.Errorf("%s, topic %s: %s", r.client.name, r.log.topic, r.problem())
		}
	}
	m.t.Logf("checked %d combinations of a client and a log", len(readings))
}

// output takes the standard output of one process.
type output struct {
	*matrix
	byTopic map[string]*reading
	rest    []byte
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rest = append(o.rest, p...)
	for {
		whole, rest, found := bytes.Cut(o.rest, []byte("\n"))
		if !found {
			return len(p), nil
		}
		o.rest = rest
		topic, text, _ := strings.Cut(string(whole), " ")
		r := o.byTopic[topic]
		if r != nil && r.wrong == "" {
			r.receive(text)
			o.progress = time.Now()
		}
	}
}

// readAll has each client read each log.
func readAll(t *testing.T, at server, logs []*testLog) {
	m := &matrix{t: t, at: at}
	var readings []*reading
	for i := range clients {
		c := &clients[i]
		readings = append(readings, m.start(c, c.readable(logs)...)...)
	}
	m.finish(readings, logs)
	m.report(readings)
}
