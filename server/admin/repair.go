package admin

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
)

// repair serves `barnabas topic repair`.
func (c *Server) repair(w http.ResponseWriter, r *http.Request) {
	var req adminapi.RepairRequest
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&req); err != nil {
		replyError(w, http.StatusBadRequest, "invalid request body: "+err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), adminapi.RepairTimeout)
	defer cancel()
	done, err := c.cfg.Node.Repair(ctx, req)
	if err != nil {
		replyError(w, http.StatusConflict, err.Error())
		return
	}
	describeChange(r, req.DryRun)
	reply(w, http.StatusOK, done)
}
