package zkcompat

import (
	"bytes"
	"crypto/sha256"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// verifierMark distinguishes verifiers from the plain passwords of sessions created below
// feature level 4.
const verifierMark = "\x00sha"

// verifier returns the hash that the metadata stores in place of a session password. Both are 16
// bytes. Passwords are random, so no salt is needed.
func verifier(password []byte) []byte {
	sum := sha256.Sum256(password)
	return append([]byte(verifierMark), sum[:16-len(verifierMark)]...)
}

// credential returns what the metadata has stored for a session if password is the right one. The state
// machine compares the two. A session stores one of three things: the password itself, its verifier, or the
// marker jute.DerivedPasswordMarker, which means that the password is computed from the session ID.
func credential(v *state.View, session id.SessionID, password []byte) []byte {
	row, known := v.Session(session)
	switch {
	case !known:
	case !bytes.HasPrefix(row.Password, []byte(verifierMark)): // it is stored unhashed
		return password
	case string(row.Password) == jute.DerivedPasswordMarker && bytes.Equal(password, jute.DerivedPassword(int64(session))):
		return row.Password
	}
	return verifier(password)
}

func (b *Backend) derivesPassword() bool {
	return b.cfg.DerivesPasswords != nil && b.cfg.DerivesPasswords()
}
