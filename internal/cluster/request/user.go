package request

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"hash"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// scrams lists SCRAM-SHA-256 and SCRAM-SHA-512. Users get credentials for both.
var scrams = []struct {
	number int8
	hash   func() hash.Hash
}{{1, sha256.New}, {2, sha512.New}}

const scramIterations = 8192

// SetPassword builds requests that create or update a SCRAM user. They carry only the salted
// password. Each mechanism gets its own request, because some brokers reject a repeated user.
func SetPassword(user, password string) (out []*kmsg.AlterUserSCRAMCredentialsRequest, err error) {
	for _, m := range scrams {
		u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
		u.Name, u.Mechanism, u.Iterations, u.Salt = user, m.number, scramIterations, []byte(rand.Text())
		if u.SaltedPassword, err = pbkdf2.Key(m.hash, password, u.Salt, scramIterations, m.hash().Size()); err != nil {
			return nil, err
		}
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		req.Upsertions = append(req.Upsertions, u)
		out = append(out, req)
	}
	return out, nil
}

// DeleteUsers builds one deletion request for each of the described SCRAM credentials.
func DeleteUsers(having []kmsg.DescribeUserSCRAMCredentialsResponseResult) (out []*kmsg.AlterUserSCRAMCredentialsRequest) {
	for _, u := range having {
		for _, c := range u.CredentialInfos {
			d := kmsg.NewAlterUserSCRAMCredentialsRequestDeletion()
			d.Name, d.Mechanism = u.User, c.Mechanism
			req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
			req.Deletions = append(req.Deletions, d)
			out = append(out, req)
		}
	}
	return out
}
