package acl

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// generator draws from small sets, so that requests often match ACLs.
type generator struct{ *rand.Rand }

func draw[T any](d generator, from ...T) T { return from[d.IntN(len(from))] }

func (d generator) name() string              { return draw(d, "a", "ab", "abc", "b", "*") }
func (d generator) principal() string         { return draw(d, "User:ann", "User:bob", "User:*") }
func (d generator) host() string              { return draw(d, "10.0.0.1", "10.0.0.2", "*") }
func (d generator) op() kmsg.ACLOperation     { return kmsg.ACLOperation(2 + d.IntN(13)) }
func (d generator) typ() kmsg.ACLResourceType { return kmsg.ACLResourceType(2 + d.IntN(2)) }

// lists returns random ACL entries by resource pattern.
func (d generator) lists() map[Pattern][]Entry {
	lists := map[Pattern][]Entry{}
	for range d.IntN(8) {
		p := Pattern{Type: d.typ(), Name: d.name(), Prefixed: d.IntN(3) == 0}
		lists[p] = append(lists[p], Entry{Principal: d.principal(), Host: d.host(), Operation: d.op(), Allow: d.IntN(3) > 0})
	}
	return lists
}

// referenceAllowed decides by scanning every ACL.
func referenceAllowed(p *Policy, lists map[Pattern][]Entry, c Client, op kmsg.ACLOperation, typ kmsg.ACLResourceType, name string) bool {
	implied := map[kmsg.ACLOperation]string{kmsg.ACLOperationDescribe: "READ WRITE DELETE ALTER", kmsg.ACLOperationDescribeConfigs: "ALTER_CONFIGS"}[op]
	found, allow, deny := false, false, false
	for pattern, entries := range lists {
		if pattern.Type != typ || !(pattern.Name == name || !pattern.Prefixed && pattern.Name == "*" || pattern.Prefixed && strings.HasPrefix(name, pattern.Name)) {
			continue
		}
		for _, e := range entries {
			found = true
			who := (e.Principal == c.Principal || e.Principal == "User:*") && (e.Host == c.Host || e.Host == "*")
			same := e.Operation == op || e.Operation == kmsg.ACLOperationAll
			allow = allow || who && e.Allow && (same || strings.Contains(" "+implied+" ", " "+e.Operation.String()+" "))
			deny = deny || who && !e.Allow && same
		}
	}
	if slices.Contains(p.SuperUsers, c.Principal) {
		return true
	}
	return !deny && (allow || !found && p.Open)
}

func TestDecisionsMatchReference(t *testing.T) {
	seed := testtool.Seed(t)
	d := generator{rand.New(rand.NewPCG(seed, 0))}
	allowed := 0
	const rounds = 100_000
	for range rounds {
		lists := d.lists()
		p := Policy{Open: d.IntN(2) == 0, SuperUsers: draw(d, nil, nil, nil, []string{"User:bob"})}
		c := Client{draw(d, "User:ann", "User:bob"), draw(d, "10.0.0.1", "10.0.0.2")}
		op, typ, name := d.op(), d.typ(), draw(d, "a", "ab", "abc", "abcd", "b", "c")
		r := NewRules(maps.Clone(lists))
		got, want := p.Allowed(r, c, op, typ, name), referenceAllowed(&p, lists, c, op, typ, name)
		if got != want {
			t.Fatalf("Allowed(%+v, %s, %s, %s) = %v, with %+v and\n%+v", c, op, typ, name, got, p, lists)
		}
		if got {
			allowed++
		}
		// Allowed implies AllowedSomewhere, unless access is granted only because no ACL exists.
		if got && !p.Open && (op == kmsg.ACLOperationWrite || op == kmsg.ACLOperationCreate) && !p.AllowedSomewhere(r, c, op, typ) {
			t.Fatalf("%+v may %s %s %s, but AllowedSomewhere is false, with %+v and\n%+v", c, op, typ, name, p, lists)
		}
	}
	if allowed < rounds/20 || allowed > rounds*19/20 {
		t.Errorf("%d of %d requests were allowed: the sample is too skewed", allowed, rounds)
	}
}

func TestAllowedSomewhere(t *testing.T) {
	const topic, write = kmsg.ACLResourceTypeTopic, kmsg.ACLOperationWrite
	allow, deny := []Entry{{"User:ann", "*", write, true}}, []Entry{{"User:*", "*", write, false}}
	for _, c := range []struct {
		what  string
		lists map[Pattern][]Entry
		want  bool
	}{
		{"nothing", nil, false},
		{"one topic", map[Pattern][]Entry{{topic, "t", false}: allow}, true},
		{"one group", map[Pattern][]Entry{{kmsg.ACLResourceTypeGroup, "t", false}: allow}, false},
		{"a topic below a denied prefix", map[Pattern][]Entry{{topic, "tt", false}: allow, {topic, "t", true}: deny}, false},
		{"a prefix with a denied topic in it", map[Pattern][]Entry{{topic, "t", true}: allow, {topic, "t", false}: deny}, true},
		{"everything denied", map[Pattern][]Entry{{topic, "t", false}: allow, {topic, "*", false}: deny}, false},
	} {
		if got := (&Policy{}).AllowedSomewhere(NewRules(c.lists), Client{"User:ann", "h"}, write, topic); got != c.want {
			t.Errorf("%s: %v", c.what, got)
		}
	}
}

func TestZnodeEncodingRoundTrip(t *testing.T) {
	d := generator{rand.New(rand.NewPCG(1, 1))}
	for range 1000 {
		for p, want := range d.lists() {
			got, err := Decode(Encode(want))
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%s: %+v (%v), want %+v", p.Path(), got, err, want)
			}
		}
	}
	for _, bad := range []string{"{", `{"version":2,"acls":[]}`, `{"version":1,"acls":[{"principal":"User:a","permissionType":"Deny","operation":"Sing","host":"*"}]}`,
		`{"version":1,"acls":[{"principal":"User:a","permissionType":"Maybe","operation":"Read","host":"*"}]}`} {
		if got, err := Decode([]byte(bad)); err == nil {
			t.Errorf("%s: %+v", bad, got)
		}
	}
}

// FuzzDecode checks that any ACL that decodes survives a round trip.
func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"version":1,"acls":[{"principal":"User:a","permissionType":"Deny","operation":"Read","host":"*"}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		read, err := Decode(data)
		if err != nil {
			return
		}
		if again, err := Decode(Encode(read)); err != nil || !reflect.DeepEqual(read, again) {
			t.Errorf("%s: %+v, then %+v (%v)", data, read, again, err)
		}
	})
}

// ACLs migrated from Kafka spell IPv6 addresses as Java does. A deny must match in any spelling.
func TestIPv6SpellingsMatch(t *testing.T) {
	for _, c := range []struct {
		listed, client string
		same           bool
	}{
		{"0:0:0:0:0:0:0:1", "::1", true}, {"2001:DB8:0:0:0:0:0:1", "2001:db8::1", true}, {"2001:db8::1", "2001:db8::1", true},
		{"2001:db8:0:0:0:0:0:2", "2001:db8::1", false}, {"no:address", "nor:this", false}, {"::1", "127.0.0.1", false},
	} {
		r := NewRules(map[Pattern][]Entry{{Type: Topic, Name: "t"}: {
			{Principal: everyone, Host: wildcard, Operation: All, Allow: true}, {Principal: everyone, Host: c.listed, Operation: All}}})
		if denied := !new(Policy).Allowed(r, Client{Principal: "User:ann", Host: c.client}, Read, Topic, "t"); denied != c.same {
			t.Errorf("ACL denies %s; client %s denied: %t", c.listed, c.client, denied)
		}
	}
}
