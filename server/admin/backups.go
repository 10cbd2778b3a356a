package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

func (c *Server) registerBackups(mux router) {
	mux.HandleFunc("GET "+backupapi.Path, c.authorized(describeCluster, c.backups(serveBackupList)))
	mux.HandleFunc("GET "+backupapi.Path+"/progress", c.authorized(describeCluster, c.backups(serveRestoreProgress)))
	mux.HandleFunc("GET "+backupapi.Path+"/status", c.authorized(describeCluster, c.backups(serveBackupStatus)))
	mux.HandleFunc("POST "+backupapi.Path+"/{action}", c.authorized(alterCluster, c.backups(serveBackupAction)))
}

// backups binds a handler to the Node.
func (c *Server) backups(serve func(backupapi.Service, http.ResponseWriter, *http.Request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { serve(c.cfg.Node, w, r) }
}

func serveBackupStatus(s backupapi.Service, w http.ResponseWriter, _ *http.Request) {
	reply(w, http.StatusOK, s.BackupStatus())
}

func serveBackupList(s backupapi.Service, w http.ResponseWriter, r *http.Request) {
	runBackupAction(s, w, r, backupapi.List, backupapi.Request{})
}

func serveRestoreProgress(s backupapi.Service, w http.ResponseWriter, r *http.Request) {
	runBackupAction(s, w, r, backupapi.Progress, backupapi.Request{Topic: r.URL.Query().Get("topic")})
}

func serveBackupAction(s backupapi.Service, w http.ResponseWriter, r *http.Request) {
	action := backupapi.Action(r.PathValue("action"))
	var req backupapi.Request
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

func runBackupAction(s backupapi.Service, w http.ResponseWriter, r *http.Request, action backupapi.Action, req backupapi.Request) {
	switch resp, err := s.BackupAction(r.Context(), action, req); {
	case errors.Is(err, backupapi.ErrUnavailable):
		reply(w, http.StatusServiceUnavailable, adminapi.Failure{Error: err.Error(), Code: adminapi.Unavailable})
	case err != nil:
		replyError(w, http.StatusConflict, err.Error())
	default:
		describeChange(r, req.DryRun, backupDetails(action, req, resp)...)
		reply(w, http.StatusOK, resp)
	}
}

// backupDetails returns the log attributes that say what an action restored or released.
func backupDetails(action backupapi.Action, req backupapi.Request, resp *backupapi.Response) []any {
	if action == backupapi.Release {
		return []any{"point", req.Point}
	}
	r := resp.Restore
	if r == nil {
		return nil
	}
	details := []any{"topics", len(r.Topics), "takeOver", req.TakeOver}
	if action == backupapi.RestoreTopic {
		details = []any{"topic", req.Topic, "as", cmp.Or(req.As, req.Topic)}
	}
	return append(details, "point", r.Point.Name, "skipCorrupt", req.SkipCorrupt, "startedEarlier", r.Attached)
}
