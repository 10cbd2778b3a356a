package authorizer

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Anonymous is the principal of unauthenticated clients.
const Anonymous = "User:ANONYMOUS"

// NameRule maps a distinguished name to a principal name, or returns false if no rule matches.
type NameRule func(distinguished string) (string, bool)

// Certified returns the principal name for a client certificate. A nil rule keeps the distinguished
// name.
func Certified(shown *x509.Certificate, rule NameRule) (string, error) {
	name := DistinguishedName(shown.RawSubject)
	if rule == nil {
		return name, nil
	}
	short, ok := rule(name)
	if !ok {
		return "", fmt.Errorf("no rule in ssl.principal.mapping.rules matches %s", name)
	}
	return short, nil
}

// nameKeywords maps attribute OIDs to RFC 2253 keywords. Java prints other attributes as OIDs.
var nameKeywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

// DistinguishedName formats a DER-encoded subject exactly as Java does, since ACLs match that
// string.
func DistinguishedName(subject []byte) string {
	var parts []asn1.RawValue
	if _, err := asn1.Unmarshal(subject, &parts); err != nil {
		return ""
	}
	slices.Reverse(parts)
	names := make([]string, len(parts))
	for i, set := range parts {
		var pairs []string
		for rest := set.Bytes; len(rest) > 0; {
			var pair struct {
				Type  asn1.ObjectIdentifier
				Value asn1.RawValue
			}
			var err error
			if rest, err = asn1.Unmarshal(rest, &pair); err != nil {
				return ""
			}
			pairs = append(pairs, namePair(pair.Type.String(), pair.Value))
		}
		names[i] = strings.Join(pairs, "+")
	}
	return strings.Join(names, ",")
}

func namePair(oid string, v asn1.RawValue) string {
	word, known := nameKeywords[oid]
	var text string
	if _, err := asn1.Unmarshal(v.FullBytes, &text); err != nil || !known || !utf8.ValidString(text) {
		if !known {
			word = oid
		}
		return word + "=#" + hex.EncodeToString(v.FullBytes)
	}
	var b strings.Builder
	b.WriteString(word + "=")
	first, end := len(text)-len(strings.TrimLeft(text, " ")), len(strings.TrimRight(text, " "))
	for i, r := range text {
		if strings.ContainsRune(`,=+<>#;"\`, r) || r == ' ' && (i < first || i >= end) {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
