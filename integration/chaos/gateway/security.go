package gateway

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
)

// trustStorePassword is Java's customary one. A client can read the store without it.
const trustStorePassword = "changeit"

// Security makes the Kafka listeners of gateways require TLS, SASL or both. A gateway must read the requests, so it
// ends both itself, with the broker's own SASL code.
type Security struct {
	// Environment tells an application how to connect, as NAME=value.
	Environment []string

	tls   *tls.Config  // nil without TLS
	sasl  *auth.Config // nil without SASL
	users *state.View  // holds the SCRAM credentials
}

// Secure prepares a listener. It writes the files that a client needs to dir.
func Secure(l plan.Listener, dir string) (s *Security, err error) {
	s = &Security{Environment: []string{"KAFKA_SECURITY_PROTOCOL=" + l.Protocol}}
	if l.HasTLS() {
		err = s.enableTLS(l.Keystore, dir)
	}
	if l.HasSASL() {
		err = errors.Join(err, s.enableSASL(l.User, l.Password))
	}
	return s, err
}

// LoadKeystore reads a private key and its certificate chain from one PEM file.
func LoadKeystore(file string) (tls.Certificate, error) {
	certificate, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		err = fmt.Errorf("%s must hold an unencrypted private key and its certificates in PEM format: %w", file, err)
	}
	return certificate, err
}

func (s *Security) enableTLS(file, dir string) error {
	load := newCertificate
	if file != "" {
		load = func() (tls.Certificate, error) { return LoadKeystore(file) }
	}
	certificate, err := load()
	if err != nil {
		return err
	}
	s.tls = &tls.Config{Certificates: []tls.Certificate{certificate}}
	root := certificate.Certificate[len(certificate.Certificate)-1]
	store := keystore.New()
	var encoded bytes.Buffer
	entry := keystore.TrustedCertificateEntry{CreationTime: time.Now(), Certificate: keystore.Certificate{Type: "X.509", Content: root}}
	err = errors.Join(store.SetTrustedCertificateEntry("ca", entry), store.Store(&encoded, []byte(trustStorePassword)))
	asPEM, asJKS := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "truststore.jks")
	s.Environment = append(s.Environment, "KAFKA_SSL_CA="+asPEM, "KAFKA_SSL_TRUSTSTORE="+asJKS)
	return errors.Join(err, os.WriteFile(asJKS, encoded.Bytes(), 0o644),
		os.WriteFile(asPEM, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root}), 0o644))
}

// newCertificate returns a self-signed certificate for the loopback address.
func newCertificate() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "barnabas chaos test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"localhost"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{raw}, PrivateKey: key}, err
}

func (s *Security) enableSASL(user, password string) error {
	s.Environment = append(s.Environment, "KAFKA_SASL_USERNAME="+user, "KAFKA_SASL_PASSWORD="+password)
	s.sasl = &auth.Config{Mechanisms: []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"}, Passwords: map[string]string{user: password}}
	addUser, err := kafka.NewUser(user, password)
	if err != nil {
		return err
	}
	bootstrap := &statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: clientID, Level: state.MaxLevel}}}
	bootstrap.Version, addUser.Version = state.CommandVersion, state.CommandVersion
	entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{bootstrap, addUser}})
	if err != nil {
		return err
	}
	metadata := state.New()
	metadata.Apply(1, 1, entry)
	s.users = metadata.View()
	_, err = auth.Lookup(s.users, user, "SCRAM-SHA-256")
	if err != nil {
		return fmt.Errorf("cannot create the user %.100q: %w", user, err)
	}
	return nil
}

// accept returns the connection on which an authenticated client sends its requests. s may be nil.
func (s *Security) accept(client, broker net.Conn) (net.Conn, error) {
	if s == nil {
		return client, nil
	}
	if s.tls != nil {
		secured := tls.Server(client, s.tls)
		err := secured.Handshake()
		if err != nil {
			return nil, err
		}
		client = secured
	}
	if s.sasl == nil {
		return client, nil
	}
	login := &auth.Session{Config: s.sasl, Secret: func() []byte { return []byte(clientID) }}
	for login.Logins.Load() == 0 {
		reply, failure := s.step(login, client, broker)
		if reply != nil {
			failure = errors.Join(failure, writeFrame(client, reply))
		}
		if failure != nil {
			return nil, failure
		}
	}
	return client, nil
}

// step handles one frame of a client that has not yet authenticated. A failure may have a reply too.
func (s *Security) step(login *auth.Session, client, broker net.Conn) (reply []byte, failure error) {
	if login.Bare {
		token, err := readFrame(client)
		if err == nil {
			token, err = login.Step(context.Background(), s.users, token)
		}
		if err != nil {
			return nil, err
		}
		return append([]byte{}, token...), nil // an empty token is a reply too
	}
	req, err := readRequest(client)
	if err == nil {
		err = login.Check(req.key)
	}
	if err != nil {
		return nil, err
	}
	if req.key == kmsg.ApiVersions {
		err = writeFrame(broker, req.frame)
		if err != nil {
			return nil, err
		}
		return readFrame(broker)
	}
	valid := req.decode()
	if !valid {
		return nil, fmt.Errorf("an invalid %s request", req.key.Name())
	}
	response := req.message.ResponseKind()
	switch resp := response.(type) {
	case *kmsg.SASLHandshakeResponse:
		mechanism := req.message.(*kmsg.SASLHandshakeRequest).Mechanism
		resp.SupportedMechanisms = s.sasl.Mechanisms
		enabled := login.Begin(mechanism, resp.Version)
		if !enabled {
			resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
			failure = fmt.Errorf("it uses the mechanism %.100q; choose from %v", mechanism, s.sasl.Mechanisms)
		}
	case *kmsg.SASLAuthenticateResponse:
		if login.Mechanism == "" {
			return nil, errors.New("it authenticates without a handshake")
		}
		resp.SASLAuthBytes, failure = login.Step(context.Background(), s.users, req.message.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes)
		if failure != nil {
			resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, new("Authentication failed: "+failure.Error())
		}
	}
	return encodeResponse(req.correlation, response), failure
}
