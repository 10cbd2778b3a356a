package oauthbearer

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"log/slog"
	"maps"
	"math/big"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

type jwk map[string]any

func (k jwk) with(name string, value any) jwk {
	k = maps.Clone(k)
	k[name] = value
	return k
}

// The RSA and EC keys here are in forms with which jose4j 0.9.4, the library of Kafka 3.9.1, verifies tokens.
func TestIrregularKeysAreLoadedAsByKafka(t *testing.T) {
	encode := base64.RawURLEncoding.EncodeToString
	// The x of this curve's base point begins with a zero byte.
	curve := elliptic.P521().Params()
	x, y := curve.Gx.FillBytes(make([]byte, 66)), curve.Gy.FillBytes(make([]byte, 66))
	ecKey, err := ecdsa.ParseUncompressedPublicKey(elliptic.P521(), append(append([]byte{4}, x...), y...))
	if err != nil {
		t.Fatal(err)
	}
	ec := jwk{"kty": "EC", "crv": "P-521", "x": encode(x), "y": encode(y)}
	modulus := []byte(strings.Repeat("\xfb", 256))
	rsaKey := &rsa.PublicKey{N: new(big.Int).SetBytes(modulus), E: 65537}
	n := encode(modulus)
	rs := jwk{"kty": "RSA", "n": n, "e": "AQAB"}
	var edKey ed25519.PublicKey
	for seed := 0; edKey == nil || edKey[0] != 0; seed++ {
		edKey = ed25519.NewKeyFromSeed(big.NewInt(int64(seed)).FillBytes(make([]byte, 32))).Public().(ed25519.PublicKey)
	}
	for name, c := range map[string]struct {
		jwk  jwk
		want any
	}{
		"a coordinate without its leading zero": {ec.with("x", encode(x[1:])), ecKey},
		"a coordinate with a sign byte":         {ec.with("y", encode(append([]byte{0}, y...))), ecKey},
		"a hexadecimal thumbprint":              {ec.with("x5t", "AB:12"), ecKey},
		"a short SHA-256 thumbprint":            {ec.with("x5t#S256", "zz"), ecKey},
		"an invalid certificate URL":            {ec.with("x5u", "%%"), ecKey},
		"line breaks":                           {rs.with("n", n[:64]+"\r\n "+n[64:]), rsaKey},
		"leading zeros":                         {rs.with("n", encode(append([]byte{0}, modulus...))).with("e", "AAEAAQ"), rsaKey},
		"a private exponent without primes":     {rs.with("d", n), rsaKey},
		"members of another key type":           {rs.with("x", 5).with("k", "!"), rsaKey},
		"Java's name for the algorithm":         {rs.with("alg", "SHA256withRSA"), rsaKey},
		"Ed25519 that begins with a zero":       {jwk{"kty": "OKP", "crv": "Ed25519", "x": encode(edKey)}, edKey},
	} {
		raw, _ := json.Marshal(c.jwk)
		key, err := parseKey(raw)
		if err != nil || !reflect.DeepEqual(key.Key, c.want) || key.Algorithm != "" {
			t.Errorf("%s: %+v, %v", name, key, err)
		}
	}
}

func TestEachSkippedKeyIsLoggedOnceWithItsReason(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	synctest.Test(t, func(t *testing.T) {
		var set struct {
			Keys []any `json:"keys"`
		}
		if err := json.Unmarshal(keySet(t, newProvider(t, "good")), &set); err != nil {
			t.Fatal(err)
		}
		set.Keys = set.Keys[len(set.Keys)-1:]
		good := jwk(set.Keys[0].(map[string]any))
		publish := func(keys ...any) {
			set.Keys = append(set.Keys, keys...)
			text, _ := json.Marshal(set)
			write(t, file, text)
		}
		publish("text",
			good.with("kid", "enc").with("use", "enc"),
			jwk{"kid": "secret", "kty": "oct", "k": "aHVudGVyMg"},
			good.with("kid", "missing").with("y", nil),
			good.with("kid", "garbled").with("y", "AAAA!"))
		var log testtool.Log
		v, err := New(config("file://"+file), slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		go v.Run(t.Context())
		time.Sleep(3 * time.Hour)
		publish(good.with("kid", "off-curve").with("y", good["x"]))
		time.Sleep(3 * time.Hour)
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		want := [][]string{
			{"WARN", `kid=""`, "not a JSON object"},
			{"INFO", "kid=enc", "encryption key"},
			{"WARN", "kid=secret", "not RSA, EC or OKP"},
			{"WARN", "kid=missing", "missing or not base64"},
			{"WARN", "kid=garbled", "missing or not base64"},
			{"WARN", "kid=off-curve", "not on declared curve"},
		}
		if len(lines) != len(want) || strings.Contains(log.String(), "aHVudGVyMg") {
			t.Fatal(log.String())
		}
		for i, parts := range want {
			for _, part := range parts {
				if !strings.Contains(lines[i], part) {
					t.Errorf("%q lacks %q", lines[i], part)
				}
			}
		}
	})
}
