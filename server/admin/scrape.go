package admin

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

// scrapes serves /metrics. The endpoint may be public and a collection can allocate many megabytes, so
// waiting requests share one. A slow client holds only the gzipped text and blocks no other.
type scrapes struct {
	of        prometheus.Gatherer
	groups    *GroupStream
	unlimited bool          // ignores GroupStream.MaxOffsets
	begun     atomic.Uint64 // number of collections started

	// mu is held during a collection, and guards the result of the last one.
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

// next returns the result of a collection that started after the call.
func (s *scrapes) next() ([]byte, error) {
	before := s.begun.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	// If the count has changed, another request began and finished a collection while this one waited.
	if s.begun.CompareAndSwap(before, before+1) {
		s.gzipped, s.err = s.gather()
	}
	return s.gzipped, s.err
}

func (s *scrapes) gather() ([]byte, error) {
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid
	if err := s.groups.writeAfter(func() error { return s.writeRegistry(w) }, w, s.unlimited); err != nil {
		return nil, err
	}
	err := w.Close()
	return packed.Bytes(), err
}

func (s *scrapes) writeRegistry(w io.Writer) error {
	families, err := s.of.Gather()
	if err != nil {
		return err
	}
	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(w, f); err != nil {
			return err
		}
	}
	return nil
}
