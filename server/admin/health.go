package admin

import (
	"net/http"
	"slices"
)

func livez(w http.ResponseWriter, _ *http.Request) {
	reply(w, http.StatusOK, map[string]bool{"alive": true})
}

// readyz reports whether the node serves clients. With ?insync it must also have caught up.
func (c *Server) readyz(w http.ResponseWriter, r *http.Request) {
	reasons := c.cfg.Node.Unready()
	if r.URL.Query().Has("insync") {
		reasons = append(reasons, c.cfg.Node.Behind()...)
	}
	verdict(w, "ready", !slices.ContainsFunc(reasons, Reason.stops), c.withoutHiddenNames(r, reasons))
}

// healthz fails for any problem, even one that leaves the node ready. ?verbose lists the problems.
func (c *Server) healthz(w http.ResponseWriter, r *http.Request) {
	reasons := append(c.cfg.Node.Unready(), c.cfg.Node.Unhealthy()...)
	if !r.URL.Query().Has("verbose") {
		code := http.StatusOK
		if len(reasons) > 0 {
			code = http.StatusServiceUnavailable
		}
		reply(w, code, map[string]bool{"healthy": len(reasons) == 0})
		return
	}
	verdict(w, "healthy", len(reasons) == 0, c.withoutHiddenNames(r, reasons))
}

// verdict responds to a health check with {word: good, "reasons": [...]}, and status 503 unless good.
func verdict(w http.ResponseWriter, word string, good bool, reasons []Reason) {
	code := http.StatusOK
	if !good {
		code = http.StatusServiceUnavailable
	}
	reply(w, code, map[string]any{word: good, "reasons": append([]Reason{}, reasons...)})
}
