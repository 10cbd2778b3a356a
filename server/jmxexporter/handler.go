package jmxexporter

import (
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
	"golang.org/x/sync/semaphore"

	"github.com/barnabas-mq/barnabas/internal/interop/jmxrules"
)

// handler responds to scrapes while the port is open.
type handler struct {
	exporter *Exporter

	access    jmxrules.Access                  // as in the agent, a reload does not change it
	verify    func(user, password string) bool // nil without authentication
	verifying *semaphore.Weighted              // limits password hashing to one core
	accepted  atomic.Value                     // digest of the last valid Authorization header

	own              *prometheus.Registry // the metrics that rules do not apply to
	duration, failed prometheus.Gauge

	scraping   *semaphore.Weighted // guards the rest
	text       string              // of file
	file       *jmxrules.File
	translator *jmxrules.Translator
}

func newHandler(e *Exporter, text string) (*handler, error) {
	h := &handler{
		exporter: e, verifying: semaphore.NewWeighted(1), scraping: semaphore.NewWeighted(1), own: prometheus.NewRegistry(),
		duration: prometheus.NewGauge(prometheus.GaugeOpts{Name: "jmx_scrape_duration_seconds", Help: "Time spent on reading and translating the MBeans."}),
		failed:   prometheus.NewGauge(prometheus.GaugeOpts{Name: "jmx_scrape_error", Help: "1 if a rule failed, otherwise 0."}),
	}
	h.own.MustRegister(h.duration, h.failed, collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	err := h.load(text)
	if err != nil {
		return nil, err
	}
	h.access = h.file.Access
	e.report(rulesFile, h.unapplied())
	h.verify, err = h.access.Authenticator()
	return h, err
}

func (h *handler) load(text string) error {
	file, err := jmxrules.Parse(text, h.exporter.cfg.Version)
	if err != nil {
		return err
	}
	h.text = text
	h.file = file
	h.translator = jmxrules.NewTranslator(file)
	return nil
}

// reload follows changes of the rules file, and returns what it could not apply.
func (h *handler) reload() error {
	text, err := jmxrules.Read(h.exporter.cfg.RulesPath)
	if err == nil && text != h.text {
		err = h.load(text)
	}
	if err != nil {
		return fmt.Errorf("the previous rules stay in use: %w", err)
	}
	return h.unapplied()
}

func (h *handler) unapplied() error {
	if !maps.Equal(h.access, h.file.Access) {
		return errors.New("httpServer has changed: restart the node to apply it")
	}
	if len(h.file.Unsupported) > 0 {
		return fmt.Errorf("remove the unsupported sections: %s", strings.Join(h.file.Unsupported, ", "))
	}
	return nil
}

func (h *handler) authenticate(req *http.Request) bool {
	digest := sha256.Sum256([]byte(req.Header.Get("Authorization")))
	if h.verify == nil || h.accepted.Load() == digest {
		return true
	}
	user, password, given := req.BasicAuth()
	if !given {
		return false
	}
	err := h.verifying.Acquire(req.Context(), 1)
	if err != nil {
		return false
	}
	defer h.verifying.Release(1)
	valid := h.verify(user, password)
	if valid {
		h.accepted.Store(digest)
	}
	return valid
}

// ServeHTTP serves the metrics at every path but that of the agent's health check.
func (h *handler) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	authenticated := h.authenticate(req)
	if !authenticated {
		w.Header().Set("WWW-Authenticate", `Basic realm="/"`)
		http.Error(w, "the credentials of the rules file are required", http.StatusUnauthorized)
		return
	}
	if req.URL.Path == "/-/healthy" {
		fmt.Fprintln(w, "Exporter is healthy.")
		return
	}
	scrape, err := h.scrape(req.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	var out io.Writer = w
	if strings.Contains(req.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		compressed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		defer compressed.Close()
		out = compressed
	}
	names := req.URL.Query()["name[]"]
	wanted := func(name string) bool { return len(names) == 0 || slices.Contains(names, name) }
	// A write fails only if the client has gone, and Gather returns what it could read.
	families, _ := h.own.Gather()
	for _, family := range families {
		if wanted(family.GetName()) {
			_, _ = expfmt.MetricFamilyToText(out, family)
		}
	}
	_ = scrape.Write(out, wanted)
}

// scrape fails only if ctx ends while another scrape runs.
func (h *handler) scrape(ctx context.Context) (jmxrules.Scrape, error) {
	err := h.scraping.Acquire(ctx, 1)
	if err != nil {
		return jmxrules.Scrape{}, err
	}
	defer h.scraping.Release(1)
	began := time.Now()
	e := h.exporter
	e.report(rulesFile, h.reload())
	e.follow()
	r := reading{State: e.cfg.State(ctx), activity: e.cfg.Activity, requestVersions: e.cfg.RequestVersions}
	scrape, err := h.translator.Translate(r.attributes)
	e.report(translation, err)
	h.failed.Set(float64(oneIf(err != nil)))
	h.duration.Set(time.Since(began).Seconds())
	return scrape, nil
}
