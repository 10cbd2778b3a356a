package pages

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	mostExports         = 4           // at a time, half of them for one address
	exportStep          = time.Minute // for one fetch
	mostExportedHeaders = 10_000      // of one record
)

// export is a file of records, one partition after the other. It is sent while it is read, so it may have any size.
type export struct {
	topic      *state.Topic
	of         []id.TopicPartition
	from, ends map[id.TopicPartition]id.Offset
	wanted     func(*record.Record) bool
}

// exported is a line of the file, as `barnabas consume --format json` writes it.
type exported struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    id.Offset `json:"offset"`
	Timestamp int64     `json:"timestamp"`
	pair
	Headers []pair `json:"headers,omitempty"`
	Left    int    `json:"headersLeftOut,omitempty"`
}

type pair struct {
	Key   any `json:"key"`
	Value any `json:"value"`
}

// lossless is null, a text, or {"base64": ...} for bytes that are no UTF-8.
func lossless(p []byte) any {
	switch {
	case p == nil:
		return nil
	case utf8.Valid(p):
		return string(p)
	}
	return map[string][]byte{"base64": p}
}

// downloaders are the addresses to which exports are being sent. That may take long, so nobody waits for a place.
type downloaders struct {
	mu    sync.Mutex
	hosts []string
}

func (d *downloaders) enter(host string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	own := 0
	for _, h := range d.hosts {
		if h == host {
			own++
		}
	}
	if len(d.hosts) == mostExports || own == mostExports/2 {
		return fmt.Errorf("this node sends %d downloads already, %d of them to your address: wait for one to end, or ask another node", len(d.hosts), own)
	}
	d.hosts = append(d.hosts, host)
	return nil
}

func (d *downloaders) leave(host string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := slices.Index(d.hosts, host)
	d.hosts = slices.Delete(d.hosts, i, i+1)
}

// sendExport breaks the connection off when it cannot go on, so that nobody takes a part for the whole.
func (p *Pages) sendExport(w http.ResponseWriter, v *visit, r *http.Request, e *export) {
	err := p.exports.enter(v.Client.Host)
	if err != nil {
		p.explain(w, r, err)
		return
	}
	defer p.exports.leave(v.Client.Host)
	(&download{name: e.topic.Name + ".jsonl"}).send(w)
	for _, tp := range e.of {
		for at, has := e.from[tp]; has && at < e.ends[tp]; {
			ctx, cancel := context.WithTimeout(r.Context(), exportStep)
			at, err = e.step(p.visit(ctx, r), w, tp, at)
			cancel()
			if err != nil {
				p.log.Info("console: a download of records was broken off", "topic", tp.Topic, "partition", tp.Partition, "err", err)
				panic(http.ErrAbortHandler)
			}
		}
	}
}

// step writes what one fetch brings, and returns where the next one begins.
func (e *export) step(v *visit, w io.Writer, tp id.TopicPartition, at id.Offset) (id.Offset, error) {
	lines := json.NewEncoder(w)
	var unsent error
	_, next, _, err := fetch(v, e.topic, map[id.TopicPartition]id.Offset{tp: at}, func(r *record.Record) bool {
		if unsent == nil && r.Offset < e.ends[tp] && e.wanted(r) {
			line := exported{Topic: tp.Topic, Partition: tp.Partition, Offset: r.Offset, Timestamp: r.Timestamp, pair: pair{lossless(r.Key), lossless(r.Value)}}
			for _, h := range r.FirstHeaders(mostExportedHeaders) {
				line.Headers = append(line.Headers, pair{lossless([]byte(h.Key)), lossless(h.Value)})
			}
			line.Left = r.HeaderCount() - len(line.Headers)
			unsent = lines.Encode(line)
		}
		return false // none is kept
	})
	if err == nil && next[tp] <= at {
		err = fmt.Errorf("no leader gives offset %d", at)
	}
	return next[tp], errors.Join(err, unsent)
}
