package zkcompat_test

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/loglimit"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// Warnings about malformed input are rate-limited, separately for clients with and without a session.
func TestBadConnectionsDoNotFillTheLog(t *testing.T) {
	var log testtool.Log
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	const many = 20 * loglimit.Burst
	begin := time.Now()
	for i := range many {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		// Varying the frame length must not defeat the limit.
		if _, err := nc.Write([]byte{'G', 'E', byte(i >> 8), byte(i), 0}); err != nil {
			t.Fatal(err)
		}
		_, _ = io.ReadAll(nc) // until it is closed
		_ = nc.Close()
	}
	most := loglimit.Burst + 1 + int(time.Since(begin)/loglimit.Every)
	if n := strings.Count(log.String(), "connection ended"); n < 1 || n > most {
		t.Errorf("%d bad connections wrote %d lines, want at most %d", many, n, most)
	}
	c := dialRaw(t, addr)
	if err := c.handshake(jute.ConnectRequest{TimeoutMs: 10_000, Password: make([]byte, 16)}); err != nil {
		t.Fatal(err)
	}
	before := strings.Count(log.String(), "connection ended")
	if _, err := c.nc.Write([]byte{0x7f, 0, 0, 0, 0}); err != nil {
		t.Fatal(err)
	}
	_, _ = io.ReadAll(c.nc)
	for deadline := time.Now().Add(time.Minute); strings.Count(log.String(), "connection ended") == before; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("clients without a session suppressed the warning about one with a session")
		}
	}
}

// A multi's check operation is not logged as a change.
func TestChecksAreNotLoggedAsChanges(t *testing.T) {
	var log testtool.Log
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	session(t, addr).wantMulti(nil, checks("/brokers", -1))
	if strings.Contains(log.String(), "changed") {
		t.Errorf("after a check: %s", log.String())
	}
}

// Every denied operation logs the principal, address, path and missing permission.
func TestDenialsAreLogged(t *testing.T) {
	var log testtool.Log
	b := newBackend(t)
	g := newACLFixture(t, b, b, func(c *zkcompat.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	c := session(t, g.closed)
	for op, body := range map[jute.Op]func(path string) appender{
		jute.OpGetData:     pathWatch,
		jute.OpDescendants: operations[jute.OpDescendants].body,
		jute.OpCreateTTL:   operations[jute.OpCreateTTL].body,
		jute.OpMulti:       func(p string) appender { return &jute.Multi{Parts: []jute.Part{sets(p, "")}} },
		jute.OpMultiRead: func(p string) appender {
			return &jute.Multi{Parts: []jute.Part{{Op: jute.OpGetData, Record: &jute.PathWatch{Path: p}}}}
		},
		jute.OpSetWatches: func(p string) appender { return &jute.SetWatches{Data: []string{"/brokers/ids", p}} },
	} {
		topic := fmt.Sprint("t", int(op))
		c.call(op, body("/brokers/topics/"+topic))
		c.must(jute.OpSync, &jute.Path{Path: "/"}) // the line may follow the response
		line := `not authorized" principal=User:ANONYMOUS remote=127.0.0.1:.* path=/brokers/topics/` + topic + ` needs="\w+ on Topic ` + topic
		if !regexp.MustCompile(line).MatchString(log.String()) {
			t.Errorf("%v: %s", op, log.String())
		}
	}
}

// Reconnecting is cheap, so warnings are rate-limited per address instead of per connection.
func TestWarningsAreLimitedByAddress(t *testing.T) {
	var log testtool.Log
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	begin := time.Now()
	for range 20 * loglimit.Burst {
		c := session(t, addr)
		c.call(jute.Op(999), nil)
		c.call(jute.OpAuth, &jute.AuthRequest{Scheme: "none"})
		_ = c.nc.Close()
	}
	most := loglimit.Burst + 1 + int(time.Since(begin)/loglimit.Every)
	for _, line := range []string{"unsupported operation", "unknown authentication scheme"} {
		if n := strings.Count(log.String(), line); n < 1 || n > most {
			t.Errorf("%d lines contain %q, want at most %d", n, line, most)
		}
	}
}

// An ephemeral, container or TTL znode would remove a Kafka ACL without an audit log line.
func TestKafkaACLZnodesMustBePersistent(t *testing.T) {
	b := newBackend(t)
	g := newACLFixture(t, b, b, nil)
	for _, dir := range []string{"/kafka-acl/Topic", "/kafka-acl-extended/prefixed/Topic"} {
		g.make(dir, "")
		list := jute.CreateRequest{Path: dir + "/t", ACL: jute.OpenACL}
		ephemeral, container, timed := list, list, jute.CreateTTLRequest{CreateRequest: list, TTL: 1000}
		ephemeral.Flags, container.Flags, timed.Flags = jute.FlagEphemeral, jute.FlagContainer, jute.FlagTTL
		for op, body := range map[jute.Op]appender{jute.OpCreate: &ephemeral, jute.OpContainer: &container, jute.OpCreateTTL: &timed} {
			if m, _ := g.root.call(op, body); m.Err != jute.NoAuth {
				t.Errorf("%v below %s: %v", op, dir, m.Err)
			}
		}
		g.root.must(jute.OpCreate, &list)
	}
}
