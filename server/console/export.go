package console

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	maxExports         = 4           // concurrent; one client address may use half
	exportStep         = time.Minute // for one fetch
	maxExportedHeaders = 10_000      // of one record
)

// export is a download of records, partition by partition. It is streamed, so its size is
// unlimited.
type export struct {
	topic *state.Topic
	of    []id.TopicPartition
	// Each partition is exported from its offset in from to that in ends. One that from lacks is skipped.
	from, ends map[id.TopicPartition]id.Offset
	wanted     func(*record.Record) bool
}

// writeLine writes a record as `barnabas consume --format json` does. It goes piece by piece: as
// JSON a value may be six times as long.
func writeLine(w *bufio.Writer, tp id.TopicPartition, r *record.Record) error {
	w.WriteString(`{"topic":`)
	writeLossless(w, []byte(tp.Topic))
	fmt.Fprintf(w, `,"partition":%d,"offset":%d,"timestamp":%d,`, tp.Partition, r.Offset, r.Timestamp)
	writePair(w, r.Key, r.Value)
	headers, before := r.FirstHeaders(maxExportedHeaders), `,"headers":[{`
	for _, h := range headers {
		w.WriteString(before)
		writePair(w, []byte(h.Key), h.Value)
		before = "},{"
	}
	if len(headers) > 0 {
		w.WriteString("}]")
	}
	if left := r.HeaderCount() - len(headers); left > 0 {
		fmt.Fprintf(w, `,"headersLeftOut":%d`, left)
	}
	_, err := w.WriteString("}\n") // w keeps its first error
	return err
}

func writePair(w *bufio.Writer, key, value []byte) {
	w.WriteString(`"key":`)
	writeLossless(w, key)
	w.WriteString(`,"value":`)
	writeLossless(w, value)
}

// exportPiece is the number of bytes that are JSON-encoded at a time.
const exportPiece = 8 << 10

// writeLossless writes null, a string, or {"base64": ...} for invalid UTF-8.
func writeLossless(w *bufio.Writer, p []byte) {
	switch {
	case p == nil:
		w.WriteString("null")
	case utf8.Valid(p):
		w.WriteByte('"')
		for len(p) > 0 {
			n := min(len(p), exportPiece)
			for n < len(p) && !utf8.RuneStart(p[n]) {
				n++
			}
			quoted, _ := json.Marshal(string(p[:n])) // a string never fails
			w.Write(quoted[1 : len(quoted)-1])
			p = p[n:]
		}
		w.WriteByte('"')
	default:
		w.WriteString(`{"base64":"`)
		encoder := base64.NewEncoder(base64.StdEncoding, w)
		encoder.Write(p)
		encoder.Close()
		w.WriteString(`"}`)
	}
}

// downloaders limits concurrent downloads. They may take long, so excess requests fail instead of
// queueing.
type downloaders struct {
	mu sync.Mutex
	// hosts has the client's address for each download in progress.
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
	if len(d.hosts) == maxExports || own == maxExports/2 {
		return fmt.Errorf("too many downloads in progress (%d on this node, %d to your address): "+
			"wait for one to finish, or use another node", len(d.hosts), own)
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

// sendExport streams the export. On error it aborts the connection, so that a partial file does not
// look complete.
func (p *Pages) sendExport(w http.ResponseWriter, r *http.Request, e *export) {
	var err error
	(&download{name: e.topic.Name + ".jsonl"}).send(w)
	for _, tp := range e.of {
		for at, has := e.from[tp]; has && at < e.ends[tp]; {
			ctx, cancel := context.WithTimeout(r.Context(), exportStep)
			at, err = e.step(p.newVisit(ctx, r), w, tp, at)
			cancel()
			if err != nil {
				p.log.Info("console: record download aborted", "topic", tp.Topic, "partition", tp.Partition, "error", err)
				panic(http.ErrAbortHandler)
			}
		}
	}
}

// step writes the records of one fetch and returns the next offset.
func (e *export) step(v *visit, w io.Writer, tp id.TopicPartition, at id.Offset) (id.Offset, error) {
	lines := bufio.NewWriter(w)
	var unsent error
	_, next, _, err := fetch(v, e.topic, map[id.TopicPartition]id.Offset{tp: at}, func(r *record.Record) bool {
		if unsent == nil && r.Offset < e.ends[tp] && e.wanted(r) {
			unsent = writeLine(lines, tp, r)
		}
		return false // none is kept
	})
	if err == nil && next[tp] <= at {
		err = fmt.Errorf("cannot fetch offset %d from the leader", at)
	}
	return next[tp], errors.Join(err, lines.Flush())
}
