// Package audit has the checks and the disk faults that `make chaos` and `make simulate` share.
// Labels such as C17 name the checks in docs/reference/chaos.md.
package audit

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// OutageLimit is how long a partition may be unusable while /healthz reports nothing (C17).
const OutageLimit = 30 * time.Second

// HealthLedger compares what clients can do with what the nodes report.
// A node's health is green if it reports no problem (IsGreen), and otherwise red.
type HealthLedger struct {
	limit time.Duration

	mu         sync.Mutex
	succeeded  map[string]time.Time // by operation, such as "read t-0": its last success, or first sighting
	green, red time.Time            // the last response of each kind from any node
	greenSince time.Time            // start of the uninterrupted green responses
}

// NewHealthLedger returns a ledger that tolerates hidden outages up to the limit.
func NewHealthLedger(limit time.Duration) *HealthLedger {
	return &HealthLedger{limit: limit, succeeded: map[string]time.Time{}}
}

// Attempted records the outcome of a client operation.
func (l *HealthLedger) Attempted(operation string, ok bool, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.succeeded[operation]; ok || !known {
		l.succeeded[operation] = now
	}
}

// Reported records one node's health, and returns an error if an outage is being hidden. Health
// must have been green for two thirds of the limit, because a restarted node needs time to detect one.
func (l *HealthLedger) Reported(green bool, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !green {
		l.red = now
		return nil
	}
	// The green period starts over after a red response, or after a gap in which no node responded.
	if !l.red.Before(l.green) || now.Sub(l.green) > l.limit/3 {
		l.greenSince = now
	}
	l.green = now
	var failing []string
	for operation, at := range l.succeeded {
		if now.Sub(at) >= l.limit {
			failing = append(failing, operation)
		}
	}
	if failing == nil || now.Sub(l.greenSince) < l.limit*2/3 {
		return nil
	}
	slices.Sort(failing)
	return fmt.Errorf("C17: no node's /healthz reports a problem, but for %v clients could not %s", l.limit, strings.Join(failing, ", "))
}

const responseLimit = 10 * time.Second

// IsGreen queries /healthz. A directory that was set aside explains no outage, and would disable
// the check for the rest of the run.
func IsGreen(ctx context.Context, admin string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, responseLimit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+"/healthz?verbose", nil)
	if err != nil {
		return false, err
	}
	resp, err := harness.HTTP.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	type reason struct{ Name string }
	var body struct{ Reasons []reason }
	err = json.NewDecoder(resp.Body).Decode(&body)
	return !slices.ContainsFunc(body.Reasons, func(r reason) bool { return r.Name != "unknown directory" }), err
}
