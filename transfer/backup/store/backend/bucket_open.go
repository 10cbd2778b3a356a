package backend

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
)

var addressing = map[string]minio.BucketLookupType{"": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS}

func newBucket(network machine.Network, s objectstore.Store) (_ *bucket, err error) {
	l := s.Location
	b := &bucket{name: l.Bucket, prefix: l.Prefix}
	if b.transport, err = newTransport(network, s); err != nil {
		return nil, fmt.Errorf("object.storage.ca.file: %w", err)
	}
	if b.encryption, err = newEncryption(s); err != nil {
		return nil, fmt.Errorf("object.storage.encryption: %w", err)
	}
	endpoint := cmp.Or(l.Endpoint, "s3."+l.Region+".amazonaws.com")
	options := minio.Options{
		Creds: newCredentials(s), Secure: !l.Plaintext, Transport: strictTransport{b.transport}, BucketLookup: addressing[l.Addressing], MaxRetries: 1,
		// Without a region the library calls GetBucketLocation, which needs another permission.
		Region: cmp.Or(l.Region, s3utils.GetRegionFromURL(url.URL{Host: endpoint}), "us-east-1"),
	}
	if b.core, err = newCore(endpoint, options); err != nil {
		return nil, err
	}
	options.MaxRetries = maxAttempts
	if b.lister, err = newCore(endpoint, options); err != nil {
		return nil, err
	}
	return b, nil
}

func newCore(endpoint string, options minio.Options) (*minio.Core, error) {
	core, err := minio.NewCore(endpoint, &options)
	if err != nil {
		return nil, fmt.Errorf("object.storage.url: %w", err)
	}
	core.SetS3EnableDualstack(false) // use the same host names as AWS's own clients
	return core, nil
}

// newTransport uses HTTP/1.1, so parallel downloads do not share one connection's bandwidth or fate.
func newTransport(network machine.Network, s objectstore.Store) (*http.Transport, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if s.CAFile != "" {
		pem, err := textfile.ReadPEM(s.CAFile)
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(pem)) {
			return nil, fmt.Errorf("%s contains no certificate in PEM format", s.CAFile)
		}
	}
	return &http.Transport{
		DialContext: machine.Dialer(network, 0, nil), Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, TLSHandshakeTimeout: s.Timeout,
		MaxIdleConnsPerHost: 64, IdleConnTimeout: 15 * time.Second, DisableCompression: true,
	}, nil
}

func newEncryption(s objectstore.Store) (encrypt.ServerSide, error) {
	switch s.Encryption {
	case objectstore.SSES3:
		return encrypt.NewSSE(), nil
	case objectstore.SSEKMS:
		return encrypt.NewSSEKMS(s.KMSKeyID, nil)
	}
	return nil, nil
}
