package console

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/barnabas-mq/barnabas/internal/recovery"
)

// repair serves `barnabas topic repair` if the Node is a recovery.Repairer.
func (c *Console) repair(w http.ResponseWriter, r *http.Request) {
	node, ok := c.cfg.Node.(recovery.Repairer)
	if !ok {
		http.NotFound(w, r)
		return
	}
	var req recovery.RepairRequest
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&req); err != nil {
		replyError(w, http.StatusBadRequest, "invalid request body: "+err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), recovery.RepairTimeout)
	defer cancel()
	done, err := node.Repair(ctx, req)
	if err != nil {
		replyError(w, http.StatusConflict, err.Error())
		return
	}
	describeChange(r, req.DryRun)
	reply(w, http.StatusOK, done)
}
