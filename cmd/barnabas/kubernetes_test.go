package main

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNodeLabel(t *testing.T) {
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer example" || r.URL.Path != "/api/v1/nodes/one" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprint(w, `{"metadata": {"labels": {"zone": "west"}}}`)
	}))
	defer api.Close()
	dir, address := t.TempDir(), api.Listener.Addr().String()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
	for name, content := range map[string][]byte{"token": []byte("example\n"), "ca.crt": authority} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if value, err := nodeLabel(t.Context(), address, dir, "one", "zone"); value != "west" || err != nil {
		t.Errorf("got %q, %v; want west", value, err)
	}
	for _, c := range []struct{ node, label, remedy string }{{"one", "row", "rack.nodeLabel"}, {"two", "zone", "service account"}} {
		if _, err := nodeLabel(t.Context(), address, dir, c.node, c.label); err == nil || !strings.Contains(err.Error(), c.remedy) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
