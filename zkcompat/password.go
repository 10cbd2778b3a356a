package zkcompat

import (
	"bytes"
	"crypto/sha256"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// verifierMark distinguishes verifiers from the plain passwords of sessions created below
// state.SessionVerifierLevel.
const verifierMark = "\x00sha"

// verifier returns the hash that the metadata stores in place of a session password. Both are 16
// bytes. Passwords are random, so no salt is needed.
func verifier(password []byte) []byte {
	sum := sha256.Sum256(password)
	return append([]byte(verifierMark), sum[:16-len(verifierMark)]...)
}

// keepsPassword reports whether the session's password is stored unhashed.
func keepsPassword(v *state.View, session id.SessionID) bool {
	row, ok := v.Session(session)
	return ok && !bytes.HasPrefix(row.Password, []byte(verifierMark))
}
