package zkcompat

import (
	"cmp"
	"context"
	"maps"
	"slices"
)

// commands holds the supported commands of ZooKeeper's AdminServer
// (org.apache.zookeeper.server.admin.Commands).
var commands = map[string]func(s *Server) map[string]any{
	"ruok":         func(*Server) map[string]any { return map[string]any{} },
	"is_read_only": func(s *Server) map[string]any { return map[string]any{"read_only": s.readOnly()} },
	"monitor":      func(s *Server) map[string]any { return named(s.monitor()) },
	"server_stats": func(s *Server) map[string]any { return s.serverStats() },
	"stats": func(s *Server) map[string]any {
		out := s.serverStats()
		maps.Copy(out, s.connections(true))
		return out
	},
	"connections":   func(s *Server) map[string]any { return s.connections(false) },
	"configuration": func(s *Server) map[string]any { return named(s.settings()) },
	"environment":   func(*Server) map[string]any { return named(environment()) },
	"dump": func(s *Server) map[string]any {
		return map[string]any{"session_id_to_ephemeral_paths": ephemeralsByOwner(s.published().State())}
	},
	"watches": func(s *Server) map[string]any {
		return map[string]any{"session_id_to_watched_paths": s.watches.bySession()}
	},
	"watches_by_path": func(s *Server) map[string]any { return map[string]any{"path_to_session_ids": s.watches.byPath()} },
	"watch_summary": func(s *Server) map[string]any {
		holders, paths, all := s.watches.sizes()
		return map[string]any{"num_connections": holders, "num_paths": paths, "num_total_watches": all}
	},
	"connection_stat_reset": func(s *Server) map[string]any { s.resetConns(); return map[string]any{} },
	"stat_reset":            func(s *Server) map[string]any { s.resetServer(); return map[string]any{} },
}

// longNames maps four-letter words and other aliases to command names.
var longNames = map[string]string{
	"conf":   "configuration",
	"config": "configuration",
	"cons":   "connections",
	"crst":   "connection_stat_reset",
	"env":    "environment",
	"envi":   "environment",
	"isro":   "is_read_only",
	"mntr":   "monitor",
	"srst":   "stat_reset",
	"srvr":   "server_stats",
	"stat":   "stats",
	"wchc":   "watches",
	"wchp":   "watches_by_path",
	"wchs":   "watch_summary",
}

// CommandNames returns the sorted names of the supported AdminServer commands.
func (s *Server) CommandNames() []string { return slices.Sorted(maps.Keys(commands)) }

func longName(name string) string { return cmp.Or(longNames[name], name) }

// maxListings limits concurrent dumps of all ephemeral znodes or watches. It is above 1 so that one
// slow client does not block the others.
const maxListings = 2

// limitListings calls answer. For dump commands it first waits for a slot, or gives up when ctx
// ends: a tiny request yields a huge response that stays in memory until sent.
func (s *Server) limitListings(ctx context.Context, command string, answer func()) {
	if command == "dump" || command == "watches" || command == "watches_by_path" {
		select {
		case s.listings <- struct{}{}:
			defer func() { <-s.listings }()
		case <-ctx.Done():
			return
		}
	}
	answer()
}

// Command runs an AdminServer command, given by name or four-letter word. send must write the
// response as JSON within a bounded time.
func (s *Server) Command(ctx context.Context, name string, send func(map[string]any)) {
	name = longName(name)
	s.limitListings(ctx, name, func() { send(s.command(name)) })
}

func (s *Server) command(name string) map[string]any {
	run, ok := commands[name]
	if !ok {
		return map[string]any{"command": name, "error": "Unknown command: " + name}
	}
	if s.published().State() == nil {
		return map[string]any{"command": name, "error": "This ZooKeeper instance is not currently serving requests"}
	}
	out := run(s)
	out["command"], out["error"] = name, nil
	return out
}

// named maps the long names of metrics to their values.
func named(figures []metric) map[string]any {
	out := map[string]any{}
	for _, f := range figures {
		out[f.long] = f.value
	}
	return out
}

func (s *Server) serverStats() map[string]any {
	st, v := s.Stats(), s.published().State()
	return map[string]any{
		"version":    zooKeeperVersion,
		"read_only":  s.readOnly(),
		"node_count": v.Nodes(),
		"server_stats": map[string]any{
			"packets_sent":                 st.Sent - s.stats.sentBefore.Load(),
			"packets_received":             st.Received - s.stats.receivedBefore.Load(),
			"server_state":                 s.mode(v),
			"min_latency":                  st.Fastest.Milliseconds(),
			"avg_latency":                  st.averageMs(),
			"max_latency":                  st.Slowest.Milliseconds(),
			"last_processed_zxid":          st.Zxid,
			"outstanding_requests":         st.Outstanding,
			"num_alive_client_connections": st.Connections,
		},
	}
}

func (s *Server) connections(brief bool) map[string]any {
	plain, secure := []any{}, []any{}
	s.eachConn(func(c *conn) {
		one := named(c.metrics(brief))
		one["remote_socket_address"] = c.nc.RemoteAddr().String()
		if who := c.perms.who.Load(); who != nil && who.secure {
			secure = append(secure, one)
		} else {
			plain = append(plain, one)
		}
	})
	return map[string]any{"connections": plain, "secure_connections": secure}
}
