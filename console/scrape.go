package console

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
)

// scrapes serves metrics. Everybody may ask for them, and to gather them may take many megabytes. So it is done once for all who wait. A client that is slow to
// take its answer holds only the packed text, and keeps nobody waiting.
type scrapes struct {
	of    prometheus.Gatherer
	begun atomic.Uint64 // gatherings

	mu      sync.Mutex
	gzipped []byte
	err     error
}

func (s *scrapes) serve(w http.ResponseWriter, r *http.Request) {
	packed, err := s.next()
	text := io.Reader(bytes.NewReader(packed))
	switch {
	case err != nil:
	case strings.Contains(r.Header.Get("Accept-Encoding"), "gzip"):
		w.Header().Set("Content-Encoding", "gzip")
	default:
		text, err = gzip.NewReader(text)
	}
	if err != nil {
		http.Error(w, "failed to collect metrics: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", string(expfmt.NewFormat(expfmt.TypeTextPlain)))
	_, _ = io.Copy(w, text) // the client may be gone
}

// next is the outcome of a gathering that begins after the call.
func (s *scrapes) next() ([]byte, error) {
	before := s.begun.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.begun.CompareAndSwap(before, before+1) {
		s.gzipped, s.err = s.gather()
	}
	return s.gzipped, s.err
}

func (s *scrapes) gather() ([]byte, error) {
	families, err := s.of.Gather()
	if err != nil {
		return nil, err
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(w, f); err != nil {
			return nil, err
		}
	}
	err = w.Close()
	return packed.Bytes(), err
}
