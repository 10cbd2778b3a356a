package takeover

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

func expectEqual[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCommandLine(t *testing.T) {
	dir := t.TempDir()
	expectEqual(t, os.WriteFile(filepath.Join(dir, "options"), []byte("# -Dcomment=J\xfcrgen\n-Dfile=\"a b\"\n"), 0o600), nil)
	args := strings.Fields("/usr/bin/java -Xmx1G -Da=line -Db=line @options -javaagent:x.jar=k=v -cp libs/* kafka.Kafka config/s.properties " +
		"--override a=1 --override a=2 --override A=3 --override=b=x=y -over c=")
	j, _ := ParseJVM(args, []string{"JAVA_TOOL_OPTIONS=-Da=tool -Dc=tool", "_JAVA_OPTIONS=-Db=last", "KAFKA_OPTS=-Dunused=1"}, dir)
	expectEqual(t, j.File, filepath.Join(dir, "config/s.properties"))
	expectEqual(t, j.Overrides, map[string]string{"a": "2", "b": "x=y", "c": ""})
	expectEqual(t, j.System, map[string]string{"a": "line", "b": "last", "c": "tool", "file": "a b"})
	expectEqual(t, j.Agents, []Agent{{filepath.Join(dir, "x.jar"), "k=v"}})
	expectEqual(t, j.Tuning, []string{"-Xmx1G"})

	_, isJava := ParseJVM([]string{"barnabas", "server"}, nil, dir)
	expectEqual(t, isJava, false)
}

func TestIncompleteCommandLineHasNoFile(t *testing.T) {
	truncated := "java kafka.Kafka s --override log.retention.ms=1" + strings.Repeat("0", truncatedLength)
	for _, line := range []string{truncated[:truncatedLength], "java -jar wrapper.jar s", "java @missing kafka.Kafka s"} {
		j, _ := ParseJVM(strings.Fields(line), nil, t.TempDir())
		expectEqual(t, j.Known(), true)
		expectEqual(t, j.File, "")
		expectEqual(t, j.Overrides["log.retention.ms"], "")
	}
}

func TestExporterArgument(t *testing.T) {
	for agent, want := range map[Agent]string{
		{"/jmx_prometheus_javaagent.jar", "7071:/etc/rules"}: ":7071 /etc/rules",
		{"/agent.jar", "127.0.0.1:7071:k.yml"}:               "127.0.0.1:7071 k.yml",
		{"/agent.jar", "[::1]:7071:k.yaml"}:                  "[::1]:7071 k.yaml",
		{"/jolokia.jar", "port=8778,host=localhost"}:         " ",
		{"/profiler.jar", "7071:fast"}:                       " ",
	} {
		listener, rules, _ := agent.Exporter()
		expectEqual(t, listener+" "+rules, want)
	}
}

func TestRelativePaths(t *testing.T) {
	for key, c := range map[string][2]string{
		"log.dirs":                              {"a, /b,../c", "/opt/kafka/a,/b,/opt/c"},
		"log.dir":                               {"${env:DIR}", "${env:DIR}"},
		"listener.name.a.ssl.keystore.location": {"k.jks", "/opt/kafka/k.jks"},
		"ssl.key.password":                      {"${file:secrets:key}", "${file:/opt/kafka/secrets:key}"},
		"sasl.jaas.config":                      {`M required useKeyTab=true keyTab="k";`, `M required useKeyTab=true keyTab="/opt/kafka/k";`},
		"broker.rack":                           {"a", "a"},
	} {
		values := map[string]string{key: c[0]}
		JVM{Dir: "/opt/kafka"}.MakeAbsolute(values)
		expectEqual(t, values[key], c[1])
	}
}

func TestOverridesSurviveTheirFile(t *testing.T) {
	s := State{Overrides: map[string]string{"a b:c": `x\y="z" #`, "lines": "1\n2\\", "text": "é😀", "empty": ""}}
	properties, err := javaconf.Properties(s.FormatOverrides())
	expectEqual(t, err, nil)
	got := map[string]string{}
	for _, p := range properties {
		got[p.Key] = p.Value
	}
	expectEqual(t, got, s.Overrides)
}

func TestOnlyReferencedVariablesAreKept(t *testing.T) {
	file := map[string]string{"config.providers": "e", "config.providers.e.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider", "p": "${e:STORE_PASSWORD}"}
	j, _ := ParseJVM([]string{"java"}, []string{"STORE_PASSWORD=${old}", "OTHER=1"}, "/")
	s := Of(j, file)
	expectEqual(t, s.Variables, map[string]string{"STORE_PASSWORD": "${old}"})
	got, err := s.Resolve(file, file["p"])
	expectEqual(t, err, nil)
	expectEqual(t, got, "${old}")
	t.Setenv("STORE_PASSWORD", "new")
	got, _ = s.Resolve(file, file["p"])
	expectEqual(t, got, "new")
}

func TestArgumentsOfADistributionsMainClass(t *testing.T) {
	for _, class := range []string{"io.confluent.support.metrics.SupportedKafka", "com.cloudera.kafka.wrap.Kafka"} {
		j, _ := ParseJVM([]string{"java", class, "/etc/kafka.properties", "--override", "a=1"}, nil, "/")
		expectEqual(t, j.Overrides, map[string]string{"a": "1"})
	}
}

func TestInvalidTextInAnArgumentFileIsNamed(t *testing.T) {
	dir := t.TempDir()
	expectEqual(t, os.WriteFile(filepath.Join(dir, "options"), []byte("-Xmx1g\n-Dpassword=gr\xfcn"), 0o600), nil)
	j, _ := ParseJVM([]string{"java", "@options", "kafka.Kafka", "server.properties"}, nil, dir)
	if j.File != "" || !strings.Contains(fmt.Sprint(j.ArgumentsError), "options: line 2 is not valid UTF-8") {
		t.Errorf("%+v", j)
	}
}
