package security

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Joining requires an unexpired token issued by this cluster.
func TestJoinTokens(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 3, Joined: true})
		one, two := c.Node(1), c.Node(2)
		one.Start()
		one.Init()
		c.AwaitServing()
		token := two.Property("barnabas.token")
		signer := fixture.NodeKeys(t, one).Signer
		late := signer.Token(time.Now().Add(-time.Minute), "").Text()
		proof, fingerprint, _ := strings.Cut(token, ".")
		other, err := trust.NewAuthority("other")
		if err != nil {
			t.Fatal(err)
		}
		theirs := other.Token(time.Now().Add(time.Hour), "").Text()
		forged, _, _ := strings.Cut(theirs, ".")
		for _, m := range []struct{ token, says string }{
			{"", "this node needs a join token"},
			{late, "the join token has expired"},
			{theirs, "the CA fingerprint differs"},
			{forged + "." + fingerprint, "the join token may be mistyped"},
			{proof, "a join token has"},
		} {
			two.Configure(map[string]string{"barnabas.token": m.token})
			two.Start()
			fixture.AwaitLog(t, two, m.says)
			two.Kill()
			if strings.Contains(two.Log(100), "joined the cluster") {
				t.Fatalf("node 2 joins with the token %q", m.token)
			}
		}
		two.Configure(map[string]string{"barnabas.token": token})
		two.Start()
		c.AwaitServing()
		two.Kill()
		two.Configure(map[string]string{"barnabas.token": "unneeded." + fingerprint}) // a member has its certificate
		two.Start()
		c.AwaitServing()
		public, err := x509.MarshalPKIXPublicKey(fixture.NodeKeys(t, one).Own.Leaf.PublicKey)
		if err != nil {
			t.Fatal(err)
		}
		stranger := newPeer(t, peer.Config{Directory: "stranger"})
		if parsed, err := trust.ParseToken(token); err != nil || parsed.Proof("stranger", public) == proof {
			t.Errorf("the token's secret would be sent unchanged in a join request (%v)", err)
		}
		inNameOf := func(n *harness.Node) map[string]any { // uses a token bound to that node
			d := id.DirectoryID(n.Property("barnabas.directory.id"))
			return map[string]any{"key": public, "proof": signer.Token(time.Now().Add(time.Hour), d).Proof(d, public), "directory": d}
		}
		for _, n := range []*harness.Node{one, two} { // node 2 lacks the CA key and forwards requests
			for _, request := range []map[string]any{
				{"key": public},
				{"key": public, "directory": "stranger"},
				{"key": public, "proof": "wrong", "directory": "stranger"},
				{"key": public, "proof": proof},
				{"key": public, "proof": proof, "directory": one.Property("barnabas.directory.id")},
				{"key": public, "proof": proof, "directory": two.Property("barnabas.directory.id")},
				inNameOf(one),
				inNameOf(two),
			} {
				question, err := json.Marshal(request)
				if err != nil {
					t.Fatal(err)
				}
				if answer, err := stranger.AskToJoin(t.Context(), n.Property("cluster.listener"), fingerprint, question); err == nil {
					t.Errorf("node %d gives a certificate for %v: %s", n.ID, request, answer)
				} else if peer.CodeOf(err) == peer.CodeInternal {
					t.Errorf("node %d answers %v: %v", n.ID, request, err)
				}
			}
		}
		c.Node(3).Start()
		c.AwaitServing()
		for _, n := range c.Nodes { // any voter can sign
			awaitSigningKeys(t, n)
		}
	})
}

// awaitSigningKeys waits until a voter has a member's certificate and the CA's key.
func awaitSigningKeys(t *testing.T, n *harness.Node) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, func() error {
		if k := fixture.NodeKeys(t, n); !k.Signs() || k.First() {
			return fmt.Errorf("node %d: signs %v, first certificate %v", n.ID, k.Signs(), k.First())
		}
		return nil
	})
}

func keysFile(n *harness.Node) string { return filepath.Join(n.LogDirs()[0], "cluster.pem") }

// newPeer returns a cluster port that belongs to no node.
func newPeer(t *testing.T, cfg peer.Config) *peer.Cluster {
	t.Helper()
	cfg.Listen, cfg.Incarnation = "127.0.0.1:0", 1
	if w := virtual.Of(t); w != nil {
		cfg.Dial, cfg.NewListener = w.Operator.Dial, w.Operator.Listen
	}
	peer, err := peer.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { peer.Stop() })
	return peer
}

// A cluster that was off until all certificates had expired starts, and renews them.
func TestCertificatesExpireWhileOff(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "kept", 3, 3, nil)
		for _, n := range c.Nodes {
			testtool.Eventually(t, harness.StartLimit, func() error {
				if fixture.NodeKeys(t, n).First() {
					return fmt.Errorf("node %d still has its pre-membership certificate", n.ID)
				}
				return nil
			})
		}
		for _, n := range c.Nodes {
			n.Stop()
			k := fixture.NodeKeys(t, n)
			card, err := k.Read([]*x509.Certificate{k.Own.Leaf}, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			own, err := k.Signer.Sign(k.Own.Leaf.PublicKey, card.Directory, card.Since, time.Now().Add(-2*trust.Lifetime))
			if err != nil {
				t.Fatal(err)
			}
			k.Own.Certificate, k.Own.Leaf = [][]byte{own.Raw}, own
			if n.ID == 3 {
				k.Signer = nil
			}
			text, err := k.Marshal()
			if err != nil {
				t.Fatal(err)
			}
			if err := vfs.WriteSecret(n.FS(), keysFile(n), text); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.AwaitServing()
		harness.AwaitLeaders(t, c.Node(2).Kafka, "kept", 3)
		for _, n := range c.Nodes {
			testtool.Eventually(t, harness.StartLimit, func() error {
				if left := fixture.NodeKeys(t, n).Left(time.Now()); left < trust.Lifetime/2 {
					return fmt.Errorf("the certificate of node %d ends in %v", n.ID, left)
				}
				return nil
			})
		}
	})
}

// Operator-provided certificates (cluster.certificate) are reloaded when the file changes.
func TestOwnCertificates(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 3})
		a, err := trust.NewAuthority("ours")
		if err != nil {
			t.Fatal(err)
		}
		write := func(n *harness.Node, by *trust.Authority, also ...*x509.Certificate) {
			t.Helper()
			k, err := trust.Found(by, "kafka", time.Now())
			if err != nil {
				t.Fatal(err)
			}
			k.Signer, k.Authorities = nil, append(k.Authorities, also...)
			text, err := k.Marshal()
			if err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(filepath.Dir(n.Config), "own.pem")
			if err := os.WriteFile(file, text, 0o600); err != nil {
				t.Fatal(err)
			}
			n.Configure(map[string]string{"cluster.certificate": file})
		}
		for _, n := range c.Nodes {
			write(n, a)
			n.Start()
		}
		c.AwaitServing()
		b, err := trust.NewAuthority("ours")
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			by   *trust.Authority
			also []*x509.Certificate
		}{{a, []*x509.Certificate{b.Certificate}}, {b, []*x509.Certificate{a.Certificate}}, {b, nil}} {
			for _, n := range c.Nodes {
				before := n.Logged("new certificates are in use between nodes")
				write(n, step.by, step.also...)
				testtool.Eventually(t, harness.StartLimit, func() error {
					if n.Logged("new certificates are in use between nodes") == before {
						return fmt.Errorf("node %d has not read its file again", n.ID)
					}
					return nil
				})
			}
			c.AwaitServing()
		}
		c.Node(1).Kill() // force new handshakes
		c.Node(1).Start()
		c.AwaitServing()
		harness.CreateTopic(t, c.Brokers(), "after", 3, 3, nil)
	})
}

// Every node rejects the credentials of a removed node. With a join token, it can rejoin under its
// previous broker ID.
func TestRemovedNode(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 4, Joined: true})
		c.Node(1).AwaitVoters(3)
		var gone *harness.Node
		testtool.Eventually(t, harness.StartLimit, func() error {
			for _, n := range c.Nodes {
				k := fixture.NodeKeys(t, n)
				if k.First() {
					return fmt.Errorf("node %d still has its pre-membership certificate", n.ID)
				}
				if !k.Signs() {
					gone = n
				}
			}
			return nil
		})
		rest := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return n == gone })
		gone.Stop()
		stolen := fixture.NodeKeys(t, gone)
		thief := newPeer(t, peer.Config{Directory: id.DirectoryID(stolen.Own.Leaf.Subject.CommonName), Keys: stolen})
		if err := thief.Start(); err != nil {
			t.Fatal(err)
		}
		for _, n := range rest {
			if _, err := thief.Probe(t.Context(), peer.ToAddr(n.Property("cluster.listener"))); err != nil {
				t.Fatalf("node %d rejects a member that is only stopped: %v", n.ID, err)
			}
		}
		testtool.Eventually(t, harness.StartLimit, func() error { // the other nodes may not have noticed the shutdown yet
			out, err := fixture.RunCLI(t, "", "cluster", "remove", gone.Name, "--yes", "-b", rest[0].Kafka)
			if err != nil || !strings.Contains(out, "is unregistered") {
				return fmt.Errorf("%s (%w)", out, err)
			}
			return nil
		})
		for _, n := range rest {
			testtool.Eventually(t, harness.StartLimit, func() error {
				if _, err := thief.Probe(t.Context(), peer.ToAddr(n.Property("cluster.listener"))); !errors.Is(err, peer.ErrUnregistered) {
					return fmt.Errorf("node %d does not reject a removed node's credentials: %v", n.ID, err)
				}
				return nil
			})
		}
		// The removal must be stored outside the Raft log: a restarted node has no metadata until it finds
		// a leader, and the removed node could pose as one.
		for _, n := range rest {
			testtool.Eventually(t, harness.StartLimit, func() error {
				noted, err := vfs.ReadFile(n.FS(), filepath.Join(n.LogDirs()[0], "leavers"))
				if _, after, _ := strings.Cut(string(noted), "Left"); err != nil || !strings.Contains(after, string(thief.Self().Directory)) {
					return fmt.Errorf("node %d has not noted that the node was removed: %s, %w", n.ID, noted, err)
				}
				return nil
			})
			n.Stop()
		}
		rest[0].Start()
		testtool.Eventually(t, harness.StartLimit, func() error {
			_, err := thief.Probe(t.Context(), peer.ToAddr(rest[0].Property("cluster.listener")))
			if err == nil {
				t.Fatal("a node without a Raft leader accepts a removed node's credentials")
			}
			if !errors.Is(err, peer.ErrUnregistered) {
				return err
			}
			return nil
		})
		rest[1].Start()
		rest[2].Start()
		gone.Configure(map[string]string{"barnabas.token": ""})
		gone.Start()
		fixture.AwaitLog(t, gone, "this node is not ready", "start it with a join token")
		gone.Stop()
		token, err := rest[0].Token()
		if err != nil {
			t.Fatal(err)
		}
		gone.Configure(map[string]string{"barnabas.token": token})
		gone.Start()
		c.AwaitServing()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if fixture.NodeKeys(t, gone).First() {
				return errors.New("the rejoined node still has its pre-membership certificate")
			}
			return nil
		})
	})
}

// CA rotation does not report a removed node as offline.
func TestCertifyIgnoresRemovedNodes(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 2, Joined: true})
		c.Node(2).Stop()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if out, err := fixture.RunCLI(t, "", "cluster", "remove", "2", "--yes", "-b", c.Node(1).Kafka); err != nil || !strings.Contains(out, "is unregistered") {
				return fmt.Errorf("%s (%w)", out, err)
			}
			return nil
		})
		if out, err := fixture.RunCLI(t, "", "cluster", "certify", "-a", c.Node(1).Admin); err != nil || strings.Contains(out, "is offline") {
			t.Errorf("%s (%v)", out, err)
		}
	})
}

// A generic join token cannot claim a member's identity, even while that member is down. The member
// needs a token bound to it.
func TestJoinTokenCannotImpersonateMember(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 2, Joined: true})
		one, two := c.Node(1), c.Node(2)
		directory := fixture.NodeKeys(t, two).Own.Leaf.Subject.CommonName
		two.Stop()
		if err := two.FS().Remove(keysFile(two)); err != nil {
			t.Fatal(err)
		}
		joined := two.Property("barnabas.token")
		two.Configure(map[string]string{"barnabas.token": ""})
		two.Start()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if err := fixture.CheckReady(two); err == nil || !strings.Contains(err.Error(), "barnabas cluster token --for "+directory) {
				return fmt.Errorf("/readyz of a member without its certificate: %w", err)
			}
			return nil
		})
		two.Kill()
		two.Configure(map[string]string{"barnabas.token": joined})
		two.Start()
		fixture.AwaitLog(t, two, "barnabas cluster token --for "+directory)
		two.Kill()
		if _, err := fixture.RunCLI(t, "", "cluster", "token", "--for", "7", "-a", one.Admin); err == nil {
			t.Error("a token was issued for an unknown broker")
		}
		two.Configure(map[string]string{"barnabas.token": tokenFor(t, one, two)})
		two.Start()
		c.AwaitServing()
	})
}

// A node starts with a leftover join token from before a CA rotation.
func TestTokenOfPreviousCAIsIgnored(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 2, Joined: true})
		one, two := c.Node(1), c.Node(2)
		tokens := []string{two.Property("barnabas.token"), fixture.NodeKeys(t, one).Signer.Token(time.Now().Add(-time.Minute), id.DirectoryID(two.Property("barnabas.directory.id"))).Text()}
		certifyAll(t, one)
		for _, token := range tokens {
			two.Stop()
			two.Configure(map[string]string{"barnabas.token": token})
			two.Start()
			fixture.AwaitLog(t, two, "the join token is not needed")
			c.AwaitServing()
		}
	})
}

// tokenFor issues a join token bound to an existing member.
func tokenFor(t *testing.T, at, member *harness.Node) string {
	t.Helper()
	var answer struct{ Token string }
	testtool.Eventually(t, harness.StartLimit, func() error {
		out, err := fixture.RunCLI(t, "", "cluster", "token", "--for", fmt.Sprint(member.ID), "-a", at.Admin, "-o", "json")
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(out), &answer)
	})
	return answer.Token
}

// The secret that derives fake SCRAM salts is the same on all nodes and survives CA rotation.
// Otherwise a client could distinguish unknown users from real ones, whose salts are stable.
func TestNodesShareOneSecret(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 2, Joined: true}) // node 2 is a non-voter
		secret := fixture.NodeKeys(t, c.Node(1)).Secret()
		for _, when := range []string{"before", "after"} {
			if when == "after" {
				certifyAll(t, c.Node(1))
			}
			for _, n := range c.Nodes {
				if !bytes.Equal(fixture.NodeKeys(t, n).Secret(), secret) {
					t.Errorf("%s a new authority, node %d has another secret", when, n.ID)
				}
			}
		}
	})
}

// certifyAll rotates the CA, retrying until no node is reported offline.
func certifyAll(t *testing.T, at *harness.Node) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, func() error {
		if out, err := fixture.RunCLI(t, "", "cluster", "certify", "-a", at.Admin); err != nil || strings.Contains(out, "is offline") {
			return fmt.Errorf("%s (%w)", out, err)
		}
		return nil
	})
}

// Peers do not explain why they reject a certificate, so a node must report its own expiry.
func TestOwnCertificateHasExpired(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		n := harness.Prepare(t, harness.Options{Nodes: 1}).Node(1)
		a, err := trust.NewAuthority("ours")
		if err != nil {
			t.Fatal(err)
		}
		k, err := trust.Found(a, "kafka", time.Now().Add(-trust.Lifetime))
		if err != nil {
			t.Fatal(err)
		}
		text, err := k.Marshal()
		file := filepath.Join(filepath.Dir(n.Config), "own.pem")
		if err = errors.Join(err, os.WriteFile(file, text, 0o600)); err != nil {
			t.Fatal(err)
		}
		n.Configure(map[string]string{"cluster.certificate": file})
		n.Start()
		fixture.AwaitLog(t, n, "the other nodes will refuse this one", "expired")
	})
}
