package node

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
)

// This file changes the log level of a running node, globally or per component. It uses
// Log4j's level names, as Kafka's broker loggers do (KIP-412).

// root is the logger whose level applies to components that have none of their own.
const root = "root"

var levelByName = map[string]slog.Level{
	"TRACE": slog.LevelDebug - 4, "DEBUG": slog.LevelDebug, "INFO": slog.LevelInfo,
	"WARN": slog.LevelWarn, "ERROR": slog.LevelError, "FATAL": slog.LevelError + 4,
}

// logLevels holds the level of each logger. It is safe for concurrent use.
type logLevels struct {
	mu         sync.Mutex
	configured map[string]string         // level names by logger; always contains root
	effective  map[string]*slog.LevelVar // every known logger
}

// withLogLevels returns a logger that writes to log's handler and filters by the registry's levels. The root level starts at log's. A component
// becomes a logger when With("component", name) is first called.
func withLogLevels(log *slog.Logger) (*slog.Logger, *logLevels) {
	r := &logLevels{configured: map[string]string{root: "FATAL"}, effective: map[string]*slog.LevelVar{}}
	for name, level := range levelByName {
		if level < levelByName[r.configured[root]] && log.Enabled(context.Background(), level) {
			r.configured[root] = name
		}
	}
	return slog.New(levelHandler{log.Handler(), r, r.register(root)}), r
}

func (r *logLevels) register(logger string) *slog.LevelVar {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.effective[logger] == nil {
		r.effective[logger] = new(slog.LevelVar)
		r.effective[logger].Set(levelByName[r.levelLocked(logger)])
	}
	return r.effective[logger]
}

func (r *logLevels) levelLocked(logger string) string {
	if name, ok := r.configured[logger]; ok {
		return name
	}
	return r.configured[root]
}

// Levels returns the effective level of every logger.
func (r *logLevels) Levels() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	levels := map[string]string{}
	for logger := range r.effective {
		levels[logger] = r.levelLocked(logger)
	}
	return levels
}

// Alter sets the levels in set and makes the loggers in reset follow the root level again. It applies all changes or none.
func (r *logLevels) Alter(set map[string]string, reset []string, validateOnly bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, logger := range append(slices.Sorted(maps.Keys(set)), reset...) {
		if r.effective[logger] == nil {
			return fmt.Errorf("logger %.100q does not exist; use one of %s",
				logger, strings.Join(slices.Sorted(maps.Keys(r.effective)), ", "))
		}
	}
	for _, level := range set {
		if _, ok := levelByName[level]; !ok {
			return fmt.Errorf("unknown log level %.100q; use TRACE, DEBUG, INFO, WARN, ERROR or FATAL", level)
		}
	}
	if validateOnly {
		return nil
	}
	maps.Copy(r.configured, set)
	for _, logger := range reset {
		if logger != root {
			delete(r.configured, logger)
		}
	}
	for logger, level := range r.effective {
		level.Set(levelByName[r.levelLocked(logger)])
	}
	return nil
}

// levelHandler replaces the level check of the handler that it wraps. slog's handlers check the level only in Enabled.
type levelHandler struct {
	slog.Handler
	registry *logLevels
	level    *slog.LevelVar
}

func (h levelHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= h.level.Level()
}

func (h levelHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if a.Key == "component" {
			h.level = h.registry.register(a.Value.String())
		}
	}
	h.Handler = h.Handler.WithAttrs(attrs)
	return h
}

func (h levelHandler) WithGroup(name string) slog.Handler {
	h.Handler = h.Handler.WithGroup(name)
	return h
}
