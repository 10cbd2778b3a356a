package trust

import (
	"bytes"
	"testing"
	"time"
)

// Voters hold the CA's key (Signer) and derive the same secret. Other nodes each have their own.
func TestVotersHaveOneSecret(t *testing.T) {
	secret := func(shared string, votes bool) []byte {
		a, err := SharedAuthority("c", shared)
		if err != nil {
			t.Fatal(err)
		}
		k, err := Found(a, "directory", time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if !votes {
			k.Signer = nil
		}
		return k.Secret()
	}
	const ours, theirs = "the secret of our cluster, which is long enough", "the secret of their cluster, which is long enough"
	if one := secret(ours, true); !bytes.Equal(one, secret(ours, true)) || bytes.Equal(one, secret(theirs, true)) {
		t.Error("voters' secrets must be equal within a cluster, and differ between clusters")
	}
	if bytes.Equal(secret(ours, false), secret(ours, false)) || (*Keys)(nil).Secret() != nil {
		t.Error("non-voters' secrets must differ, and a node without keys must have none")
	}
}
