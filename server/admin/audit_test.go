package admin

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

type restoringNode struct {
	*fakeNode
}

func (restoringNode) BackupStatus() backupapi.Status { return backupapi.Status{} }

func (restoringNode) BackupAction(context.Context, backupapi.Action, backupapi.Request) (*backupapi.Response, error) {
	return &backupapi.Response{Restore: &backupapi.Restore{Point: backupapi.Point{Name: "p1"}}}, nil
}

func (restoringNode) Undelete(context.Context, adminapi.UndeleteRequest) (adminapi.Undeleted, error) {
	return adminapi.Undeleted{ID: "old", Replaced: &adminapi.ReplacedTopic{ID: "new"}}, nil
}

func (restoringNode) Repair(context.Context, adminapi.RepairRequest) (adminapi.Repair, error) {
	return adminapi.Repair{}, nil
}

func (restoringNode) Cleanup(context.Context, usage.Cleanup) (usage.Cleaned, error) {
	return usage.Cleaned{}, nil
}

func TestRestoresAreAuthorizedAndLogged(t *testing.T) {
	s := stateWithACLs(t, map[acl.Pattern][]acl.Entry{
		{Type: acl.Cluster, Name: acl.ClusterName}: {{Principal: "User:ops", Host: "*", Operation: acl.Alter, Allow: true}},
		{Type: acl.Topic, Name: "scratch"}:         {{Principal: "User:ops", Host: "*", Operation: acl.Delete, Allow: true}},
	})
	var lines strings.Builder
	c := New(Config{Node: restoringNode{fakeNode: &fakeNode{}}, Metrics: prometheus.NewRegistry(), View: s.View, Log: slog.New(slog.NewTextHandler(&lines, nil)),
		Mirrors: func(context.Context, string, mirrorapi.Action, mirrorapi.Request) (*mirrorapi.Response, error) {
			return &mirrorapi.Response{}, nil
		},
		Access: &Access{Password: checkPassword, Authorizer: authorizer.New(acl.Policy{}, slog.New(slog.DiscardHandler))}})
	mux := http.NewServeMux()
	c.registerRecovery(mux)
	c.registerBackups(mux)
	c.registerMirrors(mux)
	mux.HandleFunc("POST /v1/cluster/cleanup", c.authorized(alterCluster, c.cleanup))
	for _, want := range []struct {
		path, body string
		code       int
		logged     string
	}{
		{"topics/undelete", `{"name":"salaries"}`, http.StatusOK, "topic=salaries id=old"},
		{"topics/undelete", `{"name":"salaries","replace":true}`, http.StatusForbidden, "lacks the permission"},
		{"topics/undelete", `{"name":"scratch","replace":true}`, http.StatusOK, "topic=scratch id=old replaced=new"},
		{"topics/undelete", `{"name":"scratch","replace":true,"dryRun":true}`, http.StatusOK, ""},
		{"backups/restore-topic", `{"topic":"salaries","as":"scratch"}`, http.StatusOK, "topic=salaries as=scratch point=p1"},
		{"backups/restore-cluster", `{"takeOver":true}`, http.StatusOK, "takeOver=true point=p1"},
		{"cluster/cleanup", `{"kind":"groups","match":"a-","idleMs":1}`, http.StatusOK, "kind=groups match=a-"},
		{"cluster/cleanup", `{"kind":"groups","match":"a-","idleMs":1,"dryRun":true}`, http.StatusOK, ""},
		{"topics/repair", `{}`, http.StatusOK, "path=/v1/topics/repair"},
		{"topics/repair", `{"dryRun":true}`, http.StatusOK, ""},
		{"mirrors/m/promote", `{}`, http.StatusOK, "path=/v1/mirrors/m/promote"},
		{"mirrors/m/promote", `{"dryRun":true}`, http.StatusOK, ""},
	} {
		lines.Reset()
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/v1/"+want.path, strings.NewReader(want.body))
		r.SetBasicAuth("ops", "secret of ops")
		mux.ServeHTTP(w, r)
		if got := lines.String(); w.Code != want.code || !strings.Contains(got, want.logged) || strings.Contains(got, "principal=User:ops") != (want.logged != "") {
			t.Errorf("%+v: status %d, log %q", want, w.Code, got)
		}
	}
}
