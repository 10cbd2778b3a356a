package devcluster

import (
	"os"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

func TestHostsApplyToOneRun(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ listen, advertise, want string }{
		{"0.0.0.0", "box.example", "0.0.0.0:9092 box.example:9092 0.0.0.0:2181"},
		{"0.0.0.0", "", "0.0.0.0:9092 127.0.0.1:9092 0.0.0.0:2181"},
		{"::1", "", "[::1]:9092 [::1]:9092 [::1]:2181"},
		{"", "", "127.0.0.1:9092 127.0.0.1:9092 127.0.0.1:2181"},
	} {
		d, err := open(Config{Dir: dir, Listen: c.listen, Advertise: c.advertise})
		if err != nil {
			t.Fatal(err)
		}
		d.close()
		text, err := os.ReadFile(d.node(1, configName))
		if err != nil {
			t.Fatal(err)
		}
		values := map[string]string{}
		for line := range strings.SplitSeq(string(text), "\n") {
			if key, value, ok := strings.Cut(line, "="); ok {
				values[key] = value
			}
		}
		n, err := config.Parse(values, "unused")
		if err != nil {
			t.Fatal(err)
		}
		if got := n.Listeners[0].Address() + " " + n.Advertised[0].Address() + " " + n.ZooKeeperListen; got != c.want || n.ClusterListen != "127.0.0.1:7946" || len(n.Notes) > 0 {
			t.Errorf("%+v: %s, cluster port %s, warnings %v", c, got, n.ClusterListen, n.Notes)
		}
	}
	for _, bad := range []hosts{{"host:9092", ""}, {"", "0.0.0.0"}, {"a\nb", ""}} {
		if CheckHosts(bad.Listen, bad.Advertise) == nil {
			t.Errorf("%+v is accepted", bad)
		}
	}
}
