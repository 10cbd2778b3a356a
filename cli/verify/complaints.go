package verify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Complaints is a slog.Handler for Options.Log that keeps the last error per message, to help
// explain clients without progress.
type Complaints struct {
	Refused func(error) // called for each authorization error

	mu   sync.Mutex
	last map[string]error
}

// IsRefusal reports whether err is an authorization error.
func IsRefusal(err error) bool {
	return errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.GroupAuthorizationFailed) ||
		errors.Is(err, kerr.ClusterAuthorizationFailed) || errors.Is(err, kerr.TransactionalIDAuthorizationFailed)
}

func (c *Complaints) Enabled(context.Context, slog.Level) bool { return true }
func (c *Complaints) WithAttrs([]slog.Attr) slog.Handler       { return c }
func (c *Complaints) WithGroup(string) slog.Handler            { return c }

func (c *Complaints) Handle(_ context.Context, r slog.Record) error {
	for a := range r.Attrs {
		err, ok := a.Value.Any().(error)
		if !ok {
			continue
		}
		if IsRefusal(err) {
			c.Refused(fmt.Errorf("%s: %w", r.Message, err))
		}
		c.mu.Lock()
		if c.last == nil {
			c.last = map[string]error{}
		}
		c.last[r.Message] = err
		c.mu.Unlock()
	}
	return nil
}

// Last returns one line per message, with its latest error.
func (c *Complaints) Last() (lines []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, what := range slices.Sorted(maps.Keys(c.last)) {
		lines = append(lines, fmt.Sprintf("%s: %v", what, c.last[what]))
	}
	return lines
}
