package certs

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// Each TLS listener is compared with its own advertised host, also after a reload.
func TestCertificateMustCoverTheAdvertisedHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := storeFile(t, "broker", 365*day)
		m := newMonitor(t, map[string]string{
			"listeners": "PLAINTEXT://:9092,SSL://0.0.0.0:9093", "advertised.listeners": "PLAINTEXT://inside:9092,SSL://kafka1:9093",
			"ssl.keystore.location": file,
		}, nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.Run(ctx)
		renew := func(host string) {
			key, certificate := selfSignedFor(t, "broker", host, 365*day)
			check(t, os.WriteFile(file+".new", []byte(key+certificate), 0o600), os.Rename(file+".new", file))
			time.Sleep(2 * refreshInterval)
		}
		want := func(listeners ...string) {
			t.Helper()
			if got := m.UncoveredHosts(); !slices.Equal(got, listeners) || len(m.hostWarnings()) != len(listeners) {
				t.Errorf("got %q and the messages %q, want %q", got, m.hostWarnings(), listeners)
			}
			wantFindings(t, m, 0, 0)
		}
		want()
		renew("kafka2.example.com")
		want("listener SSL (kafka1, but it covers DNS:kafka2.example.com)")
		renew("kafka1")
		want()
	})
}
