package configload

import (
	"strings"
	"testing"
)

func TestOnlyAUsedPartOfTheJAASFileCanBlock(t *testing.T) {
	const (
		sasl      = "listeners=A://127.0.0.1:9092,B://127.0.0.1:9192\nlistener.security.protocol.map=A:SASL_PLAINTEXT,B:PLAINTEXT\ninter.broker.listener.name=B\nsasl.enabled.mechanisms=PLAIN\n"
		zooKeeper = "zookeeper.sasl.jaas.config=a.DigestLoginModule required user_z=z;\n"
		guarded   = zooKeeper + "zookeeper.set.acl=true\n"
		users     = `KafkaServer { a.PlainLoginModule required user_a="a" `
	)
	for _, c := range []struct {
		settings, jaas string // ? is an unknown system property
		blocks         bool
	}{
		{sasl, users + `; }; Jmx { M required passwordFile=?; };`, false},
		{sasl, users + `; }; Jmx { M; };`, false},
		{sasl, users + `user_b=?; };`, true},
		{sasl, `KafkaServer { a.PlainLoginModule required user_b=?; };`, true},
		{sasl, users + `password=?; };`, false},
		{sasl, users + `; a.Krb5LoginModule required keyTab=?; };`, false},
		{sasl, users + `; }; a.KafkaServer { M; };`, true},
		{sasl, users + `; }; b.KafkaServer { M; };`, false},
		{"", users + `user_b=?; };`, false},
		{"", `Server { a.DigestLoginModule required user_a=a user_b=?; };`, true},
		{zooKeeper, `Server { M; };`, false},
		{"zookeeper.port=-1\n", `Server { M; };`, false},
		{"", `Client { M required username=a password=?; };`, true},
		{"", `Client { M required username=? password=a; };`, true},
		{"", `Client { M required principal=?; };`, false},
		{guarded, `Client { M required principal=?; };`, true},
		{guarded, `Client { M; };`, true},
		{guarded, `Client { M required principal=a keyTab=?; };`, false},
		{"", `Jmx {`, true}, // the operator has named this file, and any section may be missing
	} {
		file := writeFile(t, "jaas.conf", strings.ReplaceAll(c.jaas, "?", `"${user.home}"`))
		_, err := sourcesOf(t, "server.properties", c.settings+"java.security.auth.login.config="+file, nil).Load()
		if (err != nil) != c.blocks || c.blocks && !strings.Contains(err.Error(), "line 1") {
			t.Errorf("%s with %q: %v", c.jaas, c.settings, err)
		}
	}
}

func TestFaultInTheJAASFileHidesNoOtherError(t *testing.T) {
	const (
		plain   = "listeners=SASL_PLAINTEXT://:9092\nsasl.enabled.mechanisms=PLAIN\n"
		unused  = `Client { M required principal="${user.home}"; };` + "\n"
		noUsers = `KafkaServer { a.PlainLoginModule required user_a="${user.home}"` + "\n" + `user_b="${user.home}"; };`
	)
	load := func(settings, jaas string) string {
		file := writeFile(t, "jaas.conf", jaas)
		_, err := sourcesOf(t, "server.properties", settings+"java.security.auth.login.config="+file, nil).Load()
		if err == nil {
			t.Fatalf("%s with %q was accepted", jaas, settings)
		}
		return err.Error()
	}
	unrelated := load("num.partitions=many\n", unused)
	if !strings.HasPrefix(unrelated, "configuration: num.partitions") {
		t.Errorf("the error does not begin with the invalid key: %s", unrelated)
	}
	// The cause is the second fault. The third is in the same section.
	caused := load(plain, unused+noUsers)
	if !strings.Contains(caused, "names no user") || strings.Count(caused, "was left out") != 2 {
		t.Errorf("want the missing users and one fault of each section: %s", caused)
	}
	if !strings.Contains(caused, "line 2") {
		t.Errorf("the error lacks the fault that caused it: %s", caused)
	}
}
