package zkcompat

import (
	"bytes"
	"crypto/sha256"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// verifierMark begins each verifier. Sessions from before state.SessionVerifierLevel have the password itself.
const verifierMark = "\x00sha"

// verifier is what the metadata keeps of a session's password. It has as many bytes. The password is random, so it needs no salt.
func verifier(password []byte) []byte {
	sum := sha256.Sum256(password)
	return append([]byte(verifierMark), sum[:16-len(verifierMark)]...)
}

// keepsPassword says whether a view has the password itself of a session.
func keepsPassword(v *state.View, session id.SessionID) bool {
	row, ok := v.Session(session)
	return ok && !bytes.HasPrefix(row.Password, []byte(verifierMark))
}
