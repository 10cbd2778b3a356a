package cli

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

// backupExchange is an expected request. Its reply is a value, an error, or nil to drop the connection.
type backupExchange struct {
	path  string // below backupapi.Path
	want  backupapi.Request
	reply any
}

// runBackup runs a command against an admin port that expects exactly the given requests.
func runBackup(t *testing.T, line string, script ...backupExchange) result {
	t.Helper()
	var served atomic.Int32
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var got backupapi.Request
		err, i := json.NewDecoder(r.Body).Decode(&got), int(served.Add(1))-1
		if err != nil || i >= len(script) || r.RequestURI != backupapi.Path+script[i].path || got != script[i].want {
			t.Errorf("%s: unexpected request %d: %s %+v (%v)", line, i, r.RequestURI, got, err)
			return
		}
		switch reply := script[i].reply.(type) {
		case nil:
			panic(http.ErrAbortHandler)
		case error:
			w.WriteHeader(http.StatusConflict)
			_ = json.NewEncoder(w).Encode(map[string]string{"error": reply.Error()})
		default:
			_ = json.NewEncoder(w).Encode(reply)
		}
	}))
	defer admin.Close()
	r := run(t, "", append(strings.Fields(line), "-a", admin.Listener.Addr().String())...)
	if int(served.Load()) != len(script) {
		t.Errorf("%s: sent %d of %d requests: %+v", line, served.Load(), len(script), r)
	}
	return r
}

var testPoint = backupapi.Point{Name: "p1", Time: time.Date(2020, 1, 31, 12, 0, 0, 789e6, time.UTC)}

func TestRestoreIsFollowedThroughAnOutage(t *testing.T) {
	progress := backupapi.Request{Topic: "copy"}
	pending := backupapi.Response{Restore: &backupapi.Restore{Point: testPoint, Partitions: 2, PendingPartitions: 1, Errors: []string{"throttled"}}}
	r := runBackup(t, "topic restore orders --as copy -o json",
		backupExchange{"/restore-topic", backupapi.Request{Topic: "orders", As: "copy"}, pending},
		backupExchange{"/progress?topic=copy", progress, nil},
		backupExchange{"/progress?topic=copy", progress, backupapi.ErrUnavailable},
		backupExchange{"/progress?topic=copy", progress, pending},
		backupExchange{"/progress?topic=copy", progress, backupapi.Response{Restore: &backupapi.Restore{}}})
	var got backupapi.Response
	if err := errors.Join(r.failure, json.Unmarshal([]byte(r.out), &got)); err != nil {
		t.Fatal(err)
	}
	if got.Restore.Partitions != 2 || got.Restore.PendingPartitions != 0 || strings.Count(r.err, "warning: throttled") != 1 {
		t.Errorf("%+v", r)
	}
}

func TestListedTimeSelectsItsPoint(t *testing.T) {
	listed := strings.Fields(runBackup(t, "backup list", backupExchange{reply: backupapi.Response{Points: []backupapi.Point{testPoint}}}).out)
	for at, want := range map[string]backupapi.Selector{listed[4]: {Point: testPoint.Name}, listed[5]: {At: testPoint.Time}} {
		r := runBackup(t, "cluster restore --drill --dry-run --at "+at, backupExchange{"/restore-cluster",
			backupapi.Request{Selector: want, Drill: true, DryRun: true}, backupapi.Response{Restore: &backupapi.Restore{PendingPartitions: 1}}})
		if r.failure != nil || !strings.HasPrefix(r.out, "dry run: would restore") {
			t.Errorf("%+v", r)
		}
	}
}

func TestInvalidRestoresSendNothing(t *testing.T) {
	for _, line := range []string{"cluster restore", "cluster restore --drill --take-over", "topic restore t --at=", "topic restore t --as=", "topic restore t --at 2162-01-31"} {
		if r := runBackup(t, line); !errors.Is(r.failure, ErrUsage) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestBackupVerifyStaysOnOnePoint(t *testing.T) {
	first := &backupapi.Verification{Cursor: "next", Problems: []backupapi.Problem{{Kind: backupapi.Missing, Topic: "orders", Key: "segments/a"}}}
	r := runBackup(t, "backup verify",
		backupExchange{"/verify", backupapi.Request{}, backupapi.Response{Point: &testPoint, Verification: first}},
		backupExchange{"/verify", backupapi.Request{Point: "p1", Cursor: "next"}, backupapi.Response{Point: &testPoint, Verification: &backupapi.Verification{}}})
	if r.failure == nil || !strings.Contains(r.out, "orders-0   segments/a") {
		t.Errorf("%+v", r)
	}
}

func TestBackupCreateWaitsForACompletePoint(t *testing.T) {
	partial := &backupapi.Point{Partial: true}
	r := runBackup(t, "backup create",
		backupExchange{path: "/create", reply: backupapi.Response{Point: partial, Pending: true}},
		backupExchange{path: "/create", reply: backupapi.Response{Point: &testPoint}})
	if r.failure != nil || !strings.Contains(r.out, "p1") {
		t.Errorf("after a backlog: %+v", r)
	}
	if r := runBackup(t, "backup create", backupExchange{path: "/create", reply: backupapi.Response{Point: partial}}); r.failure == nil {
		t.Errorf("with an offline partition: %+v", r)
	}
}

func TestBackupStatusFailsUnlessTheBackupWorks(t *testing.T) {
	for status, works := range map[backupapi.Status]bool{
		{State: backupapi.Active, IntervalMs: 60_000, AgeSeconds: 180}: true,
		{State: backupapi.Active, IntervalMs: 60_000, AgeSeconds: 181}: false,
		{State: backupapi.Active, Error: "access is denied"}:           false,
		{State: backupapi.Off}: false, {State: backupapi.Foreign}: false, {State: backupapi.Superseded}: false, {State: backupapi.Drill}: false,
	} {
		r := runBackup(t, "backup status", backupExchange{path: "/status", reply: status})
		if (r.failure == nil) != works || !strings.HasPrefix(r.out, string(status.State)) {
			t.Errorf("%+v: %+v", status, r)
		}
	}
}
