package kafkameta

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// planCreated plans a rollback in which the named znodes of a tree were created after the adoption.
func planCreated(t *testing.T, tree *zkclient.Tree, release Release, created ...string) *Rollback {
	in := sourceInput(t, tree)
	s := adopt(t, in)
	for _, at := range created {
		delete(in.Cluster.Znodes, at)
	}
	return s.plan(in.Cluster, release)
}

func TestNewZnodesReturnUnlessTheyAreEphemeral(t *testing.T) {
	tree := sourceTree(znodes{"/app/empty": ""})
	tree.Nodes["/lock"] = zkclient.Node{Ephemeral: true, Session: 7}
	tree.Sessions = map[int64]int32{7: 6000}
	r := planCreated(t, tree, "1.1.1", "/app/empty", "/lock")
	for at, want := range map[string]bool{"/app/empty": true, "/lock": false} {
		_, planned := r.Znodes[at]
		equal(t, at+" is planned", planned, want)
	}
	equal(t, "the ephemeral znode is reported", mentions(r.Findings, "/lock"), false)
}

func TestDelegationTokenReturnsOnlyToAReleaseThatReadsIt(t *testing.T) {
	const at = "/delegation_token/tokens/t"
	for _, c := range []struct {
		release Release
		version string
		returns bool
	}{{"1.0", "1", false}, {"1.1", "1", true}, {"3.2", "2", false}, {"3.3", "2", true}} {
		tree := sourceTree(znodes{"/kafka" + at: `{"version":` + c.version + `}`})
		_, planned := planCreated(t, tree, c.release, at).Znodes["/kafka"+at]
		equal(t, fmt.Sprintf("%+v", c), planned, c.returns)
	}
}

func TestImplicitDirectories(t *testing.T) {
	for at, want := range map[string]bool{
		"/consumers/g/offsets/t": true, "/consumers/g/offsets/t/x": false, "/delegation_token/tokens": true,
		"/consumers/g": true, "/consumers/g/ids": false, "/config/users": true, "/kafka-acl/Topic": true,
	} {
		equal(t, at, implicitDirectory(at), want)
	}
}

func TestACLWithAnUnknownOperationIsLeftOut(t *testing.T) {
	data := acl.Encode([]acl.Entry{{Principal: "User:a", Host: "*", Operation: acl.IdempotentWrite, Allow: true}})
	for release, want := range map[Release][]byte{"0.10.2": nil, "0.11": data} {
		p := &planner{findings: findings{}, droppedACLs: map[string]bool{}, Release: release}
		equal(t, "ACLs of "+string(release), p.supportedACLs("/kafka-acl/Cluster/kafka-cluster", data), want)
		equal(t, "warning", mentions(p.list(), "allow access"), want == nil)
	}
}

func TestAdoptedZnodesReturnToTheirSideOfTheChroot(t *testing.T) {
	r := planCreated(t, sourceTree(znodes{"/kafka/kafka-acl/Group": ""}), "1.1.1")
	for at, want := range map[string]bool{
		"/kafka/manager/settings": true, "/manager/settings": false, "/app/settings": true,
		"/kafka/kafka-acl/Group": true, "/kafka/cluster/id": false,
	} {
		_, planned := r.Znodes[at]
		equal(t, at+" is planned", planned, want)
	}
	equal(t, "warning", mentions(r.Findings, "outside the chroot"), false)
}

func TestACLThatBarnabasHasChangedIsCheckedAgain(t *testing.T) {
	const at = "/kafka-acl/Cluster/kafka-cluster"
	entry := func(op acl.Operation) string {
		return string(acl.Encode([]acl.Entry{{Principal: "User:a", Host: "*", Operation: op, Allow: true}}))
	}
	in := sourceInput(t, sourceTree(znodes{"/kafka" + at: entry(acl.Read)}))
	s := adopt(t, in)
	s.apply(fmt.Sprintf(`set_znode{path:%q data:%q version:-1}`, at, entry(acl.IdempotentWrite)))
	_, planned := s.plan(in.Cluster, "0.10.2").Znodes["/kafka"+at]
	equal(t, "the ACL is planned", planned, false)
}

func TestZnodesThroughWhichBrokersCoordinateAreNotCopied(t *testing.T) {
	for at, want := range map[string]bool{"/controller": false, "/brokers/ids/0": false, "/brokers/seqid": true} {
		equal(t, at, isCopied(at), want)
	}
}
