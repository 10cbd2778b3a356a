package connect

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Client properties are parsed as in Java, in each syntax that Kafka's documentation uses.
func TestCommandConfig(t *testing.T) {
	const module = "org.apache.kafka.common.security.scram.ScramLoginModule required"
	conf := filepath.Join(t.TempDir(), "krb5.conf")
	if err := os.WriteFile(conf, []byte("[libdefaults]\ndefault_realm = R\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KRB5_CONFIG", conf)
	t.Setenv("KRB5CCNAME", "FILE:"+conf+"-none")
	for text, want := range map[string]string{
		"sasl.jaas.config=" + module + " \\\n  username=\"alice\" \\\n  password=\"secret\";":      "",
		"sasl.jaas.config: " + module + " username=alice password='secret';":                       "",
		"# a comment\nsasl.jaas.config " + module + " password=\"${secret}\" username=\"al ice\";": "",
		"sasl.jaas.config=" + module + " username=\"alice\";":                                      "needs username",
		"sasl.jaas.config=" + module + " username=\"id\" password=\"hmac\" tokenauth=\"true\";":    "",
		"sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:///token":            "",
		"sasl.mechanism=GSSAPI":                                   "sasl.kerberos.service.name is missing",
		"sasl.mechanism=GSSAPI\nsasl.kerberos.service.name=kafka": "no ticket cache",
		"sasl.mechanism=GSSAPI\nsasl.kerberos.service.name=kafka\nsasl.jaas.config=Krb5LoginModule required keyTab=\"/dev/null\" principal=\"alice@R\";": "/dev/null cannot be read, or is not a keytab",
		"sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://id/token":                                                               "needs clientId",
		"sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=/token":                                                                         "must be the https:// URL",
	} {
		file := filepath.Join(t.TempDir(), "client.properties")
		if err := os.WriteFile(file, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"+text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		opts, err := SecurityOptions(t.Context(), file)
		if want == "" && (err != nil || len(opts) != 2) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s\n%v, want %q", text, err, want)
		}
	}
}

func TestClientFileForms(t *testing.T) {
	write := func(text string) string {
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	t.Setenv("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config="+write(`KafkaClient { a.PlainLoginModule required username="jaas" password="pw"; };`))
	const sasl = "\ufeffsecurity.protocol=SASL_PLAINTEXT\r\n"
	for user, text := range map[string]string{
		"jaas": "sasl.mechanism=PLAIN",
		"crlf": "sasl.mechanism=PLAIN\r\nsasl.jaas.config=M required \\\r\n username=crlf \\\r\n password=\"pw\";\r\n",
		"kcat": "sasl.mechanisms=PLAIN\nsasl.username=kcat\nsasl.password=pw",
	} {
		if who, err := ReadAccount(write(sasl + text)); err != nil || who.user != user || who.password != "pw" || who.login.Name() != "PLAIN" {
			t.Errorf("%s: %+v, %v", user, who, err)
		}
	}
	t.Setenv("KRB5_CONFIG", write("[libdefaults]\ndefault_realm = R\n"))
	if _, err := ReadAccount(write(sasl + `sasl.jaas.config=M required serviceName=kafka ticketCache="/no/cache";`)); err == nil || !strings.Contains(err.Error(), "/no/cache") {
		t.Errorf("GSSAPI by default, with serviceName: %v", err)
	}
	set, err := ReadSettings(write("ssl.ca.location=/ca\nssl.key.location="+write("key")+"\nssl.certificate.location="+write("chain")), nil)
	if err != nil || set["ssl.truststore.location"] != "/ca" || set["ssl.keystore.key"] != "key" || set["ssl.keystore.certificate.chain"] != "chain" {
		t.Errorf("librdkafka's TLS keys: %v, %v", set, err)
	}
}

func TestSecretsNeedTLSLoopbackOrPLAIN(t *testing.T) {
	scram := Account{mechanism: "SCRAM-SHA-256"}
	for name, c := range map[string]struct {
		who  Account
		host string
		want bool
	}{
		"anonymous": {Account{}, "kafka1", false},
		"SCRAM":     {scram, "kafka1", false},
		"loopback":  {scram, "::1", true},
		"TLS":       {Account{TLS: &tls.Config{}}, "kafka1", true},
		"PLAIN":     {Account{mechanism: "PLAIN"}, "kafka1", true},
	} {
		if got := c.who.MaySendSecretsTo(c.host); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
