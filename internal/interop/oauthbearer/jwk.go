package oauthbearer

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// This file parses one key of a JWKS as leniently as Kafka's library, jose4j. Identity providers deviate from
// RFC 7517 in ways that leave the key unambiguous, and go-jose rejects those.

// errEncryptionKey marks a key that a provider publishes for another purpose, which is no fault.
var errEncryptionKey = errors.New("it is an encryption key")

// numbersOf lists the members that make up the public key of each supported key type.
var numbersOf = map[string][]string{"RSA": {"n", "e"}, "EC": {"x", "y"}, "OKP": {"x"}}

// coordinateBytes is the length that RFC 7518 prescribes for the coordinates of each curve.
var coordinateBytes = map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}

// toBase64URL removes padding and white space, and converts the standard alphabet.
var toBase64URL = strings.NewReplacer("=", "", " ", "", "\t", "", "\r", "", "\n", "", "+", "-", "/", "_")

// parseKey returns the public signing key of a JWK. It ignores the members that a signature check does not
// need, such as certificates, thumbprints and private parts. After an error, only KeyID is set.
func parseKey(raw json.RawMessage) (jose.JSONWebKey, error) {
	var members map[string]any
	if json.Unmarshal(raw, &members) != nil {
		return jose.JSONWebKey{}, errors.New("it is not a JSON object")
	}
	text := func(name string) string {
		s, _ := members[name].(string)
		return s
	}
	key := jose.JSONWebKey{KeyID: text("kid")}
	keyType := text("kty")
	switch {
	case text("use") == "enc":
		return key, errEncryptionKey
	case numbersOf[keyType] == nil:
		return key, fmt.Errorf("its type %.20q is not RSA, EC or OKP", keyType)
	}
	canonical := map[string]string{"kty": keyType, "crv": text("crv")}
	for _, name := range numbersOf[keyType] {
		number, err := base64.RawURLEncoding.DecodeString(toBase64URL.Replace(text(name)))
		if err != nil || len(number) == 0 {
			return key, fmt.Errorf("its member %q is missing or not base64", name)
		}
		if keyType != "OKP" { // its x is not a big-endian number
			number = padded(number, coordinateBytes[text("crv")])
		}
		canonical[name] = base64.RawURLEncoding.EncodeToString(number)
	}
	encoded, _ := json.Marshal(canonical) // strings always encode
	var parsed jose.JSONWebKey
	if err := parsed.UnmarshalJSON(encoded); err != nil {
		return key, err
	}
	key.Key = parsed.Key
	// A label that is no signature algorithm of JWA, such as SHA256withRSA, would match no token.
	if slices.Contains(algorithms, jose.SignatureAlgorithm(text("alg"))) {
		key.Algorithm = text("alg")
	}
	return key, nil
}

// padded returns a big-endian number with only as many leading zeros as it needs to fill size bytes.
func padded(number []byte, size int) []byte {
	number = bytes.TrimLeft(number, "\x00")
	return append(make([]byte, max(0, size-len(number))), number...)
}
