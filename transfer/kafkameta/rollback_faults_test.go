package kafkameta

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
)

// rejecting is a connection on which ZooKeeper rejects the credentials when asked, which no client retries.
type rejecting struct {
	net.Conn
	rejects func(request []byte) bool
}

func (c rejecting) Write(request []byte) (int, error) {
	if c.rejects(request) {
		return 0, zkclient.ErrLogin
	}
	return c.Conn.Write(request)
}

func serversThatReject(z *zktest.Server, rejects func(request []byte) bool) zkclient.Servers {
	servers := z.Servers()
	dial := servers.Dial
	servers.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		return rejecting{conn, rejects}, err
	}
	return servers
}

// failEachRequest runs call once for each write to a connection, and fails that write. It passes the server to verify.
func failEachRequest(t *testing.T, tree *zkclient.Tree, call func(zkclient.Servers) error, verify func(*zktest.Server, error)) {
	for n := int64(1); ; n++ {
		z := &zktest.Server{Tree: tree}
		var requests atomic.Int64
		err := call(serversThatReject(z, func([]byte) bool { return requests.Add(1) == n }))
		if err != nil && !errors.Is(err, zkclient.ErrLogin) {
			t.Fatalf("request %d: %v", n, err)
		}
		verify(z, err)
		if requests.Load() < n {
			check(t, err)
			return
		}
	}
}

// A repeated rollback takes the marker for proof that everything is written.
func TestMarkerIsWrittenOnlyAfterAllOtherZnodes(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	s.apply(`delete_znode{path:"/app/settings" version:-1}`)
	plan := s.plan(in.Cluster, "1.1.1")
	write := func(servers zkclient.Servers) error {
		_, err := plan.Write(t.Context(), servers)
		return err
	}
	complete := &zktest.Server{Tree: sourceTree(nil)}
	check(t, write(complete.Servers()))
	failEachRequest(t, complete.Tree, write, func(z *zktest.Server, err error) {
		if err == nil || z.Written()["/kafka"+rollbackPath] {
			equal(t, "writes", z.Written(), complete.Written())
		}
	})
}

func TestRollbackWaitsForRegistrationsToExpire(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	plan := adopt(t, in).plan(in.Cluster, "1.1.1")
	synctest.Test(t, func(t *testing.T) {
		z := &zktest.Server{Tree: sourceTree(znodes{"/kafka/brokers/ids/0": "{}"})}
		ctx, cancel := context.WithTimeout(t.Context(), registrationWait/2)
		defer cancel()
		began := time.Now()
		_, err := plan.Write(ctx, z.Servers())
		fails(t, err, "deadline")
		equal(t, "wait", time.Since(began), registrationWait/2)
		equal(t, "writes", z.Written(), nil)
	})
}

func TestOnlyGroupsWithMembersArePromptedToRebalance(t *testing.T) {
	tree := sourceTree(znodes{"/consumers/busy/ids/m": "", "/consumers/idle/ids": ""})
	prompt := func(servers zkclient.Servers) error { return PromptRebalances(t.Context(), servers) }
	failEachRequest(t, tree, prompt, func(z *zktest.Server, err error) {
		if err == nil {
			equal(t, "requests that write", len(z.Written()), 1)
		}
	})
}

func TestOnlyARealControllerEndsTheWait(t *testing.T) {
	for name, c := range map[string]struct {
		znodes   znodes
		sessions int // that AwaitController opens or resumes within one poll
		result   string
	}{
		"no controller":                {znodes{}, 1, "deadline"},
		"placeholder of release 0.9.0": {znodes{"/controller": placeholderData}, 2, "deadline"},
		"real controller":              {znodes{"/controller": `{"brokerid":0}`}, 1, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			servers := (&zktest.Server{Tree: sourceTree(c.znodes)}).Servers()
			servers.Addrs = []string{"first", "second"}
			dial := servers.Dial
			sessions := 0
			servers.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				sessions++
				return dial(ctx, addr)
			}
			ctx, cancel := context.WithTimeout(t.Context(), controllerPoll/2)
			defer cancel()
			err := AwaitController(ctx, servers)
			if c.result == "" {
				check(t, err)
			} else {
				fails(t, err, c.result)
			}
			equal(t, name, sessions, c.sessions)
		})
	}
}

var privateACL = []jute.ACL{{Perms: 1, Scheme: "ip", ID: "192.0.2.1"}}

func TestCredentialsAreNeededOnlyForProtectedZnodesThatHaveChanged(t *testing.T) {
	withEveryone := append([]jute.ACL{jute.OpenACL[0]}, privateACL...)
	r := &Rollback{FirstZxid: firstZxid, Znodes: map[string]zkclient.Node{
		"/data": {Stat: zkclient.Stat{Mzxid: firstZxid}}, "/acl": {Stat: zkclient.Stat{Aversion: 1}}, "/children": {Creates: 1},
		"/unchanged": {}, "/open": {Creates: 1},
	}}
	source := &Cluster{Znodes: map[string]zkclient.Node{
		"/data": {ACL: privateACL}, "/acl": {ACL: privateACL}, "/children": {ACL: privateACL}, "/unchanged": {ACL: privateACL}, "/open": {ACL: withEveryone},
	}}
	equal(t, "znodes", r.NeedsCredentials(source), []string{"/acl", "/children", "/data"})
}

func TestWriterAuthenticatesWithItsKeyOnlyForANewACL(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	for name, c := range map[string]struct {
		stat                    zkclient.Stat
		noProvider, triesItsKey bool
	}{
		"old ACL":            {},
		"new ACL":            {stat: zkclient.Stat{Aversion: 1}, triesItsKey: true},
		"no digest provider": {stat: zkclient.Stat{Aversion: 1}, triesItsKey: true, noProvider: true},
	} {
		plan := s.plan(in.Cluster, "1.1.1")
		plan.Znodes["/app/settings"] = zkclient.Node{ACL: privateACL, Stat: c.stat}
		z := &zktest.Server{Tree: sourceTree(nil)}
		var authenticated, grantedKey atomic.Bool
		_, err := plan.Write(t.Context(), serversThatReject(z, func(request []byte) bool {
			hasKey := bytes.Contains(request, []byte("barnabas-rollback:"))
			isACL := hasKey && bytes.Contains(request, []byte(privateACL[0].ID))
			if isACL {
				grantedKey.Store(true)
			} else if hasKey {
				authenticated.Store(true)
			}
			return hasKey && c.noProvider
		}))
		check(t, err)
		equal(t, name+": authenticated", authenticated.Load(), c.triesItsKey)
		equal(t, name+": the ACL has the key", grantedKey.Load(), c.triesItsKey && !c.noProvider)
	}
}

func TestWaitForTheBrokersEndsWhenGroupsCanCommit(t *testing.T) {
	const offsets, assignment = topicsPath + "/" + OffsetsTopic, `{"partitions":{"0":[0,1]}}`
	const state, first, second = offsets + "/partitions/0/state", "/brokers/ids/0", "/brokers/ids/1"
	for name, c := range map[string]struct {
		znodes znodes
		wait   time.Duration
	}{
		"no offsets in Kafka": {znodes{first: "", second: ""}, 0},
		"one is late":         {znodes{first: ""}, brokersWait},
		"one is out of sync":  {znodes{first: "", second: "", offsets: assignment, state: leaderState(0, 1, "0")}, brokersWait},
		"all are in sync":     {znodes{first: "", second: "", offsets: assignment, state: leaderState(0, 1, "0,1")}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			z := &zktest.Server{Tree: sourceTree(c.znodes)}
			began := time.Now()
			check(t, AwaitBrokers(t.Context(), z.Servers(), []id.BrokerID{0, 1}))
			equal(t, name, time.Since(began), c.wait)
		})
	}
}
