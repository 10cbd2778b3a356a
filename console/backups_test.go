package console

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/archive/api"
)

type failingBackups struct {
	api.Service
	err error
}

func (f failingBackups) BackupAction(context.Context, api.Action, api.Request) (*api.Response, error) {
	return &api.Response{}, f.err
}

func TestBackupActionStatusCodes(t *testing.T) {
	for _, c := range []struct {
		action, body string
		err          error
		want         int
	}{
		{"create", ``, nil, http.StatusOK},
		{"create", ``, api.ErrNotConfigured, http.StatusConflict},
		{"create", ``, fmt.Errorf("%w: timeout", api.ErrUnavailable), http.StatusServiceUnavailable},
		{"restore-cluster", `{"takeOver":true,"at":"2020-01-31T12:00:00+01:00"}`, nil, http.StatusOK},
		{"restore-cluster", `{"takeOver":true,"dry_run":true}`, nil, http.StatusBadRequest},
		{"restore-cluster", `{"takeOver":true,"topic":"orders"}`, nil, http.StatusBadRequest},
		{"restore-cluster", `{}`, nil, http.StatusBadRequest},
		{"restore-topic", `{}`, nil, http.StatusBadRequest},
		{"verify", `{"repair":true,"dryRun":true}`, nil, http.StatusBadRequest},
		{"verify", `{"point":"p","at":"2020-01-31T12:00:00Z"}`, nil, http.StatusBadRequest},
		{"erase", `{}`, nil, http.StatusBadRequest},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", strings.NewReader(c.body))
		r.SetPathValue("action", c.action)
		serveBackupAction(failingBackups{err: c.err}, w, r)
		if w.Code != c.want {
			t.Errorf("%+v: %d %s", c, w.Code, w.Body)
		}
	}
}
