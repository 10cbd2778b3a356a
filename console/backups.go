package console

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/barnabas-mq/barnabas/internal/archive/api"
)

func (c *Console) registerBackups(mux router) {
	mux.HandleFunc("GET "+api.Path, c.authorized(describeCluster, c.backups(serveBackupList)))
	mux.HandleFunc("GET "+api.Path+"/progress", c.authorized(describeCluster, c.backups(serveRestoreProgress)))
	mux.HandleFunc("GET "+api.Path+"/status", c.authorized(describeCluster, c.backups(serveBackupStatus)))
	mux.HandleFunc("POST "+api.Path+"/{action}", c.authorized(alterCluster, c.backups(serveBackupAction)))
}

// backups binds a handler to the Node.
func (c *Console) backups(serve func(api.Service, http.ResponseWriter, *http.Request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { serve(c.cfg.Node, w, r) }
}

func serveBackupStatus(s api.Service, w http.ResponseWriter, _ *http.Request) {
	reply(w, http.StatusOK, s.BackupStatus())
}

func serveBackupList(s api.Service, w http.ResponseWriter, r *http.Request) {
	runBackupAction(s, w, r, api.List, api.Request{})
}

func serveRestoreProgress(s api.Service, w http.ResponseWriter, r *http.Request) {
	runBackupAction(s, w, r, api.Progress, api.Request{Topic: r.URL.Query().Get("topic")})
}

func serveBackupAction(s api.Service, w http.ResponseWriter, r *http.Request) {
	action := api.Action(r.PathValue("action"))
	var req api.Request
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	err := decoder.Decode(&req)
	if err == nil || errors.Is(err, io.EOF) {
		err = req.Check(action)
	}
	if err != nil {
		replyError(w, http.StatusBadRequest, "invalid request: "+err.Error())
		return
	}
	runBackupAction(s, w, r, action, req)
}

func runBackupAction(s api.Service, w http.ResponseWriter, r *http.Request, action api.Action, req api.Request) {
	switch resp, err := s.BackupAction(r.Context(), action, req); {
	case errors.Is(err, api.ErrUnavailable):
		replyError(w, http.StatusServiceUnavailable, err.Error())
	case err != nil:
		replyError(w, http.StatusConflict, err.Error())
	default:
		describeChange(r, req.DryRun, backupDetails(action, req, resp)...)
		reply(w, http.StatusOK, resp)
	}
}

// backupDetails returns the log attributes that say what an action restored or released.
func backupDetails(action api.Action, req api.Request, resp *api.Response) []any {
	if action == api.Release {
		return []any{"point", req.Point}
	}
	r := resp.Restore
	if r == nil {
		return nil
	}
	details := []any{"topics", len(r.Topics), "takeOver", req.TakeOver}
	if action == api.RestoreTopic {
		details = []any{"topic", req.Topic, "as", cmp.Or(req.As, req.Topic)}
	}
	return append(details, "point", r.Point.Name, "skipCorrupt", req.SkipCorrupt, "startedEarlier", r.Attached)
}
