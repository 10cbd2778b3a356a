package tlsfiles

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"slices"
	"strings"

	"software.sslmate.com/src/go-pkcs12"
)

// go-pkcs12 decodes either one key with its chain or a pure trust store. keytool writes any mixture
// of entries, so the bags (RFC 7292) are read here.

const (
	oidEncryptedData  = "1.2.840.113549.1.7.6"
	oidKeyBag         = "1.2.840.113549.1.12.10.1.1"
	oidShroudedKeyBag = "1.2.840.113549.1.12.10.1.2"
	oidCertBag        = "1.2.840.113549.1.12.10.1.3"
	oidFriendlyName   = "1.2.840.113549.1.9.20"
	oidLocalKeyID     = "1.2.840.113549.1.9.21"
	oidJavaTrusted    = "2.16.840.1.113894.746875.1.1"
)

var errFormat = errors.New("the file is not a valid PEM, JKS or PKCS12 store")

// bag is a SafeBag. A ContentInfo and a CertBag have the same form, without attributes.
type bag struct {
	Type       asn1.ObjectIdentifier
	Value      asn1.RawValue `asn1:"tag:0,explicit"`
	Attributes []struct {
		Type   asn1.ObjectIdentifier
		Values asn1.RawValue
	} `asn1:"set,optional"`
}

// attribute returns the encoded value of an attribute, or nil.
func (b bag) attribute(oid string) []byte {
	for _, a := range b.Attributes {
		if a.Type.String() == oid {
			return a.Values.Bytes
		}
	}
	return nil
}

// octets returns the bag's value if it is an OCTET STRING, or nil.
func (b bag) octets() (content []byte) {
	if unmarshal(b.Value.Bytes, &content) != nil {
		return nil
	}
	return content
}

// pkcs12Bags returns the bags of a file, each of which holds a key or a certificate. They are grouped in
// safes, which may be encrypted as a whole. A shrouded key stays encrypted until privateKey.
func pkcs12Bags(data []byte, password string) (all []bag, err error) {
	var file struct {
		Version int
		Content bag
	}
	var safes []bag
	if unmarshal(data, &file) != nil || unmarshal(file.Content.octets(), &safes) != nil {
		return nil, errFormat
	}
	// The library verifies the MAC before anything else. Without a password Java skips that check.
	if _, err := pkcs12.DecodeTrustStore(data, password); password != "" && errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return nil, errPassword
	}
	for _, safe := range safes {
		content := safe.octets()
		if safe.Type.String() == oidEncryptedData {
			var encrypted struct {
				Version int
				Content struct {
					Type   asn1.ObjectIdentifier
					Scheme pkix.AlgorithmIdentifier
					Data   []byte `asn1:"tag:0"`
				}
			}
			if unmarshal(safe.Value.Bytes, &encrypted) != nil {
				return nil, errFormat
			}
			if content, err = decrypt(encrypted.Content.Scheme, encrypted.Content.Data, password); err != nil {
				return nil, err
			}
		}
		var bags []bag
		if unmarshal(content, &bags) != nil {
			return nil, errFormat
		}
		all = append(all, bags...)
	}
	return all, nil
}

func readPKCS12(data []byte, password string) (out contents, err error) {
	bags, err := pkcs12Bags(data, password)
	if err != nil {
		return out, err
	}
	var certs []*x509.Certificate
	for _, b := range bags {
		switch b.Type.String() {
		case oidCertBag:
			var inner bag
			if unmarshal(b.Value.Bytes, &inner) != nil {
				return out, errFormat
			}
			cert, err := x509.ParseCertificate(inner.octets())
			if err != nil {
				return out, err
			}
			ofKey := b.attribute(oidLocalKeyID) != nil
			if ofKey { // preferred to an older certificate of the same key
				certs = slices.Insert(certs, 0, cert)
			} else {
				certs = append(certs, cert)
			}
			if ofKey || b.attribute(oidJavaTrusted) != nil {
				out.trusted = append(out.trusted, cert.Raw)
			}
		case oidKeyBag, oidShroudedKeyBag:
			var alias string
			_ = unmarshal(b.attribute(oidFriendlyName), &alias) // the alias is optional
			out.keys = append(out.keys, keyEntry{strings.ToLower(alias), func(keyPassword string) (any, [][]byte, error) {
				key, err := b.privateKey(keyPassword)
				if err != nil && keyPassword != password { // keytool ignores -keypass for PKCS12
					key, err = b.privateKey(password)
				}
				return key, chainOf(key, certs), err
			}})
		}
	}
	return out, nil
}

func (b bag) privateKey(password string) (any, error) {
	if b.Type.String() == oidKeyBag {
		return x509.ParsePKCS8PrivateKey(b.Value.Bytes)
	}
	return decryptKey(b.Value.Bytes, password)
}

// chainOf returns the certificate of a key, followed by its issuers.
func chainOf(key any, certs []*x509.Certificate) (chain [][]byte) {
	certs = slices.Clone(certs)
	for i := slices.IndexFunc(certs, func(c *x509.Certificate) bool { return certifies(c, key) }); i >= 0; {
		last := certs[i]
		chain, certs = append(chain, last.Raw), slices.DeleteFunc(certs, last.Equal)
		// Find the issuer of last, unless it is self-signed. Used certificates are removed, so a cycle ends.
		i = slices.IndexFunc(certs, func(c *x509.Certificate) bool {
			sameKey := last.AuthorityKeyId == nil || c.SubjectKeyId == nil || bytes.Equal(last.AuthorityKeyId, c.SubjectKeyId)
			return sameKey && bytes.Equal(last.RawIssuer, c.RawSubject) && !bytes.Equal(last.RawIssuer, last.RawSubject)
		})
	}
	return chain
}
