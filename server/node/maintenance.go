package node

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
)

const inMaintenance = "this node is in maintenance mode and serves no clients: " +
	"restart it without barnabas.maintenance when you have finished"

// runMaintenance keeps a container alive until ctx ends. It must neither lock the data directories
// nor open the cluster port: offline commands and peers take both as signs of a running node.
func runMaintenance(ctx context.Context, network machine.Network, cfg config.Config, log *slog.Logger) error {
	failed := make(chan error, 1)
	if cfg.AdminListen != "" {
		secure, err := clientports.ServerTLS(cfg.AdminTLS, log)
		if err != nil {
			return fmt.Errorf("admin port: %w", err)
		}
		listener, err := network.Listen(cfg.AdminListen)
		if err != nil {
			return fmt.Errorf("admin port: %w", err)
		}
		server := &http.Server{Handler: http.HandlerFunc(serveMaintenance), ReadTimeout: stopLimit, WriteTimeout: stopLimit}
		defer server.Close()
		go func() { failed <- server.Serve(tlsfiles.Either(listener, secure, nil)) }()
	}
	log.Warn(inMaintenance, "data", cfg.DataDirs)
	new(lifecycle.Systemd).Notify("READY=1\nSTATUS=" + inMaintenance)
	select {
	case <-ctx.Done():
		return nil
	case err := <-failed:
		return fmt.Errorf("admin port: %w", err)
	}
}

// serveMaintenance passes the liveness probe, and fails every other request with the reason.
func serveMaintenance(w http.ResponseWriter, r *http.Request) {
	reasons := []admin.Reason{{Name: "maintenance", Detail: inMaintenance}}
	code, body := http.StatusServiceUnavailable, map[string]any{"error": inMaintenance}
	switch r.URL.Path {
	case "/livez":
		code, body = http.StatusOK, map[string]any{"alive": true}
	case "/readyz":
		body = map[string]any{"ready": false, "reasons": reasons}
	case "/healthz":
		body = map[string]any{"healthy": false, "reasons": reasons}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // the client may be gone
}
