package admin

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestLocalProgramsMayUseConfiguredNames(t *testing.T) {
	c := New(Config{OwnHosts: []string{"kafka1.example.com"}})
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 8080})
	for _, tc := range []struct {
		host, client, header string
		local                bool
	}{
		{"KAFKA1.example.com", "192.0.2.1", "Accept", true},
		{"kafka1.example.com", "192.0.2.2", "Accept", false},
		{"kafka2.example.com", "192.0.2.1", "Accept", false},
		{"kafka1.example.com", "192.0.2.1", "Accept-Language", false},
		{"kafka1.example.com", "192.0.2.1", "X-Forwarded-For", false},
	} {
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "http://"+tc.host+":8080/", nil)
		r.RemoteAddr = tc.client + ":1234"
		r.Header.Set(tc.header, "x")
		if c.isLocalRequest(r) != tc.local {
			t.Errorf("%+v", tc)
		}
	}
}
