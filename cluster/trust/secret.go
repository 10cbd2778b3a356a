package trust

import (
	"crypto/sha256"
	"crypto/x509"
)

// Secret is what no client knows, and what tells nothing of a key. It comes with each certificate of the cluster's authority, and outlasts that one.
// A node with an operator's certificate has its own. nil: there are no keys.
func (k *Keys) Secret() []byte {
	if k == nil {
		return nil
	}
	if k.Shared != nil {
		return k.Shared
	}
	private := k.Own.PrivateKey
	if k.Signer != nil {
		private = k.Signer.key
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil // it has none of its own yet
	}
	sum := sha256.Sum256(append([]byte("barnabas secret of a node "), key...))
	return sum[:]
}
