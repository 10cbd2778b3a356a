package node

import (
	"log/slog"
	"maps"
	"strings"
	"testing"
)

func TestLevelsFilterOutput(t *testing.T) {
	var out strings.Builder
	log, registry := withLogLevels(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn})))
	loggers := map[string]*slog.Logger{"root": log, "broker": log.With("component", "broker").WithGroup("g").With("k", 1)}
	for _, step := range []struct {
		name                  string
		set                   map[string]string
		reset                 []string
		validateOnly, invalid bool
		root, broker          string
	}{
		{name: "initial level", root: "WARN", broker: "WARN"},
		{name: "component follows root", set: map[string]string{"root": "INFO"}, root: "INFO", broker: "INFO"},
		{name: "override", set: map[string]string{"root": "ERROR", "broker": "DEBUG"}, root: "ERROR", broker: "DEBUG"},
		{name: "validate only", set: map[string]string{"root": "INFO"}, validateOnly: true, root: "ERROR", broker: "DEBUG"},
		{name: "unknown logger", set: map[string]string{"root": "INFO", "x": "INFO"}, invalid: true, root: "ERROR", broker: "DEBUG"},
		{name: "unknown level", set: map[string]string{"root": "INFO", "broker": "LOUD"}, invalid: true, root: "ERROR", broker: "DEBUG"},
		{name: "reset", reset: []string{"broker"}, root: "ERROR", broker: "ERROR"},
	} {
		if err := registry.Alter(step.set, step.reset, step.validateOnly); (err != nil) != step.invalid {
			t.Fatalf("%s: error %v", step.name, err)
		}
		want := map[string]string{"root": step.root, "broker": step.broker}
		if got := registry.Levels(); !maps.Equal(got, want) {
			t.Errorf("%s: levels %v, want %v", step.name, got, want)
		}
		for name, logger := range loggers {
			out.Reset()
			logger.Log(t.Context(), levelByName[want[name]]-1, "dropped")
			logger.Log(t.Context(), levelByName[want[name]], "written")
			if got := out.String(); strings.Contains(got, "dropped") || !strings.Contains(got, "written") {
				t.Errorf("%s: logger %s wrote %q", step.name, name, got)
			}
		}
	}
}
