package configload

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
)

// plan describes how `server --init` starts with these KAFKA_ variables and this meta.properties.
func plan(t *testing.T, variables, meta string) string {
	var env []string
	for kv := range strings.FieldsSeq(variables) {
		env = append(env, kafkaPrefix+kv)
	}
	s := sourcesOf(t, "", "", env)
	s.Init, s.DefaultLogDir = true, t.TempDir()
	if meta != "" {
		s.DefaultLogDir = filepath.Dir(writeFile(t, "meta.properties", "version=1\nconfig.strict=true\n"+meta))
	}
	c, err := s.Load()
	if err == nil {
		c.Init, err = s.PrepareInit(&c, slog.New(slog.DiscardHandler))
	}
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("init=%t voters=%d join=%v cluster=%s,%s plain=%t admin=%s id=%s listeners=%v",
		c.Init, len(c.Voters), c.Join, c.ClusterListen, c.ClusterAdvertise, c.InitWithoutCertificates, c.AdminListen, c.ClusterID, c.Listeners)
}

func TestKafkaImageSettings(t *testing.T) {
	const (
		named    = "NODE_ID=1 CONTROLLER_LISTENER_NAMES=C "
		combined = named + "LISTENERS=PLAINTEXT://:9092,C://:9093 ADVERTISED_LISTENERS=PLAINTEXT://a:9092 "
		three    = "CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@c:9093 "
		two      = "LISTENER_SECURITY_PROTOCOL_MAP=HOST:PLAINTEXT ADVERTISED_LISTENERS=HOST://[::1]:29092,PLAINTEXT://d:9092 "
		mapped   = "ADVERTISED_LISTENERS=PLAINTEXT://a:19092"
	)
	for name, c := range map[string]struct{ variables, meta, want string }{
		"advertised only":          {two, "", "listeners=[HOST://:29092 PLAINTEXT://:9092]"},
		"advertised, restart":      {mapped, "directory.id=x\nconfig.image.defaults=true", "listeners=[PLAINTEXT://:19092]"},
		"advertised, from 0.2.0":   {mapped, "directory.id=x", "listeners=[PLAINTEXT://:9092]"},
		"one voter":                {combined + "CONTROLLER_QUORUM_VOTERS=1@a:9093", "", "init=true voters=0 join=[] cluster=:7946,a:7946 plain=false"},
		"own bootstrap server":     {combined + "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=localhost:9093", "", "init=true"},
		"other bootstrap server":   {combined + "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=b:9093", "", "init=false voters=0 join=[b:9093]"},
		"bootstrap servers":        {combined + "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=c:9093,a:9093,b:9093", "", "init=false voters=3 join=[] cluster=:9093,a:9093"},
		"three voters":             {combined + three, "", "init=false voters=3 join=[] cluster=:9093,a:9093"},
		"cluster ID":               {combined + three + "KRAFT_CLUSTER_ID=abcdefghijklmnopqrstuv", "", "id=abcdefghijklmnopqrstuv"},
		"voter, restart":           {combined + three, "directory.id=kraft-1", "init=false voters=3"},
		"replaced voter":           {combined + three, "directory.id=kraft-1-replacement-x", "init=false voters=0 join=[b:9093 c:9093] cluster=:9093,a:9093"},
		"initialized manually":     {combined + three, "directory.id=x", "init=false voters=0 join=[] cluster=:7946,a:7946"},
		"join overrides":           {combined + three + "BARNABAS_JOIN=x:7946", "", "init=false voters=0 join=[x:7946] cluster=:7946,a:7946"},
		"join added later":         {combined + three + "BARNABAS_JOIN=b:9093", "directory.id=kraft-1", "cluster=:9093,a:9093"},
		"token":                    {combined + three + "BARNABAS_TOKEN=t", "", "init=false voters=3"},
		"one voter with token":     {combined + "CONTROLLER_QUORUM_VOTERS=1@a:9093 BARNABAS_TOKEN=t", "", "init=false"},
		"broker":                   {two + three + "NODE_ID=4", "", "init=false voters=0 join=[a:9093 b:9093 c:9093] cluster=:7946,d:7946"},
		"sole controller":          {named + "PROCESS_ROLES=controller LISTENERS=C://:9093 CONTROLLER_QUORUM_VOTERS=1@a:9093", "", "init=true voters=0 join=[] cluster=:9093,a:9093 plain=true admin=127.0.0.1:8080 id= "},
		"secured controllers":      {combined + three + "LISTENER_SECURITY_PROTOCOL_MAP=C:SSL", "", "set barnabas.cluster.secret"},
		"voter without ID":         {combined + "CONTROLLER_QUORUM_VOTERS=a:9093", "", "is not ID@host:port"},
		"repeated voter":           {combined + "CONTROLLER_QUORUM_VOTERS=1@a:9093,2@a:9093", "", "repeats"},
		"ZooKeeper":                {"ZOOKEEPER_CONNECT=z:2181 BROKER_ID=1", "", "init=true"},
		"ZooKeeper, second broker": {"ZOOKEEPER_CONNECT=z:2181 BROKER_ID=2", "", "init=false"},
		"ZooKeeper, replicated":    {"ZOOKEEPER_CONNECT=z:2181 OFFSETS_TOPIC_REPLICATION_FACTOR=3", "", "init=false"},
		"ZooKeeper ensemble":       {"ZOOKEEPER_CONNECT=y:2181,z:2181", "", "init=false"},
		"ZooKeeper and voters":     {three + "ZOOKEEPER_CONNECT=z:2181 BROKER_ID=2", "", "init=false voters=3 join=[] cluster=:9093,b:9093"},
	} {
		t.Run(strings.ReplaceAll(name, ",", ""), func(t *testing.T) { // a comma would split log.dirs
			if got := plan(t, c.variables, c.meta); !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestKafkaVolumeIsTheDefaultLogDir(t *testing.T) {
	empty, used := t.TempDir(), filepath.Dir(writeFile(t, "meta.properties", "version=1\ndirectory.id=a\n"))
	for _, c := range []struct{ byDefault, mounted, want string }{
		{empty, "/var/lib/kafka/data", "/var/lib/kafka/data"}, {empty, "/bitnami", "/bitnami/kafka/data"}, {empty, "/var", empty}, {used, "/kafka", used},
	} {
		got := Sources{DefaultLogDir: c.byDefault, Environ: []string{"KAFKA_NODE_ID=1"}}.imageVolume(func(dir string) string {
			if strings.HasPrefix(dir, c.mounted) {
				return c.mounted
			}
			return "/"
		})
		if got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
