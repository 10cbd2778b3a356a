package configload

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
)

func TestInitAppliesOnlyToALoneNode(t *testing.T) {
	for properties, want := range map[string]bool{
		"": true,
		"node.id=1\ncontroller.quorum.voters=1@a:9093":                            true,
		"node.id=2\ncontroller.quorum.voters=1@a:9093":                            false,
		"node.id=1\ncontroller.quorum.voters=1@a:9093,2@b:9093":                   false,
		"controller.quorum.bootstrap.servers=a:9093":                              false,
		"zookeeper.connect=zk:2181":                                               false,
		"barnabas.join=a:7946":                                                    false,
		"node.id=1\nbarnabas.replace=true":                                        false,
		"listeners=SASL_PLAINTEXT://:9092\nsasl.enabled.mechanisms=SCRAM-SHA-256": false,
	} {
		s := sourcesOf(t, "server.properties", properties, nil)
		s.Init, s.DefaultLogDir = true, t.TempDir()
		c, err := s.Load()
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		got, err := s.PrepareInit(&c, slog.New(slog.NewTextHandler(&log, nil)))
		explained := strings.Contains(log.String(), "does not apply") || strings.Contains(log.String(), "specifies the cluster")
		if err != nil || got != want || explained == want {
			t.Errorf("%q: %t, %v, log %q", properties, got, err, log.String())
		}
	}
}

// The image of 0.1.0 wrote to its own directory despite BARNABAS_LOG_DIRS. An upgrade must not start an empty cluster instead.
func TestUpgradedImageKeepsItsData(t *testing.T) {
	image, moved, empty := dataDirOf010(t), dataDirOf010(t), t.TempDir()
	for logDirs, refused := range map[string]bool{empty: true, moved: false, image: false} {
		s := sourcesOf(t, "", "", []string{"BARNABAS_LOG_DIRS=" + logDirs})
		s.DefaultLogDir = image
		c, err := s.Load()
		switch {
		case refused && (err == nil || !strings.Contains(err.Error(), "set log.dirs="+image)):
			t.Errorf("%s: got %v, want a refusal that names %s", logDirs, err, image)
		case !refused && (err != nil || c.DataDirs[0] != logDirs):
			t.Errorf("%s: got %v, %v", logDirs, c.DataDirs, err)
		}
	}
}

func TestInitRefusesToAbandonData(t *testing.T) {
	used := filepath.Dir(writeFile(t, "meta.properties", "version=1\ndirectory.id=a\nconfig.strict=true\n"))
	for logDirs, byDefault := range map[string]string{t.TempDir(): used, filepath.Join(used, "barnabas-data"): ""} {
		s := sourcesOf(t, "", "", []string{"BARNABAS_LOG_DIRS=" + logDirs})
		s.Init, s.DefaultLogDir = true, byDefault
		c, err := s.Load()
		if err == nil {
			_, err = s.PrepareInit(&c, slog.New(slog.DiscardHandler))
		}
		if err == nil || !strings.HasSuffix(err.Error(), "set log.dirs="+used) {
			t.Errorf("%s: %v", logDirs, err)
		}
	}
}

func TestDefaultLogDirYieldsToEverySource(t *testing.T) {
	for _, c := range []struct{ file, env, want string }{
		{"", "", "/default"}, {"log.dir=/own", "", "/own"}, {"log.dirs=/own", "", "/own"},
		{"", "KAFKA_LOG_DIRS=/own", "/own"}, {"", "BARNABAS_LOG_DIRS=/own", "/own"},
	} {
		t.Run(c.file+c.env, func(t *testing.T) {
			s := sourcesOf(t, "server.properties", c.file, strings.Fields(c.env))
			s.DefaultLogDir = "/default"
			if got, err := s.Load(); err != nil || got.DataDirs[0] != c.want {
				t.Errorf("%v, %v", got.DataDirs, err)
			}
		})
	}
}

func TestLoneContainerAdvertisesLocalhost(t *testing.T) {
	const generated = "3f4e8a1b9c0d"
	for _, c := range []struct {
		init, ranV010        bool
		join, hostname, want string
	}{
		{true, false, "", generated, "localhost"},
		{true, false, "", "kafka", "kafka"},
		{true, false, "a:7946", generated, generated},
		{true, true, "", generated, generated},
		{false, false, "", generated, generated},
	} {
		rc := rawConfig{initFlag: c.init, values: map[string]string{"barnabas.join": c.join}}
		if got := rc.defaultHost(c.hostname, c.ranV010); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
