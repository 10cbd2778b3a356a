package configload

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// source is a stopped Kafka 1.1 without topics, and what `migrate check` is given for it.
type source struct {
	lines     string // the first of server.properties
	zooCfg    string
	running   string // the first lines of the file that Kafka ran with, if --config is a copy
	arguments string // Kafka's, after its file
	override  string
	inexact   bool // only the znodes show the release, as 0.9
}

// check returns the blockers, or the error.
func (c source) check(t *testing.T) (blockers []string) {
	logs := t.TempDir()
	must(t, os.WriteFile(filepath.Join(logs, "meta.properties"), []byte("broker.id=1"), 0o600))
	rest := "\nlisteners=PLAINTEXT://127.0.0.1:9092\ncluster.port=0\nadmin.port=-1\nlog.dirs=" + logs
	s := sourcesOf(t, "server.properties", c.lines+rest, nil)
	options := migrate.Options{Release: "1.1", Overrides: map[string]string{}}
	if c.inexact {
		options.Release = ""
	}
	if key, value, given := strings.Cut(c.override, "="); given {
		s.Overrides, options.Overrides[key] = []string{c.override}, value
	}
	if c.zooCfg != "" {
		options.ZooConfig = writeFile(t, "zoo.cfg", c.zooCfg+"\ndataDir="+t.TempDir())
	}
	h, _, err := s.MigrationHost(options, false, io.Discard)
	must(t, err)
	if c.running+c.arguments != "" {
		file := s.File
		if c.running != "" {
			file = writeFile(t, "running.properties", c.running+rest)
		}
		j, _ := takeover.ParseJVM(strings.Fields("java kafka.Kafka "+file+" "+c.arguments), nil, logs)
		h.Origin.Sighting, h.Origin.Takeover = migrate.Sighting{JVM: j}, takeover.Of(j, nil)
	}
	tree := &zkclient.Tree{Zxid: 1, Nodes: map[string]zkclient.Node{
		"/": {}, "/brokers": {}, "/brokers/topics": {}, "/controller_epoch": {Data: []byte("1")}, "/isr_change_notification": {},
	}}
	h.ZooKeeper, h.Waiting = (&zktest.Server{Tree: tree}).Servers(), func(string) {}
	report, err := h.Check(t.Context())
	if err != nil {
		return []string{err.Error()}
	}
	for _, f := range report.Findings {
		// The switch has blockers of its own, because no server runs.
		concernsFiles := strings.Contains(f.Message, " ignores ") || strings.Contains(f.Message, " differs ") || strings.Contains(f.Message, "UTF-8")
		if f.Blocker && concernsFiles {
			blockers = append(blockers, f.Message+": "+f.Remedy)
		}
	}
	return blockers
}

func TestCheckBlocksIgnoredLinesThatWouldTakeEffect(t *testing.T) {
	const day = "Log.retention.hours=24"
	for name, c := range map[string]struct {
		source
		want []string // part of each blocker
	}{
		"case":                    {source{lines: "#\n" + day}, []string{"Kafka ignores line 2 of "}},
		"indentation":             {source{lines: "\u00a0log.retention.hours=24"}, []string{"line 1 "}},
		"byte order mark":         {source{lines: "\ufefflog.retention.hours=24"}, []string{"byte order mark"}},
		"later release":           {source{lines: "log.cleaner.max.compaction.lag.ms=1"}, []string{"release 2.3"}},
		"uncertain release":       {source{lines: "broker.rack=a", inexact: true}, []string{"--source-version"}},
		"key of zoo.cfg":          {source{lines: "clientPort=2181"}, []string{"--override zookeeper.port=VALUE"}},
		"key that zoo.cfg lacks":  {source{lines: "tickTime=1000", zooCfg: "#"}, []string{"(tickTime)"}},
		"hides a valid line":      {source{lines: "log.retention.hours=24\nLog.retention.hours=168"}, []string{"line 2 "}},
		"differs from Kafka's":    {source{lines: "Message.max.bytes=1048588"}, []string{"line 1 "}},
		"each hides the other":    {source{lines: day + "\nNum.partitions=1\nLog.retention.minutes=1440"}, []string{"line 1 ", "line 3 "}},
		"effective only together": {source{lines: "maxClientCnxns=5\ndataDir=/unused"}, []string{"line 2 "}},
		"needed by another line":  {source{lines: "Config.providers=e\nconfig.providers.e.class=io.strimzi.kafka.EnvVarConfigProvider\nbroker.rack=${e:PATH}"}, []string{"line 1 ", "line 2 "}},
		"session timeout":         {source{lines: "Zookeeper.session.timeout.ms=30000"}, []string{"line 1 "}},
		"ensemble":                {source{lines: "zookeeper.connect=a:1\nZookeeper.connect=b:1"}, []string{"line 2 "}},
		"broker ID":               {source{lines: "\ufeffbroker.id=0"}, []string{"Kafka ignores line 1 "}},
		"argument":                {source{arguments: "--override fetch.max.bytes=2000"}, []string{"its --override of fetch.max.bytes"}},
		"zoo.cfg":                 {source{zooCfg: "tickTime=2000\nmaxSessiontimeout=9000"}, []string{"ZooKeeper ignores line 2 of "}},
		"Latin-1 in zoo.cfg":      {source{zooCfg: "tickTime=2000\na=\xfc"}, []string{"line 2 is not valid UTF-8"}},
		"Latin-1 in running file": {source{running: "a=\xfc"}, []string{"line 1 is not valid UTF-8"}},
		"in both files":           {source{lines: day, running: day}, []string{"line 1 "}},
		"corrected in a copy":     {source{lines: "log.retention.hours=24", running: day}, []string{"differs"}},

		"clean":               {source: source{lines: "log.retention.hours=24\r\n# \xbc\xe0", zooCfg: "tickTime=2000\n# \xbc\xe0"}},
		"ignored by both":     {source: source{lines: "Num.io.threads=1\nUnknown=1\ndataDir=/unused"}},
		"default":             {source: source{lines: "Log.retention.hours=168\nZookeeper.session.timeout.ms=6000\n\ufeffbroker.id=1"}},
		"kept default":        {source: source{lines: "Message.max.bytes=1000012"}},
		"repeats a line":      {source: source{lines: "log.retention.hours=24\n" + day}},
		"finer unit wins":     {source: source{lines: "log.retention.ms=5\n" + day}},
		"chosen":              {source: source{lines: day, override: "log.retention.hours=24"}},
		"chosen for zoo.cfg":  {source: source{zooCfg: "maxSessiontimeout=9000", override: "zookeeper.max.session.timeout.ms=9000"}},
		"hidden by argument":  {source: source{lines: day, arguments: "--override log.retention.hours=1"}},
		"default in zoo.cfg":  {source: source{zooCfg: "TickTime=3000\nskipACL=true"}},
		"deleted from a copy": {source: source{running: day}},
		"added to a copy":     {source: source{lines: "fetch.max.bytes=2000", running: "#"}},
	} {
		t.Run(name, func(t *testing.T) {
			got := c.check(t)
			matches := len(got) == len(c.want)
			for i := 0; matches && i < len(got); i++ {
				matches = strings.Contains(got[i], c.want[i])
			}
			if !matches {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
