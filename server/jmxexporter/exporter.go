// Package jmxexporter replaces Prometheus's jmx_exporter agent. It presents a node's measurements
// as Kafka's MBeans (mbeans.go), and serves them under the names that the agent's rules file gives.
//
// No failure here stops the node: it is logged, listed by Problems, and retried.
package jmxexporter

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/internal/cluster/connlimit"
	"github.com/barnabas-mq/barnabas/internal/interop/jmxrules"
)

const (
	retryInterval  = time.Second
	tickInterval   = 5 * time.Second // of moving averages, as in Kafka
	maxConnections = 32
)

// Config is the configuration of an Exporter, and its view of the node.
type Config struct {
	Listen, RulesPath, Version string
	RequestVersions            bool
	Listeners                  []string // names of the Kafka listeners

	Network  machine.Network
	Log      *slog.Logger
	Activity *activity.Recorder
	// Follow copies the node's own counters into Activity. Calls do not overlap.
	Follow func()
	// State is called once for each scrape.
	State func(context.Context) State
}

// Exporter serves one port. A nil Exporter is turned off.
type Exporter struct {
	cfg       Config
	following sync.Mutex // serializes Config.Follow
	lastRead  *string    // the rules file at the previous attempt to open the port; only Run uses it

	mu       sync.Mutex
	problems [numConcerns]string
}

// concern is a part of the Exporter that has at most one problem at a time.
type concern int

const (
	port concern = iota
	rulesFile
	translation
	numConcerns
)

// New returns an Exporter that does nothing until Run.
func New(cfg Config) *Exporter {
	// As in Kafka, these series exist before their first event.
	for key := range kmsg.DeleteGroups + 1 {
		betweenBrokers := kmsg.LeaderAndISR <= key && key <= kmsg.ControlledShutdown
		if !betweenBrokers {
			cfg.Activity.APIs.Get(key.Name())
		}
	}
	cfg.Activity.APIs.Get(activity.FetchConsumer)
	cfg.Activity.APIs.Get(activity.FetchFollower)
	for _, name := range cfg.Listeners {
		cfg.Activity.Listeners.Get(name)
	}
	return &Exporter{cfg: cfg}
}

// Problems lists, with remedies, the ways in which the port does not serve what is configured.
func (e *Exporter) Problems() []string {
	if e == nil {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(e.problems[:]), func(problem string) bool { return problem == "" })
}

// report sets a problem and logs it once, or clears it if cause is nil.
func (e *Exporter) report(about concern, cause error) {
	effects := [numConcerns]string{port: "is not serving", rulesFile: "does not apply all of its rules file", translation: "omits metrics"}
	problem := ""
	if cause != nil {
		problem = fmt.Sprintf("the jmx_exporter port %s %s: %v", e.cfg.Listen, effects[about], cause)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if problem != "" && problem != e.problems[about] {
		e.cfg.Log.Warn(problem)
	}
	e.problems[about] = problem
}

// Run serves the port until ctx ends. It always returns nil.
func (e *Exporter) Run(ctx context.Context) error {
	if e == nil {
		return nil
	}
	var ticker sync.WaitGroup
	defer ticker.Wait()
	ticker.Go(func() { e.updateRates(ctx) })
	for {
		err := e.serve(ctx)
		if ctx.Err() != nil {
			return nil
		}
		e.report(port, err)
		running := clock.Sleep(ctx, retryInterval)
		if !running {
			return nil
		}
	}
}

func (e *Exporter) updateRates(ctx context.Context) {
	last := time.Now()
	for clock.Sleep(ctx, tickInterval) {
		e.follow()
		now := time.Now()
		e.cfg.Activity.Tick(now.Sub(last))
		last = now
	}
}

func (e *Exporter) follow() {
	e.following.Lock()
	defer e.following.Unlock()
	e.cfg.Follow()
}

// readSettled reads the rules file, and fails if it has changed since the previous attempt. A file
// that is half written could lack the section that protects the port.
func (e *Exporter) readSettled() (string, error) {
	text, err := jmxrules.Read(e.cfg.RulesPath)
	if err != nil {
		e.lastRead = new(err.Error())
		return "", err
	}
	changed := e.lastRead != nil && *e.lastRead != text
	e.lastRead = &text
	if changed {
		return "", errors.New("its rules file has just changed, and will be read again in a second")
	}
	return text, nil
}

// serve makes one attempt to open the port, and serves it until ctx ends or it fails.
func (e *Exporter) serve(ctx context.Context) error {
	text, err := e.readSettled()
	if err != nil {
		return err
	}
	h, err := newHandler(e, text)
	if err != nil {
		return fmt.Errorf("%s: %w", e.cfg.RulesPath, err)
	}
	secure, err := h.access.TLS(e.cfg.Log)
	if err != nil {
		return fmt.Errorf("%s: %w", e.cfg.RulesPath, err)
	}
	ln, err := e.cfg.Network.Listen(e.cfg.Listen)
	if err != nil {
		return fmt.Errorf("%w: the node retries every second; free the port, or correct barnabas.jmx.exporter.listener", err)
	}
	ln = connlimit.New(connlimit.Config{Clients: "jmx_exporter port", Max: maxConnections, PerIP: maxConnections / 2, Wait: true, Log: e.cfg.Log}).Listener(ln)
	if secure != nil {
		ln = tls.NewListener(ln, secure)
	}
	server := &http.Server{
		Handler: h, ReadTimeout: time.Minute, ReadHeaderTimeout: 5 * time.Second, WriteTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		ErrorLog: slog.NewLogLogger(e.cfg.Log.Handler(), slog.LevelDebug),
	}
	defer server.Close()
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	e.report(port, nil)
	e.cfg.Log.Info("serving the jmx_exporter port", "address", e.cfg.Listen, "rules", e.cfg.RulesPath)
	return server.Serve(ln)
}
