package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

type failingBackups struct {
	backupapi.Service
	err error
}

func (f failingBackups) BackupAction(context.Context, backupapi.Action, backupapi.Request) (*backupapi.Response, error) {
	return &backupapi.Response{}, f.err
}

func TestBackupActionStatusCodes(t *testing.T) {
	for _, c := range []struct {
		action, body string
		err          error
		want         int
	}{
		{"create", ``, nil, http.StatusOK},
		{"create", ``, backupapi.ErrNotConfigured, http.StatusConflict},
		{"create", ``, fmt.Errorf("%w: timeout", backupapi.ErrUnavailable), http.StatusServiceUnavailable},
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
