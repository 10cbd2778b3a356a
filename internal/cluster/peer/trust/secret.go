package trust

import (
	"crypto/sha256"
	"crypto/x509"
)

// Secret returns a value that clients do not know and that reveals nothing about any key. It is
// distributed with the cluster CA's certificates, and survives CA rotation. A node with an
// operator's certificate has its own. It is nil without keys.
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
		return nil // no private key yet
	}
	sum := sha256.Sum256(append([]byte("barnabas secret of a node "), key...))
	return sum[:]
}
