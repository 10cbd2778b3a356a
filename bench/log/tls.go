package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// tlsMode selects the connections that use TLS.
type tlsMode int

const (
	defaultTLS tlsMode = iota // Kafka: none; barnabas: those between nodes
	noTLS
	fullTLS
)

// protocol is a listener's security protocol and its lines in server.properties.
type protocol struct{ name, settings string }

// secure returns the client listener's protocol. For TLS it creates one certificate for all nodes.
func (s *system) secure(dir string, mode tlsMode) (protocol, error) {
	if mode != fullTLS {
		return protocol{name: "PLAINTEXT"}, nil
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return protocol{}, err
	}
	cert := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: s.Name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA: true, BasicConstraintsValid: true}
	raw, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	if err != nil {
		return protocol{}, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return protocol{}, err
	}
	s.Certificate = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: raw})
	own, trusted := filepath.Join(dir, "node.pem"), filepath.Join(dir, "trusted.pem")
	return protocol{"SSL", strings.Join([]string{"ssl.keystore.type=PEM", "ssl.keystore.location=" + own, "ssl.truststore.type=PEM", "ssl.truststore.location=" + trusted}, "\n")}, errors.Join(
		os.MkdirAll(dir, 0o755),
		os.WriteFile(own, append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), s.Certificate...), 0o600),
		os.WriteFile(trusted, s.Certificate, 0o644),
	)
}

// clientTLS returns the TLS configuration for clients, or nil for plaintext.
func (s system) clientTLS() *tls.Config {
	if s.Certificate == nil {
		return nil
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(s.Certificate)
	return &tls.Config{RootCAs: trusted, ServerName: "127.0.0.1"}
}
