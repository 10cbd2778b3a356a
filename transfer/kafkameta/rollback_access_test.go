package kafkameta

import (
	"cmp"
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

func allow(user string, op acl.Operation) acl.Entry {
	return acl.Entry{Principal: "User:" + user, Host: "*", Operation: op, Allow: true}
}

func deny(user string, op acl.Operation) acl.Entry {
	return acl.Entry{Principal: "User:" + user, Host: "*", Operation: op}
}

func fromHost(host string, e acl.Entry) acl.Entry {
	e.Host = host
	return e
}

// aclZnodes has the entries by the path of their znode.
type aclZnodes map[string][]acl.Entry

// planACLs creates the znodes in barnabas, and returns a function that plans a rollback.
func planACLs(t *testing.T, lists aclZnodes) func(RollbackInput) *Rollback {
	source := sourceInput(t, sourceTree(nil))
	s := adopt(t, source)
	var create func(at string, data []byte)
	create = func(at string, data []byte) {
		if _, exists := s.View().Znode(at); !exists && at != "/" {
			create(path.Dir(at), nil)
			s.apply(fmt.Sprintf(`create_znode{path:%q data:%q}`, at, data))
		}
	}
	for at, entries := range lists {
		create(at, acl.Encode(entries))
	}
	return func(in RollbackInput) *Rollback {
		in.Source = source.Cluster
		r, err := PlanRollback(s.View(), in)
		check(t, err)
		return r
	}
}

func TestRollbackBlocksForACLsThatKeepAClientOut(t *testing.T) {
	const (
		closed = authorizerKey + "=kafka.security.auth.SimpleAclAuthorizer"
		open   = closed + " " + allowEveryoneKey + "=True"

		prefix   = "/kafka-acl-extended/prefixed/Topic/pay"
		matching = "/kafka-acl/Topic/payroll"
		other    = "/kafka-acl/Topic/events"
		every    = "/kafka-acl/Topic/*"
		nested   = "/kafka-acl/Group/team/app"
		escaped  = "/kafka-acl-extended/escaped/kafka-acl-extended/prefixed/Group/team%2F"
	)
	denied, allowed := []acl.Entry{deny("a", acl.Read)}, []acl.Entry{allow("a", acl.Read)}
	for name, c := range map[string]struct {
		release Release // 1.1 if empty
		file    string
		acls    aclZnodes
		blocker string
	}{
		"denial, open by default":        {"", open, aclZnodes{prefix: denied}, prefix},
		"permission, open by default":    {"", open, aclZnodes{prefix: allowed}, prefix},
		"permission for everyone":        {"", open, aclZnodes{prefix: {allow("*", acl.All)}}, ""},
		"exception from it":              {"", open, aclZnodes{prefix: {allow("*", acl.All), deny("a", acl.Read)}}, prefix},
		"a wildcard closes the topics":   {"", open, aclZnodes{prefix: allowed, every: {allow("b", acl.Read)}}, ""},
		"one topic stays closed":         {"", open, aclZnodes{prefix: allowed, matching: allowed}, prefix},
		"no authorizer":                  {"", allowEveryoneKey + "=true", aclZnodes{prefix: denied}, ""},
		"the release has prefixes":       {"2.0", open, aclZnodes{prefix: denied}, ""},
		"permission, closed by default":  {"", closed, aclZnodes{prefix: allowed}, ""},
		"denial without a permission":    {"", closed, aclZnodes{prefix: denied}, ""},
		"denial of a topic's permission": {"", closed, aclZnodes{prefix: denied, matching: allowed}, prefix},
		"denial of a wildcard's":         {"", closed, aclZnodes{prefix: denied, every: {allow("*", acl.All)}}, prefix},
		"denial of an implied one":       {"", closed, aclZnodes{prefix: {deny("a", acl.Describe)}, every: allowed}, prefix},
		"denial for everyone":            {"", closed, aclZnodes{prefix: {deny("*", acl.All)}, matching: allowed}, prefix},
		"permission for one host":        {"", closed, aclZnodes{prefix: denied, matching: {fromHost("192.0.2.1", allowed[0])}}, prefix},
		"denial for another host":        {"", closed, aclZnodes{prefix: {fromHost("192.0.2.2", denied[0])}, matching: {fromHost("192.0.2.1", allowed[0])}}, ""},
		"permission for another topic":   {"", closed, aclZnodes{prefix: denied, other: allowed}, ""},
		"permission for another user":    {"", closed, aclZnodes{prefix: denied, matching: {allow("b", acl.Read)}}, ""},
		"a held denial repeats it":       {"", closed, aclZnodes{prefix: denied, matching: allowed, every: denied}, ""},
		"denial for a super user":        {"", closed + " super.users=User:b;User:a", aclZnodes{prefix: denied, matching: allowed}, ""},
		"unknown operation":              {"0.10.2", closed, aclZnodes{other: {allow("a", acl.All), deny("a", acl.AlterConfigs)}}, ""},
		"it was the only entry":          {"0.10.2", open, aclZnodes{other: {allow("a", acl.AlterConfigs)}}, other},
		"it was the wildcard's":          {"0.10.2", open, aclZnodes{every: {allow("a", acl.AlterConfigs)}, other: allowed}, every},
		"another entry remains":          {"0.10.2", open, aclZnodes{other: {allow("a", acl.AlterConfigs), allowed[0]}}, ""},
		"unknown type":                   {"0.10.2", open, aclZnodes{"/kafka-acl/TransactionalId/t": denied}, ""},
		"release without an authorizer":  {"0.8.2", closed, aclZnodes{other: allowed}, other},
		"name with a slash":              {"3.9", open, aclZnodes{nested: denied}, nested},
		"escaped name":                   {"3.9", closed, aclZnodes{escaped: denied, "/kafka-acl-extended/prefixed/Group/te": allowed}, escaped},
		"principal without a type":       {"3.9", closed, aclZnodes{other: {{Principal: "a", Host: "*", Operation: acl.Read}}}, other},
	} {
		t.Run(name, func(t *testing.T) {
			plan := planACLs(t, c.acls)
			in := RollbackInput{Release: cmp.Or(c.release, "1.1"), Properties: propertiesOf(c.file)}
			printed := strings.Trim(strings.Join(printedLosses(plan(in).Findings), " "), "'")
			equal(t, "printed", printed, c.blocker)
			if c.blocker != "" {
				in.AcceptedLosses = []string{printed}
			}
			check(t, blockers(plan(in).Findings))
		})
	}

	in := RollbackInput{Release: "1.1", Properties: propertiesOf(closed), Files: map[id.BrokerID]map[string]string{2: ReviewedProperties(propertiesOf(open))}}
	equal(t, "one broker is open", printedLosses(planACLs(t, aclZnodes{prefix: allowed})(in).Findings), []string{prefix})
}

func TestHostsOfACLsAreWrittenAsJavaDoes(t *testing.T) {
	const at = "/kafka-acl/Topic/events"
	for host, want := range map[string]string{
		"2001:DB8::07": "2001:db8:0:0:0:0:0:7", "192.0.2.1": "192.0.2.1", "*": "*", "::ffff:192.0.2.1": "::ffff:192.0.2.1",
		"fe80:0:0:0:0:0:0:1%2": "fe80:0:0:0:0:0:0:1%2",
	} {
		r := planACLs(t, aclZnodes{at: {fromHost(host, deny("a", acl.Read))}})(RollbackInput{Release: "3.9"})
		equal(t, host, string(r.Znodes["/kafka"+at].Data), string(acl.Encode([]acl.Entry{fromHost(want, deny("a", acl.Read))})))
	}
}

func TestZooKeeperACLsReturnOrBlock(t *testing.T) {
	const readOnly = `acl{perms:1 scheme:"world" id:"anyone"}`
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	s.apply(`create_znode{path:"/consumers/guarded" `+readOnly+`}`, `create_znode{path:"/consumers/plain"}`, `create_znode{path:"/kafka-acl-extended" `+readOnly+`}`)
	r := s.plan(in.Cluster, "1.1")
	check(t, blockers(r.Findings))
	equal(t, "ACL of a group", fmt.Sprint(r.Znodes["/kafka/consumers/guarded"].ACL), "[{1 world anyone}]")
	for _, at := range []string{"/kafka/consumers/plain", "/kafka/kafka-acl-extended"} {
		_, planned := r.Znodes[at]
		equal(t, at+" is planned", planned, false)
	}

	s.apply(`set_acl{path:"/" version:-1 ` + readOnly + `}`)
	equal(t, "printed", printedLosses(s.plan(in.Cluster, "1.1").Findings), []string{"/"})
	r, err := PlanRollback(s.View(), RollbackInput{Source: in.Cluster, Release: "1.1", AcceptedLosses: []string{"/"}})
	check(t, err)
	check(t, blockers(r.Findings))
	equal(t, "the root is unknown", mentions(r.Findings, "--accept-loss takes"), false)
}
