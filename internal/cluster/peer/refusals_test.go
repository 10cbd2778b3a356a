package peer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
)

func helloOf(t *testing.T, kind byte, self Identity) []byte {
	t.Helper()
	var hello bytes.Buffer
	if err := writeHello(&hello, kind, "", self); err != nil {
		t.Fatal(err)
	}
	return hello.Bytes()
}

func TestInvalidHelloIsRefusedWithItsStatus(t *testing.T) {
	b := start(t, "b", func(c *Config) { c.Keys = nil })
	outside := start(t, "c", func(c *Config) { c.Keys, c.ClusterID = nil, "" })
	b.StreamLayer()
	outside.StreamLayer()
	member := Identity{ClusterID: testCluster, Directory: "a", Incarnation: 5, Addr: "h:1"}
	valid := helloOf(t, kindRPC, member)
	const versionAt, lengthAt, bodyAt = 4, 5, 7
	withLength := func(n int) []byte { return binary.BigEndian.AppendUint16(slices.Clone(valid[:lengthAt]), uint16(n)) }
	for _, c := range []struct {
		what  string
		node  *Cluster
		hello []byte
		want  byte
	}{
		{"another protocol version", b, slices.Concat(valid[:versionAt], []byte{protocolVersion + 1}, valid[lengthAt:bodyAt]), statusProtocol},
		{"too long", b, withLength(maxHello + 1), statusMalformed},
		{"truncated fields", b, append(withLength(len(valid)-bodyAt-1), valid[bodyAt:len(valid)-1]...), statusMalformed},
		{"no directory", b, helloOf(t, kindRPC, Identity{ClusterID: testCluster}), statusMalformed},
		{"Raft from a node without a cluster", b, helloOf(t, kindRaft, Identity{Directory: "a"}), statusNotMember},
		{"Raft to a node without a cluster", outside, helloOf(t, kindRaft, member), statusNotMember},
	} {
		got := rawExchange(t, c.node.Addr().String(), nil, c.hello)
		if len(got) == 0 || got[0] != c.want {
			t.Errorf("%s: %q, want status %d", c.what, got, c.want)
		}
	}
}

func TestRefusedJoinRequestsYieldNoCertificate(t *testing.T) {
	b := start(t, "b", nil)
	a := start(t, "a", func(c *Config) { c.Keys, c.ClusterID = nil, "" })
	fingerprint := trust.Fingerprint(authority(t, "secret").Certificate)
	ask := func(request string) ([]byte, error) {
		return a.AskToJoin(testCtx(t), b.Addr().String(), fingerprint, []byte(request))
	}
	if got, err := ask("early"); !errors.Is(err, errTokenRefused) {
		t.Errorf("before the node admits others: %q, %v", got, err)
	}
	b.HandleJoin(func(_ context.Context, request []byte) ([]byte, error) {
		switch string(request) {
		case "late":
			return nil, &Error{Code: FirstHandlerCode, Message: "the token has expired"}
		case "wrong":
			return nil, trust.ErrToken
		}
		return []byte("certificate"), nil
	})
	if got, err := ask("late"); CodeOf(err) != FirstHandlerCode {
		t.Errorf("an expired token: %q, %v", got, err)
	}
	if got, err := ask("wrong"); !errors.Is(err, errTokenRefused) {
		t.Errorf("a wrong token: %q, %v", got, err)
	}
	if got, err := ask(strings.Repeat("x", maxHello)); string(got) != "certificate" {
		t.Errorf("the largest request: %q, %v", got, err)
	}
	if got, err := ask(strings.Repeat("x", maxHello+1)); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a larger request: %q, %v", got, err)
	}
}

// A CA's certificate is public, so anybody can append it to a chain.
func TestJoinRequestGoesOnlyToANodeThatItsCASigned(t *testing.T) {
	genuine := authority(t, "secret").Certificate
	impostor := start(t, "b", func(c *Config) {
		c.Keys = signed(t, authority(t, "other"), "b", time.Now())
		c.Keys.Authorities = append(c.Keys.Authorities, genuine)
	})
	impostor.HandleJoin(func(_ context.Context, request []byte) ([]byte, error) { return request, nil })
	a := start(t, "a", func(c *Config) { c.Keys, c.ClusterID = nil, "" })
	got, err := a.AskToJoin(testCtx(t), impostor.Addr().String(), trust.Fingerprint(genuine), []byte("proof"))
	if !errors.Is(err, ErrOtherCluster) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestMemberCertificateExpiresOnlyByAConfirmedDate(t *testing.T) {
	expired := signed(t, authority(t, "secret"), "a", time.Now().Add(-2*trust.Lifetime))
	members := func(id.DirectoryID, id.Index) Standing { return Member }
	for confirmed, dates := range map[bool]*date.Clock{true: date.Alone(clock.System{}), false: date.New(clock.System{})} {
		a := start(t, "a", func(c *Config) { c.Keys, c.Standing = expired, members })
		b := start(t, "b", func(c *Config) { c.Date, c.Standing = dates, members })
		b.Handle("echo", echo)
		_, err := a.Call(testCtx(t), ToAddr(b.Addr().String()), "echo", nil)
		if (err != nil) != confirmed {
			t.Errorf("confirmed %t: %v", confirmed, err)
		}
	}
}

func TestExpiredMemberCannotGossip(t *testing.T) {
	b := start(t, "b", func(c *Config) { c.Standing = func(id.DirectoryID, id.Index) Standing { return Member } })
	expired := signed(t, authority(t, "secret"), "a", time.Now().Add(-2*trust.Lifetime))
	for _, kind := range []byte{kindPacket, kindStream} {
		newStreams(b, kind)
		hello := helloOf(t, kind, Identity{ClusterID: testCluster, Directory: "a", Incarnation: 5, Addr: "h:1"})
		if got := rawExchange(t, b.Addr().String(), expired.Client("a"), hello); len(got) == 0 || got[0] != statusNotMember {
			t.Errorf("kind %c: %q", kind, got)
		}
	}
}
