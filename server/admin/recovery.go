package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// These routes undelete topics, repair partitions (repair.go), and preview and resume the retention that a
// recovery of the metadata has paused.

// recoveryTimeout is below the command line's 30 s.
const recoveryTimeout = 25 * time.Second

func (c *Server) registerRecovery(mux router) {
	mux.HandleFunc("GET /v1/topics/deleted", c.authorized(describeCluster, c.recovery(func(s adminapi.Recoverer, r *http.Request) (any, error) {
		return s.DeletedTopics(r.Context())
	})))
	mux.HandleFunc("POST /v1/topics/undelete", c.authorized(alterCluster, c.undelete))
	mux.HandleFunc("POST /v1/topics/repair", c.authorized(alterCluster, c.repair))
	mux.HandleFunc("GET /v1/cluster/retention", c.authorized(describeCluster, c.recovery(func(s adminapi.Recoverer, r *http.Request) (any, error) {
		return s.Retention(r.Context())
	})))
	mux.HandleFunc("POST /v1/cluster/retention/resume", c.authorized(alterCluster, c.recovery(func(s adminapi.Recoverer, r *http.Request) (any, error) {
		return s.ResumeRetention(r.Context(), r.URL.Query().Get("force") == "true")
	})))
}

func (c *Server) undelete(w http.ResponseWriter, r *http.Request) {
	var req adminapi.UndeleteRequest
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&req); err != nil {
		replyError(w, http.StatusBadRequest, "invalid request body: "+err.Error())
		return
	}
	// The permission is needed even if the name is free now, because a client may take it at any time.
	if req.Replace && !c.alsoAuthorized(w, r, acl.Need{Operation: acl.Delete, Type: acl.Topic, Name: req.Name}) {
		return
	}
	c.recovery(func(s adminapi.Recoverer, r *http.Request) (any, error) {
		done, err := s.Undelete(r.Context(), req)
		details := []any{"topic", req.Name, "id", done.ID}
		if done.Replaced != nil {
			details = append(details, "replaced", done.Replaced.ID)
		}
		describeChange(r, req.DryRun, details...)
		return done, err
	})(w, r)
}

// recovery serves a call of the Node within recoveryTimeout.
func (c *Server) recovery(call func(adminapi.Recoverer, *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), recoveryTimeout)
		defer cancel()
		switch response, err := call(c.cfg.Node, r.WithContext(ctx)); {
		case errors.Is(err, context.DeadlineExceeded):
			replyError(w, http.StatusServiceUnavailable,
				"the metadata quorum did not respond, so the outcome is unknown: run `barnabas cluster doctor`")
		case err != nil:
			replyError(w, http.StatusConflict, err.Error())
		default:
			reply(w, http.StatusOK, response)
		}
	}
}
