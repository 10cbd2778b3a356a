package cli

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestGroupExplainAcceptsDotNames(t *testing.T) {
	asked := make(chan string, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/groups/{group}/rebalances", func(w http.ResponseWriter, r *http.Request) {
		asked <- r.PathValue("group")
		_, _ = w.Write([]byte("{}"))
	})
	srv := httptest.NewServer(mux)
	defer srv.Close()
	for _, name := range []string{".", "..", "a.b/.."} {
		mustRun(t, "", "group", "explain", name, "--no-lag", "-a", srv.Listener.Addr().String())
		if got := <-asked; got != name {
			t.Errorf("asked for %q, want %q", got, name)
		}
	}
}
