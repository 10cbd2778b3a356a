package jmxrules

import (
	"cmp"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// Access is the httpServer section of a rules file, by keys such as "ssl.keyStore.filename". The
// keys of subsections are present too. An unknown key might restrict access, so it is an error.
type Access map[string]string

const basic = "authentication.basic."

var (
	supportedAccess = lazyregexp.New(`^(` +
		`(threads|metrics)(\.\w+)?|maximumRequestSeconds|` +
		`authentication(\.basic(\.(username|password|passwordHash|algorithm|salt|iterations|keyLength))?)?|` +
		`ssl(\.(mutualTLS|protocols|ciphers|certificate(\.alias)?|(key|trust)Store(\.(filename|type|password))?))?)$`)
	variable = lazyregexp.New(`^\s*\$\{\s*(.*?)\s*\}\s*$`)
)

// passwordHashes lists the agent's algorithms. iterations is its default for PBKDF2, and 0 for a plain digest.
var passwordHashes = map[string]struct {
	new        func() hash.Hash
	iterations int
}{
	"SHA-1":                {sha1.New, 0},
	"SHA-256":              {sha256.New, 0},
	"SHA-512":              {sha512.New, 0},
	"PBKDF2WithHmacSHA1":   {sha1.New, 1_300_000},
	"PBKDF2WithHmacSHA256": {sha256.New, 600_000},
	"PBKDF2WithHmacSHA512": {sha512.New, 210_000},
}

func parseAccess(section any) (Access, error) {
	entries, isMap := section.(map[string]any)
	if section != nil && !isMap {
		return nil, errors.New("httpServer is not a mapping: correct the section")
	}
	a := Access{}
	a.add("", entries)
	for _, key := range slices.Sorted(maps.Keys(a)) {
		if !supportedAccess.MatchString(key) {
			return nil, fmt.Errorf("httpServer.%s is not supported: protect the port with authentication.basic or ssl.mutualTLS instead", key)
		}
		reference := variable.FindStringSubmatch(a[key])
		if reference == nil {
			continue
		}
		a[key] = strings.TrimSpace(os.Getenv(reference[1]))
		if a[key] == "" {
			return nil, fmt.Errorf("httpServer.%s refers to the variable %s: set it in the node's environment", key, reference[1])
		}
	}
	_, err := a.Authenticator()
	return a, err
}

func (a Access) add(prefix string, entries map[string]any) {
	for key, value := range entries {
		a[prefix+key] = ""
		switch value := value.(type) {
		case nil:
		case map[string]any:
			a.add(prefix+key+".", value)
		default:
			a[prefix+key] = fmt.Sprint(value)
		}
	}
}

// uses reports whether the file has a subsection, even an empty one.
func (a Access) uses(section string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(a)), func(key string) bool { return strings.HasPrefix(key, section) })
}

// TLS loads the key stores. It returns nil if the file does not ask for TLS.
func (a Access) TLS(log *slog.Logger) (*tls.Config, error) {
	if !a.uses("ssl") {
		return nil, nil
	}
	store := func(key string) tlsfiles.Store {
		return tlsfiles.Store{Location: a[key+".filename"], Type: a[key+".type"], Password: a[key+".password"]}
	}
	list := func(key string) []string { // a YAML sequence, or a text with commas
		return strings.FieldsFunc(a[key], func(r rune) bool { return strings.ContainsRune("[], ", r) })
	}
	c := tlsfiles.Config{KeyStore: store("ssl.keyStore"), Protocols: list("ssl.protocols"), Ciphers: list("ssl.ciphers")}
	if !slices.Contains([]string{"", "false", "no", "off"}, strings.ToLower(a["ssl.mutualTLS"])) {
		c.ClientAuth = "required"
		c.TrustStore = store("ssl.trustStore")
	}
	config, err := tlsfiles.Server(c, log)
	if err != nil {
		return nil, fmt.Errorf("httpServer.%w: give each store's absolute filename and its password in the rules file", err)
	}
	return config, nil
}

// Authenticator returns a function that verifies credentials, which can take a second of CPU time.
// It returns nil if the file does not ask for authentication.
func (a Access) Authenticator() (func(user, password string) bool, error) {
	if !a.uses("authentication") {
		return nil, nil
	}
	want, derive, err := a.secret()
	if err != nil {
		return nil, err
	}
	if a[basic+"username"] == "" || len(want) == 0 {
		return nil, errors.New("httpServer.authentication.basic is incomplete: set username, and either password or algorithm, salt and passwordHash")
	}
	return func(user, password string) bool {
		return subtle.ConstantTimeCompare([]byte(user), []byte(a[basic+"username"]))&subtle.ConstantTimeCompare(derive(password), want) == 1
	}, nil
}

// secret returns the stored form of the password, and the function that derives that form.
func (a Access) secret() (want []byte, derive func(password string) []byte, err error) {
	name := cmp.Or(a[basic+"algorithm"], "plaintext")
	if strings.EqualFold(name, "plaintext") {
		return []byte(a[basic+"password"]), func(password string) []byte { return []byte(password) }, nil
	}
	algorithm, known := passwordHashes[name]
	if !known {
		return nil, nil, fmt.Errorf("httpServer.%salgorithm %q is not supported: use one of %v", basic, name, slices.Sorted(maps.Keys(passwordHashes)))
	}
	const minHashBytes = 16
	want, err = hex.DecodeString(strings.ReplaceAll(a[basic+"passwordHash"], ":", ""))
	if err != nil || len(want) < minHashBytes {
		return nil, nil, fmt.Errorf("httpServer.%spasswordHash is invalid: give at least %d bytes in hexadecimal", basic, minHashBytes)
	}
	salt := a[basic+"salt"]
	if algorithm.iterations == 0 {
		return want, func(password string) []byte {
			digest := algorithm.new()
			digest.Write([]byte(salt + ":" + password))
			return digest.Sum(nil)
		}, nil
	}
	iterations, err := strconv.Atoi(cmp.Or(a[basic+"iterations"], strconv.Itoa(algorithm.iterations)))
	if err != nil || iterations < 1 {
		return nil, nil, fmt.Errorf("httpServer.%siterations is invalid: give a positive number", basic)
	}
	return want, func(password string) []byte {
		// The unit of keyLength differs between agents, so the stored hash gives the length.
		key, _ := pbkdf2.Key(algorithm.new, password, []byte(salt), iterations, len(want)) // nil matches no hash
		return key
	}, nil
}
