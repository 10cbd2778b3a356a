package admin

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// ZooKeeper serves the commands of ZooKeeper's AdminServer, for monitoring tools.
type ZooKeeper interface {
	CommandNames() []string
	Command(ctx context.Context, name string, send func(map[string]any))
}

// openCommands need no authentication, like health checks and metrics.
var openCommands = map[string]bool{
	"ruok":         true,
	"is_read_only": true,
	"isro":         true,
	"monitor":      true,
	"mntr":         true,
	"server_stats": true,
	"srvr":         true,
}

func (c *Server) serveCommands(mux router) {
	mux.HandleFunc("GET /commands", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		for _, name := range c.cfg.ZooKeeper.CommandNames() {
			fmt.Fprintf(w, "<a href=\"/commands/%s\">%[1]s</a><br>\n", name)
		}
	})
	run := func(w http.ResponseWriter, r *http.Request) {
		c.cfg.ZooKeeper.Command(r.Context(), r.PathValue("name"), func(answer map[string]any) { reply(w, http.StatusOK, answer) })
	}
	needed := c.authorized(func(r *http.Request) acl.Need {
		// These commands reset statistics. crst and srst are their four-letter forms.
		if name := r.PathValue("name"); strings.HasSuffix(name, "_reset") || name == "crst" || name == "srst" {
			return alterCluster(r)
		}
		return describeCluster(r)
	}, run)
	mux.HandleFunc("GET /commands/{name}", func(w http.ResponseWriter, r *http.Request) {
		if openCommands[r.PathValue("name")] {
			run(w, r)
		} else {
			needed(w, r)
		}
	})
}
