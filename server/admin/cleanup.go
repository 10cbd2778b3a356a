package admin

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

// cleanup serves `barnabas cluster cleanup`.
func (c *Server) cleanup(w http.ResponseWriter, r *http.Request) {
	var req usage.Cleanup
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields() // a misspelled dryRun must not delete
	err := decoder.Decode(&req)
	if err == nil {
		err = req.Validate()
	}
	if err != nil {
		replyError(w, http.StatusBadRequest, "invalid request body: "+err.Error())
		return
	}
	describeChange(r, req.DryRun, "kind", req.Kind, "match", clip(req.Match))
	ctx, cancel := context.WithTimeout(r.Context(), recoveryTimeout)
	defer cancel()
	done, err := c.cfg.Node.Cleanup(ctx, req)
	if err != nil {
		replyError(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, done)
}
