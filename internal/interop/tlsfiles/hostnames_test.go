package tlsfiles

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"testing"
)

func TestCovers(t *testing.T) {
	leaf := func(commonName, ip string, names ...string) *x509.Certificate {
		c := &x509.Certificate{Subject: pkix.Name{CommonName: commonName}, DNSNames: names}
		if ip != "" {
			c.IPAddresses = []net.IP{net.ParseIP(ip)}
		}
		return c
	}
	for _, c := range []struct {
		host string
		leaf *x509.Certificate
		want bool
	}{
		{"Kafka1.example.com.", leaf("", "", "other", "kafka1.Example.com"), true},
		{"kafka1.example.com", leaf("", "", "kafka2.example.com"), false},
		{"kafka1", leaf("", "", "kafka1.example.com"), false},
		{"kafka1.example.com", leaf("", "", "*.example.com"), true},
		{"kafka1.east.example.com", leaf("", "", "*.example.com"), false},
		{"example.com", leaf("", "", "*.example.com"), false},
		{"kafka1.example.com", leaf("", "", "kafka*.example.com"), true},
		{"zk1.example.com", leaf("", "", "kafka*.example.com"), false},
		{"a-west.example.com", leaf("", "", "*-east.example.com"), false},
		{"kafka1", leaf("kafka1", ""), true},
		{"kafka1", leaf("kafka1", "10.0.0.1"), true},
		{"kafka1", leaf("kafka1", "", "kafka2"), false},
		{"10.0.0.1", leaf("", "10.0.0.1"), true},
		{"10.0.0.1", leaf("", "10.0.0.2"), false},
		{"10.0.0.1", leaf("10.0.0.1", "", "10.0.0.1"), false},
		{"fd00:0::1", leaf("", "fd00::1"), true},
		{"[fe80::1%eth0]", leaf("", "fe80::1"), true},
	} {
		certificates := Certificates{Leaves: []*x509.Certificate{leaf("", "", "unrelated"), c.leaf}}
		if got := certificates.Covers(c.host); got != c.want {
			t.Errorf("%v covers %s: %v, want %v", certificates.Names(), c.host, got, c.want)
		}
	}
}
