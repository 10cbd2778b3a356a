package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
)

const mirrorsPath = "/v1/mirrors"

func (c *Server) registerMirrors(mux router) {
	mux.HandleFunc("GET "+mirrorsPath, c.authorized(describeCluster, c.mirrors))
	mux.HandleFunc("GET "+mirrorsPath+"/{name}", c.authorized(describeCluster, c.mirrors))
	mux.HandleFunc("POST "+mirrorsPath+"/{name}/{action}", c.authorized(alterCluster, c.mirrors))
}

// readsOwnBody reports whether a request may carry key stores. Such a body is too large to read
// before authorization.
func readsOwnBody(r *http.Request) bool {
	return r.Method == http.MethodPost && strings.HasPrefix(r.URL.Path, mirrorsPath+"/")
}

func (c *Server) mirrors(w http.ResponseWriter, r *http.Request) {
	if c.cfg.Mirrors == nil {
		http.NotFound(w, r)
		return
	}
	var req mirrorapi.Request
	if readsOwnBody(r) {
		if !readBody(w, r, mirrorapi.MaxRequestBytes) {
			return
		}
		decoder := json.NewDecoder(r.Body)
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&req); err != nil && !errors.Is(err, io.EOF) {
			replyError(w, http.StatusBadRequest, "invalid request body: "+err.Error())
			return
		}
	}
	switch resp, err := c.cfg.Mirrors(r.Context(), r.PathValue("name"), cmp.Or(mirrorapi.Action(r.PathValue("action")), mirrorapi.Describe), req); {
	case errors.Is(err, mirrorapi.ErrUnavailable):
		reply(w, http.StatusServiceUnavailable, adminapi.Failure{Error: err.Error(), Code: adminapi.Unavailable})
	case err != nil:
		replyError(w, http.StatusConflict, err.Error())
	default:
		describeChange(r, req.DryRun)
		reply(w, http.StatusOK, resp)
	}
}
