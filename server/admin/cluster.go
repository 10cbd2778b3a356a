package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
)

// These are the handlers of /v1/status and /v1/cluster. Server.register authorizes their requests.

func (c *Server) status(w http.ResponseWriter, _ *http.Request) {
	reply(w, http.StatusOK, c.cfg.Node.Status())
}

// initLimit bounds the wait for a new cluster to serve clients. It is below the CLI's 30 s timeout.
const initLimit = 20 * time.Second

// init takes the first user as {"user": ..., "password": ...}, or nothing.
func (c *Server) init(w http.ResponseWriter, r *http.Request) {
	var first adminapi.InitRequest
	err := json.NewDecoder(r.Body).Decode(&first)
	malformed := err != nil && !errors.Is(err, io.EOF)
	incomplete := (first.User == "") != (first.Password == "")
	if malformed || incomplete {
		replyError(w, http.StatusBadRequest, "the first user needs a name and a password")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), initLimit)
	defer cancel()
	clusterID, err := c.cfg.Node.InitCluster(ctx, first.User, first.Password)
	if err != nil {
		failure := adminapi.Failure{Error: err.Error()}
		if errors.Is(err, adminapi.ErrInitialized) {
			failure.Code = adminapi.AlreadyInitialized
		}
		reply(w, http.StatusConflict, failure)
		return
	}
	token, address, err := c.cfg.Node.JoinToken(r.Context(), "")
	if err != nil {
		c.cfg.Log.Warn("failed to create a join token", "error", err) // not fatal: `cluster token` can create one later
	}
	answer := adminapi.Initialized{ClusterID: clusterID, JoinInfo: c.joinInfo(address, token)}
	reasons := c.cfg.Node.Unready()
	if i := slices.IndexFunc(reasons, Reason.stops); i >= 0 {
		answer.Unready = reasons[i].Detail
	}
	reply(w, http.StatusOK, answer)
}

// token creates a join token. ?for= restricts it to one broker or directory ID.
func (c *Server) token(w http.ResponseWriter, r *http.Request) {
	token, address, err := c.cfg.Node.JoinToken(r.Context(), r.URL.Query().Get("for"))
	if err != nil {
		replyError(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, c.joinInfo(address, token))
}

func (c *Server) joinInfo(address, token string) adminapi.JoinInfo {
	return adminapi.JoinInfo{Config: c.cfg.ConfigFile, Join: address, Token: token}
}

// certify rotates the cluster's CA, and lists the nodes that were down as "away".
func (c *Server) certify(w http.ResponseWriter, r *http.Request) {
	away, err := c.cfg.Node.Recertify(r.Context())
	if err != nil {
		replyError(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, adminapi.Certified{Away: away})
}

func (c *Server) backup(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/octet-stream")
	if err := c.cfg.Node.Backup(r.Context(), w); err != nil { // the checksum exposes a truncated backup
		replyError(w, http.StatusServiceUnavailable, err.Error())
	}
}

func (c *Server) previewLevel(w http.ResponseWriter, r *http.Request) {
	sides := c.cfg.Node.PreviewSides(r.Context())
	reply(w, http.StatusOK, adminapi.LevelPreview{SeparatesSides: sides.ChangesDefault,
		SeparatedGroups: append([]string{}, sides.Separated...), MixedGroups: append([]string{}, sides.Mixed...)})
}

// level raises the feature level to ?level=n, by default the highest that all running nodes support.
func (c *Server) level(w http.ResponseWriter, r *http.Request) {
	level := uint64(0)
	if text := r.URL.Query().Get("level"); text != "" {
		var err error
		if level, err = strconv.ParseUint(text, 10, 32); err != nil || level == 0 {
			replyError(w, http.StatusBadRequest, "level must be a positive integer")
			return
		}
	}
	now, err := c.cfg.Node.RaiseLevel(r.Context(), uint32(level))
	if err != nil {
		replyError(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, map[string]uint32{"level": now})
}
