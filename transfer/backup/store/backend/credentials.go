package backend

import (
	"errors"
	"net/http"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// newCredentials uses only the configured provider. The library's chain would hide its errors.
func newCredentials(s objectstore.Store) *credentials.Credentials {
	var p strictProvider
	switch s.Credentials {
	case objectstore.Environment:
		p = strictProvider{&credentials.EnvAWS{}, "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the broker"}
	case objectstore.File:
		p = strictProvider{&credentials.FileAWSCredentials{}, "check AWS_PROFILE, and the file in AWS_SHARED_CREDENTIALS_FILE or ~/.aws/credentials"}
	case objectstore.Instance:
		p = strictProvider{&credentials.IAM{Client: &http.Client{Timeout: s.Timeout / 2}}, "attach an IAM role to the instance, task or pod"}
	default:
		p.Provider = &credentials.Static{
			AccessKeyID: s.AccessKeyID, SecretAccessKey: s.SecretAccessKey, SignerType: credentials.SignatureV4}
	}
	return credentials.New(p)
}

// strictProvider fails where the library would fall back to anonymous requests.
type strictProvider struct {
	credentials.Provider
	remedy string
}

func (p strictProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := p.Provider.RetrieveWithCredContext(cc)
	if err == nil && (v.AccessKeyID == "" || v.SecretAccessKey == "") {
		err = errors.New("the provider has no keys")
	}
	if err != nil {
		return credentials.Value{}, &store.Error{Class: store.ErrCredentials, Err: err, Remedy: p.remedy}
	}
	return v, nil
}
