package tlsfiles

import (
	"bytes"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// This file finds the certificates in a server's stores that Java accepts and crypto/x509 does not. Java checks
// almost nothing of a trust anchor, not even its dates, and still verifies SHA-1 and DSA signatures.

// Defect is a certificate in a server's stores that keeps clients from being verified, or suggests that their
// own certificates cannot be.
type Defect struct {
	Certificate *x509.Certificate
	Reason      string // continues a sentence whose subject is the certificate
}

// minRSABits is the size of the smallest key that crypto/rsa uses.
const minRSABits = 1024

// Defects examines both stores of a server that verifies clients, and returns nothing for any other.
func (c Config) Defects(now time.Time) (defects []Defect, err error) {
	if !c.AsksForCertificates() {
		return nil, nil
	}
	found, err := c.Certificates()
	if err != nil {
		return nil, err
	}
	var seen []*x509.Certificate
	for _, cert := range slices.Concat(found.Trusted, found.Own, c.KeyStore.dsaCertificates()) {
		if slices.ContainsFunc(seen, cert.Equal) {
			continue
		}
		seen = append(seen, cert)
		if reason := found.defectOf(cert, now); reason != "" {
			defects = append(defects, Defect{cert, reason})
		}
	}
	return defects, nil
}

// defectOf returns Defect.Reason, or "".
func (s Certificates) defectOf(c *x509.Certificate, now time.Time) string {
	rsaKey, isRSA := c.PublicKey.(*rsa.PublicKey)
	switch {
	case c.PublicKeyAlgorithm == x509.DSA:
		return "has a DSA key"
	case c.PublicKeyAlgorithm == x509.UnknownPublicKeyAlgorithm:
		return "has a key of an unsupported type"
	case isRSA && rsaKey.N.BitLen() < minRSABits:
		return fmt.Sprintf("has an RSA key of only %d bits", rsaKey.N.BitLen())
	case signatureDefects[c.SignatureAlgorithm] != "":
		return signatureDefects[c.SignatureAlgorithm]
	case now.After(c.NotAfter) && !s.isRenewed(c, now):
		return "expired on " + c.NotAfter.UTC().Format(time.DateOnly)
	case now.Before(c.NotBefore) && !s.isRenewed(c, now):
		return "is not valid before " + c.NotBefore.UTC().Format(time.DateOnly)
	case len(c.UnhandledCriticalExtensions) > 0:
		return "has an unknown critical extension"
	case c.IsCA && !allowsClients(c):
		return "is a CA whose extended key usage lacks clientAuth"
	case s.signsWithoutPermission(c):
		return "has signed another certificate, but is not marked as a CA that may do so"
	}
	return ""
}

var signatureDefects = map[x509.SignatureAlgorithm]string{
	x509.UnknownSignatureAlgorithm: "is signed with an unsupported algorithm",
	x509.MD5WithRSA:                "is signed with MD5",
	x509.SHA1WithRSA:               "is signed with SHA-1",
	x509.ECDSAWithSHA1:             "is signed with SHA-1",
	x509.DSAWithSHA1:               "is signed with DSA",
	x509.DSAWithSHA256:             "is signed with DSA",
}

// isRenewed reports whether a trusted certificate that is valid now verifies all that c has signed.
func (s Certificates) isRenewed(c *x509.Certificate, now time.Time) bool {
	return slices.ContainsFunc(s.Trusted, func(other *x509.Certificate) bool {
		isValid := !now.Before(other.NotBefore) && !now.After(other.NotAfter)
		return isValid && SameAuthority(other, c)
	})
}

// SameAuthority reports whether two certificates have the same subject and key, as a renewed CA's do.
func SameAuthority(a, b *x509.Certificate) bool {
	return bytes.Equal(a.RawSubject, b.RawSubject) && bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo)
}

func allowsClients(ca *x509.Certificate) bool {
	isUnrestricted := len(ca.ExtKeyUsage)+len(ca.UnknownExtKeyUsage) == 0
	return isUnrestricted || slices.Contains(ca.ExtKeyUsage, x509.ExtKeyUsageAny) || slices.Contains(ca.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
}

// signsWithoutPermission tells a CA without the necessary extensions from a client's own certificate, which a
// trust store may hold too.
func (s Certificates) signsWithoutPermission(issuer *x509.Certificate) bool {
	return slices.ContainsFunc(slices.Concat(s.Own, s.Trusted), func(c *x509.Certificate) bool {
		if SameAuthority(c, issuer) || !bytes.Equal(c.RawIssuer, issuer.RawSubject) {
			return false
		}
		isForbidden := errors.Is(c.CheckSignatureFrom(issuer), x509.ConstraintViolationError{})
		return isForbidden && issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
	})
}

// dsaCertificates returns the certificates with a DSA key, whose entries identities skips. An unreadable store has
// none, and identities reports why.
func (s Store) dsaCertificates() []*x509.Certificate {
	all, _ := s.trusted()
	return slices.DeleteFunc(all, func(c *x509.Certificate) bool { return c.PublicKeyAlgorithm != x509.DSA })
}
