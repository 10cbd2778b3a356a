package config

import (
	"strconv"
	"strings"
	"testing"
)

func TestSameEffectIgnoresHowAValueIsReached(t *testing.T) {
	const tls = "listeners=SSL://:9093 ssl.keystore.location=a ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/L "
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"", "log.retention.hours=168 num.io.threads=1 unknown=1", true},
		{"", "log.retention.ms=604800000", true},
		{"log.retention.ms=5", "log.retention.ms=5 log.retention.hours=1", true},
		{tls, tls + "listener.name.ssl.ssl.keystore.location=a", true},
		{tls, tls + "listener.name.ssl.ssl.keystore.location=b", false},
		{tls, tls + "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/U", false},
		{"", "log.retention.hours=24", false},
		{"", "compression.type=gzip", false},
		{"", "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer", false},
		{"log.dirs=a", "log.dirs=a,b", false},
		{"", "max.connections.per.ip.overrides=10.0.0.1:1", false},
	} {
		a, b := parse(t, strings.Fields(c.a)...), parse(t, strings.Fields(c.b)...)
		if a.SameEffect(b) != c.same || b.SameEffect(a) != c.same {
			t.Errorf("%q and %q have the same effect: want %t", c.a, c.b, c.same)
		}
	}
}

func TestSameEffectNoticesEveryNumberAndSwitch(t *testing.T) {
	base := parse(t)
	for _, s := range base.Settings {
		var other string
		if n, err := strconv.ParseInt(s.Value, 10, 64); err == nil {
			other = strconv.FormatInt(max(n/2, 0)+7, 10)
		} else if s.Type == "BOOLEAN" {
			other = strconv.FormatBool(s.Value != "true")
		}
		changed, err := Parse(map[string]string{s.Name: other}, base.Advertised[0].Host)
		isIneffective := other == "" || other == s.Value || err != nil || len(changed.Notes) > 0
		isOfLoader := s.Name == "barnabas.config.strict"
		if !isIneffective && !isOfLoader && changed.SameEffect(base) {
			t.Errorf("%s=%s has no effect", s.Name, other)
		}
	}
}
