package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestPromotionOutlastsTheNodeThatItAsks(t *testing.T) {
	var attempts atomic.Int32
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && attempts.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
		_, _ = io.WriteString(w, `{"topics":["orders"]}`)
	}))
	defer admin.Close()
	mustRun(t, "", "mirror", "promote", "old", "-a", admin.Listener.Addr().String())
	if attempts.Load() != 2 {
		t.Errorf("%d attempts, want 2", attempts.Load())
	}
}
