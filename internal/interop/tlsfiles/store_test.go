package tlsfiles

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// fixture is a store that testdata/generate.sh wrote.
func fixture(name, password string) Store {
	return Store{Location: filepath.Join("testdata", "stores", name), Password: password}
}

func TestStoresAreReadAsJavaReadsThem(t *testing.T) {
	stores := []Store{fixture("trust.jks", "")}
	for _, name := range []string{"ca-first.p12", "rc2.p12", "self-signed.jks", "two-keys.jks", "two-keys.p12"} {
		stores = append(stores, fixture(name, password))
	}
	var questions []string
	for _, s := range stores {
		questions = append(questions, s.Location+" "+s.Password)
	}
	for i, want := range testtool.AskJava(t, testtool.Kafka44, "testdata/Stores.java", questions) {
		var served, trusted []string
		if own, err := stores[i].identities(""); err == nil {
			chain, err := x509.ParseCertificates(slices.Concat(own[0].Certificate...))
			must(t, err)
			for _, c := range chain {
				served = append(served, c.Subject.String())
			}
		}
		anchors, err := stores[i].trusted()
		must(t, err)
		for _, c := range anchors {
			trusted = append(trusted, c.Subject.String())
		}
		slices.Sort(trusted)
		if got := strings.Join(served, ",") + "|" + strings.Join(trusted, ","); got != want {
			t.Errorf("%s: %s, Java: %s", stores[i].Location, got, want)
		}
	}
}

func TestMutualTLSWithKeytoolAndOpenSSLStores(t *testing.T) {
	ca := fixture("negative-serial.pem", "")
	for keys, trust := range map[Store]Store{
		fixture("ca-first.p12", password):         fixture("ca-first.p12", password),
		fixture("self-signed.jks", password):      fixture("self-signed.jks", password),
		fixture("rc2.p12", password):              fixture("trust.jks", ""),
		fixture("no-password.p12", ""):            ca,
		fixture("PBE-SHA1-3DES.pem", password):    ca,
		fixture("PBE-SHA1-RC2-128.pem", password): ca,
		fixture("PBE-MD5-DES.pem", password):      ca,
	} {
		t.Run(filepath.Base(keys.Location), func(t *testing.T) {
			server, err := Config{KeyStore: keys, TrustStore: trust, ClientAuth: "required"}.server()
			must(t, err)
			anchors, err := trust.trusted()
			must(t, err)
			_, serverErr, clientErr := handshake(t, server, anchors[0], server.Certificates...)
			must(t, errors.Join(serverErr, clientErr))
			keys.Password = "wrong"
			if _, err := keys.identities(""); err == nil || !strings.Contains(err.Error(), "password is incorrect") {
				t.Errorf("with a wrong password: %v", err)
			}
		})
	}
}

// A reload may see a file that is still being written.
func TestTruncatedStoresAreRefused(t *testing.T) {
	for name, read := range map[string]func([]byte, string) (contents, error){"no-password.p12": readPKCS12, "trust.jks": readJKS} {
		data, err := os.ReadFile(fixture(name, "").Location)
		must(t, err)
		for size := range len(data) {
			if _, err := read(data[:size], ""); err == nil {
				t.Errorf("%s was accepted with %d of %d bytes", name, size, len(data))
			}
		}
	}
}

func TestEncodingsOfPEMStores(t *testing.T) {
	text := block("CERTIFICATE", []byte("content"))
	wide := strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	for _, content := range []string{"\ufeff" + text, "\xff\xfe" + wide, "friendlyName: Z\xfcrich\n" + text, "\ufeff" + text + "\xfc"} {
		data, typ, err := Store{Location: "ca.pem", Content: content}.read()
		if found, _ := pem.Decode(data); err != nil || typ != "PEM" || found == nil {
			t.Errorf("%q: %q, %s, %v", content, data, typ, err)
		}
	}
	_, _, err := Store{Location: "ca.pem", Content: wide}.read()
	if err == nil || !strings.Contains(err.Error(), "ca.pem: line 1 contains a NUL byte, as UTF-16 without a byte order mark") {
		t.Errorf("UTF-16 without a mark: %v", err)
	}
}
