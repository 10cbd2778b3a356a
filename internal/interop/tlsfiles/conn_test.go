package tlsfiles

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
)

// The handshake's size is limited, to bound an unauthenticated client's memory. Application data is
// not limited.
func TestHandshakesAreBounded(t *testing.T) {
	root := newAuthority(t)
	server, err := Server(root.mutualTLSConfig(), slog.New(slog.DiscardHandler))
	must(t, err)
	cert, key := root.sign("client", false)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer ln.Close()
	const payloadBytes = 10 * maxHandshakeBytes
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		for size, want := range map[int]error{maxHandshakeBytes / 2: nil, 3 * maxHandshakeBytes: errHandshakeTooLarge} {
			own := clientChain(key, cert)
			for len(own.Certificate)*len(cert.Raw) < size {
				own.Certificate = append(own.Certificate, cert.Raw)
			}
			client, err := net.Dial("tcp", ln.Addr().String())
			must(t, err)
			nc, err := Either(ln, server, nil).Accept()
			must(t, err)
			go func() {
				_, _ = tls.Client(client, &tls.Config{InsecureSkipVerify: true, MaxVersion: version, Certificates: []tls.Certificate{own}}).Write(make([]byte, payloadBytes))
			}()
			if _, err := io.CopyN(io.Discard, nc, payloadBytes); !errors.Is(err, want) {
				t.Errorf("%s, %d bytes of certificates: %v, want %v", tls.VersionName(version), size, err, want)
			}
			nc.Close()
			client.Close()
		}
	}
}
