package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
)

type uninitializableNode struct {
	Node
	err error
}

func (n uninitializableNode) InitCluster(context.Context, string, string) (string, error) {
	return "", n.err
}

func TestFailuresHaveTheirCodes(t *testing.T) {
	for err, want := range map[error]adminapi.FailureCode{
		backupapi.ErrUnavailable: adminapi.Unavailable,
		mirrorapi.ErrUnavailable: adminapi.Unavailable,
		adminapi.ErrInitialized:  adminapi.AlreadyInitialized,
		errors.New("another"):    "",
	} {
		s := &Server{cfg: Config{
			Node: uninitializableNode{err: err},
			Mirrors: func(context.Context, string, mirrorapi.Action, mirrorapi.Request) (*mirrorapi.Response, error) {
				return nil, err
			},
		}}
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", strings.NewReader(""))
		r.SetPathValue("action", "create")
		switch {
		case errors.Is(err, backupapi.ErrUnavailable):
			serveBackupAction(failingBackups{err: err}, w, r)
		case errors.Is(err, mirrorapi.ErrUnavailable):
			s.mirrors(w, r)
		default:
			s.init(w, r)
		}
		var got adminapi.Failure
		if json.Unmarshal(w.Body.Bytes(), &got) != nil || got != (adminapi.Failure{Error: err.Error(), Code: want}) {
			t.Errorf("%v: %s", err, w.Body)
		}
	}
}
