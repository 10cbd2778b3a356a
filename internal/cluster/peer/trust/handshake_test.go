package trust

import (
	"crypto/tls"
	"net"
	"testing"
	"time"
)

// Simulations spend much of their time on handshakes. No shortcut for them may change the key exchange,
// or the proof that a node has its certificate's key.
func TestHandshakeIsAtFullStrength(t *testing.T) {
	authority, err := SharedAuthority("cluster", "secret")
	must(t, err)
	keys, err := Found(authority, "node", time.Now())
	must(t, err)
	otherKey, err := NewKey()
	must(t, err)
	impostor := New(otherKey, keys.Own.Leaf, keys.Authorities)

	state, err := handshake(keys, keys)
	if err != nil || state.Version != tls.VersionTLS13 || state.CurveID != tls.X25519MLKEM768 {
		t.Errorf("version %x, key exchange %v: %v", state.Version, state.CurveID, err)
	}
	_, err = handshake(keys, impostor)
	if err == nil {
		t.Error("the client accepted a server without the key of its certificate")
	}
	_, err = handshake(impostor, keys)
	if err == nil {
		t.Error("the server accepted a client without the key of its certificate")
	}
}

// handshake returns the server's result. The server also fails if the client rejects it.
func handshake(client, server *Keys) (tls.ConnectionState, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer listener.Close()
	dialed, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer dialed.Close()
	accepted, err := listener.Accept()
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer accepted.Close()
	go func() { _ = tls.Client(dialed, client.Client("node")).Handshake() }()
	conn := tls.Server(accepted, server.Server())
	err = conn.Handshake()
	return conn.ConnectionState(), err
}
