package trust

import (
	"bytes"
	"testing"
	"time"
)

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
		t.Error("voters have not the secret of their cluster")
	}
	if bytes.Equal(secret(ours, false), secret(ours, false)) || (*Keys)(nil).Secret() != nil {
		t.Error("other nodes have no secret of their own")
	}
}
