// Package clientauth turns the security settings of a Kafka client into a TLS configuration and a
// SASL mechanism.
//
// Load returns them as an Auth. A Bundle carries the settings, with the contents of the files that
// they name, to another machine. Opening a Bundle never reads a local file.
package clientauth

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// Auth is how a client connects and authenticates.
type Auth struct {
	Protocol       string // security.protocol
	Mechanism      string // sasl.mechanism
	User, Password string
	SASL           sasl.Mechanism // nil: none
	TLS            *tls.Config    // nil: none
}

// Bundle holds settings with the contents of the files that they name, for use on another machine.
type Bundle struct {
	Settings map[string]string `json:"settings,omitempty"`
	Files    map[string][]byte `json:"files,omitempty"` // by purpose, such as "keystore"
	// References means that the other machine must resolve ${...} in Settings with its config providers.
	References bool `json:"references,omitempty"`
}

// Load interprets settings under Java's keys, and reads the local files that they name.
func Load(settings map[string]string) (Auth, Bundle, error) {
	l := loader{Bundle{Settings: settings, Files: map[string][]byte{}}, true}
	auth, err := l.load()
	return auth, l.Bundle, err
}

// WithReferences bundles settings that cannot be validated here, because they contain references.
// It fails only if a file cannot be read.
func WithReferences(settings map[string]string) (Bundle, error) {
	l := loader{Bundle{settings, map[string][]byte{}, true}, true}
	protocol := strings.ToUpper(settings["security.protocol"])
	// These calls only serve to fill Files. Their other errors may be due to the unresolved references.
	var errSASL, errTLS error
	if strings.HasPrefix(protocol, "SASL_") {
		_, errSASL = l.mechanism()
	}
	if strings.HasSuffix(protocol, "SSL") {
		_, errTLS = l.tls("")
	}
	if err, ok := errors.AsType[*os.PathError](errors.Join(errSASL, errTLS)); ok {
		return Bundle{}, err
	}
	return l.Bundle, nil
}

// Open interprets a bundle. It reads no file, so a bundle cannot make a server use or disclose its own.
func (b Bundle) Open() (Auth, error) { return loader{b, false}.load() }

// loader interprets a Bundle. If local is set, it reads the files that the settings name, and adds them to
// Files. Otherwise it uses only Files, and must not touch this machine's disk.
type loader struct {
	Bundle
	local bool
}

// read returns the file for a purpose. A local loader first reads it from path into Files.
func (l loader) read(purpose, path string) (data []byte, err error) {
	if l.local {
		l.Files[purpose], err = os.ReadFile(path)
		if err != nil {
			return nil, err
		}
	}
	if len(l.Files[purpose]) == 0 {
		return nil, fmt.Errorf("the %s file %s is empty", purpose, path)
	}
	return l.Files[purpose], nil
}

func (l loader) load() (auth Auth, err error) {
	auth.Protocol = strings.ToUpper(cmp.Or(l.Settings["security.protocol"], "PLAINTEXT"))
	switch auth.Protocol {
	case "PLAINTEXT", "SSL":
	case "SASL_PLAINTEXT", "SASL_SSL":
		if auth.SASL, err = l.mechanism(); err != nil {
			return auth, err
		}
		options := l.jaasOptions()
		auth.User, auth.Password, auth.Mechanism = options["username"], options["password"], l.Settings["sasl.mechanism"]
	default:
		return auth, fmt.Errorf("security.protocol=%s is not one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL", auth.Protocol)
	}
	if strings.HasSuffix(auth.Protocol, "SSL") {
		auth.TLS, err = l.tls("")
	}
	return auth, err
}

// tls interprets the ssl.* settings. peer prefixes the purposes of their files, and is "" for brokers.
func (l loader) tls(peer string) (*tls.Config, error) {
	stores, err := l.stores(peer)
	if err != nil {
		return nil, err
	}
	algorithm, set := l.Settings["ssl.endpoint.identification.algorithm"]
	return tlsfiles.Client(stores, set && algorithm == "")
}

func (l loader) stores(peer string) (c tlsfiles.Config, err error) {
	var pem string
	if key := l.Settings["ssl.keystore.key"]; key != "" {
		pem = l.Settings["ssl.keystore.certificate.chain"] + "\n" + key
	}
	c.KeyPassword = l.Settings["ssl.key.password"]
	if c.KeyStore, err = l.store(peer, "keystore", pem); err != nil {
		return c, err
	}
	c.TrustStore, err = l.store(peer, "truststore", l.Settings["ssl.truststore.certificates"])
	return c, err
}

func (l loader) store(peer, purpose, pem string) (tlsfiles.Store, error) {
	prefix := "ssl." + purpose
	s := tlsfiles.Store{Type: l.Settings[prefix+".type"], Location: l.Settings[prefix+".location"], Password: l.Settings[prefix+".password"], PEM: pem}
	if pem == "" && s.Location != "" {
		data, err := l.read(peer+purpose, s.Location)
		if err != nil {
			return s, fmt.Errorf("%s: %w", prefix, err)
		}
		s.Content = string(data)
	}
	return s, nil
}
