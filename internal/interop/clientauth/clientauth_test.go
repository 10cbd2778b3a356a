package clientauth

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestBundleUsesOnlyItsOwnFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("abc\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	settings := map[string]string{"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": "file://" + file}
	if _, err := (Bundle{Settings: settings}).Open(); err == nil {
		t.Error("a bundle read a local file")
	}
	_, bundle, err := Load(settings)
	if err := errors.Join(err, os.Remove(file)); err != nil {
		t.Fatal(err)
	}
	auth, err := bundle.Open()
	if err != nil {
		t.Fatal(err)
	}
	if _, first, err := auth.SASL.Authenticate(t.Context(), ""); err != nil || !bytes.Contains(first, []byte("Bearer abc\x01")) {
		t.Errorf("first message %q, %v", first, err)
	}
}
