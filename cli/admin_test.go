package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
)

func TestAdminAddressList(t *testing.T) {
	var served atomic.Int32
	serve := func(h http.HandlerFunc) string {
		srv := httptest.NewServer(h)
		t.Cleanup(srv.Close)
		return srv.Listener.Addr().String()
	}
	up := serve(func(w http.ResponseWriter, _ *http.Request) {
		served.Add(1)
		fmt.Fprint(w, `{"level":1,"clusterId":"abc"}`)
	})
	drops := serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	for _, c := range []struct {
		args       []string
		first      string
		wantServed int32
	}{
		{[]string{"cluster", "level"}, closedAddr(t), 1},
		{[]string{"cluster", "backup", filepath.Join(t.TempDir(), "backup")}, closedAddr(t), 1},
		{[]string{"cluster", "level"}, drops, 0},        // the first node may have applied the request
		{[]string{"cluster", "init"}, closedAddr(t), 0}, // the first node may already have a cluster
	} {
		r := run(t, "", append(c.args, "--admin", c.first+","+up+","+up)...)
		if got := served.Swap(0); got != c.wantServed || (r.failure == nil) != (got == 1) {
			t.Errorf("%v: later nodes served %d requests, want %d; error: %v", c.args, got, c.wantServed, r.failure)
		}
	}
}
