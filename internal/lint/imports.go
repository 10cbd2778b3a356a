package lint

import (
	"go/ast"
	"slices"
	"strings"
)

// Component is a directory tree of packages, with its allowed imports.
type Component struct {
	Dir     string   // a package belongs to the component with the longest matching Dir
	Imports []string // components it may import, besides itself and Common
	Any     bool     // may import every component except those in Closed
}

// Common lists the components that any package may import.
var Common = []string{
	"internal/feature", "internal/setting", "internal/usage", "internal/id", "internal/idle", "internal/clock",
	"internal/conversion", "internal/deadline", "internal/lazyregexp", "internal/lease", "internal/machine", "internal/memory",
	"internal/optional", "internal/parallel", "internal/platform", "internal/ratelimit", "internal/redact",
	"internal/display", "internal/shell", "internal/stepaside", "internal/textfile", "internal/zkpassword",
}

// Closed lists the components whose packages may be imported only if named in Component.Imports.
var Closed = []string{"cmd", "integration", "bench", "tools"}

// mayImportMigrate lists the packages below the command line that import migrate, although it stands above
// them. A release has fixed each of these imports. Do not add to it.
var mayImportMigrate = []string{
	"node",            // it completes an adoption at its first start
	"node/configload", // Sources.MigrationHost returns a migrate.Host
	"mirror/source",   // Cluster.ReadZooKeeper returns a zkmeta.Cluster
}

// Components is the allowed import graph. Every package must belong to one of its components.
var Components = []Component{
	{Dir: "cmd", Imports: []string{
		"internal/livedata", "internal/faultinject", "internal/vfs", "internal/terminal", "mirror/compare",
		"internal/request", "node", "node/config", "node/configload", "cli", "cli/zkconsumer", "cli/devcluster",
		"cli/demo", "migrate", "internal/display", "zkcompat/zkclient", "internal/jmxexporter/rules",
	}},
	{Dir: "cli", Imports: []string{
		"internal/lag", "internal/livedata", "internal/terminal", "internal/archive/api", "internal/recovery",
		"mirror/compare", "mirror", "internal/clientauth", "internal/mirror/api", "cli/zkconsumer", "cli/devcluster",
		"cli/demo", "cli/verify", "cli/verify/check", "cli/balance", "cli/zkimport", "partition/log",
		"partition/record", "internal/javaconf", "internal/vfs", "internal/request", "internal/display",
		"internal/tlsfiles",
	}}, // `log` reads a stopped broker's files
	{Dir: "cli/demo", Imports: []string{"cli/devcluster"}},
	{Dir: "cli/zkconsumer"}, // a client like any other: independent of our server's code
	{Dir: "cli/balance"},
	{Dir: "cli/zkimport", Imports: []string{"zkcompat/zkclient", "zkcompat/jute", "zkcompat/ztree"}}, // the wire format, and which paths are Kafka's
	{Dir: "cli/verify", Imports: []string{"internal/terminal", "cli/verify/check", "cli/zkconsumer"}},
	{Dir: "cli/verify/check"}, // pure functions
	{Dir: "cli/devcluster", Imports: []string{"internal/archive/settings", "node/config"}}, // writes the configuration files that node reads
	{Dir: "node", Any: true}, // wires all components together
	{Dir: "node/config", Imports: []string{"internal/archive/settings", "internal/connlimit", "internal/javaconf", "internal/kerberos", "internal/tlsfiles"}},
	{Dir: "node/configload", Imports: []string{"node", "node/config", "migrate", "internal/javaconf", "internal/takeover"}},
	{Dir: "barnabastest", Imports: []string{"node", "node/config"}},
	{Dir: "authorizer", Imports: []string{"authorizer/acl", "raftmeta/state", "internal/loglimit"}},
	{Dir: "authorizer/acl", Imports: []string{"raftmeta/state"}},
	{Dir: "broker", Imports: []string{
		"internal/lag", "internal/jmxexporter/activity", "internal/display", "mirror/extension", "authorizer",
		"authorizer/acl", "broker/delegation", "broker/oauthbearer", "broker/quota", "broker/telemetry",
		"groupcoord", "groupcoord/fetchgate", "groupcoord/topicfilter", "groupcoord/topology", "partition",
		"raftmeta/state", "sharepartition", "sharepartition/inflight", "internal/connlimit", "internal/kerberos",
		"internal/loglimit", "internal/tlsfiles",
	}},
	{Dir: "broker/delegation", Imports: []string{"raftmeta/state"}},
	{Dir: "broker/oauthbearer", Imports: []string{"internal/tlsfiles"}},
	{Dir: "broker/quota", Imports: []string{"raftmeta/state"}},
	{Dir: "broker/telemetry", Imports: []string{"partition/record", "raftmeta/state"}},
	{Dir: "zkcompat", Imports: []string{
		"internal/jvmconsumer", "authorizer", "authorizer/acl", "zkcompat/digestmd5", "zkcompat/jute",
		"zkcompat/ztree", "groupcoord", "raftmeta/state", "internal/kerberos", "internal/loglimit",
	}},
	{Dir: "zkcompat/digestmd5"},
	{Dir: "zkcompat/jute"},
	{Dir: "internal/jvmconsumer"},
	{Dir: "zkcompat/ztree", Imports: []string{"internal/jvmconsumer", "authorizer/acl", "raftmeta/state"}},
	{Dir: "groupcoord", Imports: []string{
		"internal/lag", "authorizer/acl", "groupcoord/core", "groupcoord/topicfilter", "cluster", "raftmeta/state", "raftmeta/term",
	}},
	{Dir: "groupcoord/coordinator", Imports: []string{
		"groupcoord/internal/sticky", "groupcoord/internal/subscription", "groupcoord/internal/subscribers",
		"groupcoord/classic", "groupcoord/consumer", "groupcoord/share", "groupcoord/streams",
		"groupcoord/zookeeper", "groupcoord/group", "groupcoord/core", "groupcoord/assign", "groupcoord/predict",
		"groupcoord/topicfilter", "groupcoord/topology", "raftmeta/state",
	}},
	{Dir: "groupcoord/classic", Imports: []string{"groupcoord/group", "groupcoord/core", "raftmeta/state"}},
	{Dir: "groupcoord/consumer", Imports: []string{
		"groupcoord/internal/sticky", "groupcoord/internal/subscription", "groupcoord/internal/reconcile",
		"groupcoord/group", "groupcoord/core", "groupcoord/assign", "groupcoord/topicfilter", "raftmeta/state",
	}},
	{Dir: "groupcoord/share", Imports: []string{
		"groupcoord/internal/subscription", "groupcoord/group", "groupcoord/core", "groupcoord/assign",
		"raftmeta/state",
	}},
	{Dir: "groupcoord/streams", Imports: []string{"groupcoord/group", "groupcoord/core", "groupcoord/assign", "groupcoord/topology", "raftmeta/state"}},
	{Dir: "groupcoord/group", Imports: []string{"groupcoord/internal/subscription", "groupcoord/core", "raftmeta/state"}},
	{Dir: "groupcoord/internal/subscribers"},
	{Dir: "groupcoord/internal/subscription", Imports: []string{"authorizer/acl", "groupcoord/core", "groupcoord/topicfilter", "raftmeta/state"}},
	{Dir: "groupcoord/internal/reconcile", Imports: []string{"raftmeta/state"}},
	{Dir: "groupcoord/internal/sticky", Imports: []string{"raftmeta/state"}},
	{Dir: "groupcoord/zookeeper", Imports: []string{
		"groupcoord/internal/sticky", "groupcoord/internal/subscribers", "groupcoord/core", "groupcoord/predict",
		"groupcoord/topicfilter", "raftmeta/state",
	}},
	{Dir: "groupcoord/core", Imports: []string{"authorizer/acl", "raftmeta/state"}},
	{Dir: "groupcoord/fetchgate", Imports: []string{"raftmeta/state"}},
	{Dir: "groupcoord/assign", Imports: []string{"raftmeta/state"}},
	{Dir: "groupcoord/topology", Imports: []string{"groupcoord/assign", "raftmeta/state"}},
	{Dir: "groupcoord/predict", Imports: []string{"groupcoord/topicfilter", "raftmeta/state"}},
	{Dir: "groupcoord/topicfilter"}, // caches the results of pure functions
	{Dir: "groupcoord/export", Imports: []string{"raftmeta/state"}},
	{Dir: "partition", Imports: []string{
		"internal/jmxexporter/activity", "internal/recovery", "internal/archive/tier", "partition/internal/journal",
		"partition/internal/task", "mirror/extension", "partition/log", "partition/record",
		"partition/replication", "raftmeta/state", "internal/vfs", "internal/lease",
	}},
	{Dir: "partition/internal/journal", Imports: []string{"partition/internal/task", "partition/record", "internal/vfs"}},
	{Dir: "partition/internal/task"},
	{Dir: "partition/internal/upconvert", Imports: []string{"partition/record", "internal/vfs"}},
	{Dir: "partition/log", Imports: []string{
		"internal/recovery", "partition/internal/journal", "partition/internal/upconvert", "partition/record",
		"internal/vfs",
	}},
	{Dir: "partition/record"},
	{Dir: "partition/replication", Imports: []string{"partition/record", "raftmeta/state"}},
	{Dir: "sharepartition", Imports: []string{"sharepartition/inflight", "partition", "partition/record", "raftmeta/state"}},
	{Dir: "sharepartition/inflight"},
	{Dir: "raftmeta", Imports: []string{
		"raftmeta/internal/raftlog", "raftmeta/internal/recovery", "raftmeta/internal/storage",
		"raftmeta/internal/transport", "raftmeta/state", "raftmeta/controller", "cluster", "internal/vfs",
	}},
	{Dir: "raftmeta/internal/raftlog", Imports: []string{"raftmeta/internal/recovery"}},
	{Dir: "raftmeta/internal/rafttest"},
	{Dir: "raftmeta/internal/recovery", Imports: []string{"raftmeta/state"}},
	{Dir: "raftmeta/internal/storage", Imports: []string{"raftmeta/internal/raftlog", "raftmeta/internal/recovery", "internal/vfs"}},
	{Dir: "raftmeta/internal/transport", Imports: []string{"raftmeta/internal/raftlog", "raftmeta/internal/recovery"}},
	{Dir: "raftmeta/state"},
	{Dir: "raftmeta/controller", Imports: []string{"raftmeta/state", "internal/lease"}},
	{Dir: "raftmeta/term", Imports: []string{"raftmeta/state"}},
	{Dir: "cluster", Imports: []string{"cluster/trust", "internal/lease", "internal/loglimit"}},
	{Dir: "cluster/trust", Imports: []string{"internal/certchain"}},
	{Dir: "console", Imports: []string{
		"internal/lag", "internal/archive/api", "internal/recovery", "internal/mirror/api", "authorizer",
		"authorizer/acl", "groupcoord", "raftmeta/state", "internal/connlimit", "internal/loglimit",
		"internal/display", "internal/tlsfiles",
	}},
	{Dir: "console/schemas", Imports: []string{"internal/vfs"}},
	{Dir: "console/pages", Imports: []string{
		"internal/lag", "internal/archive/api", "internal/mirror/api", "authorizer/acl", "console", "groupcoord",
		"partition/record", "raftmeta/state", "zkcompat/ztree", "internal/request", "internal/display",
		"internal/vfs",
	}},
	{Dir: "migrate", Imports: []string{
		"internal/kafkadefaults", "internal/livedata", "internal/takeover", "internal/jmxexporter/rules",
		"mirror/compare", "migrate/internal/original", "cluster", "cluster/trust", "node/config", "partition/log",
		"raftmeta", "raftmeta/state", "internal/javaconf", "migrate/internal/kafkalog", "migrate/internal/kafkameta",
		"migrate/internal/zkdata", "internal/display", "internal/vfs", "zkcompat/zkclient",
	}},
	{Dir: "migrate/internal/kafkalog", Imports: []string{"partition/log", "partition/record", "internal/vfs"}},
	{Dir: "migrate/internal/kafkameta", Imports: []string{
		"internal/kafkadefaults", "authorizer/acl", "groupcoord/export", "migrate/internal/kafkalog",
		"zkcompat/zkclient", "partition/record", "raftmeta/state", "zkcompat/jute", "zkcompat/ztree",
	}},
	{Dir: "migrate/internal/zkdata", Imports: []string{"zkcompat/jute", "zkcompat/zkclient"}},
	{Dir: "migrate/zkmeta", Imports: []string{"migrate/internal/kafkameta", "zkcompat/zkclient"}},
	// Verification must not share a parser with the importer.
	{Dir: "migrate/internal/original", Imports: []string{"authorizer/acl", "mirror/compare", "partition/record", "zkcompat/zkclient"}},
	{Dir: "mirror/compare", Imports: []string{
		"authorizer/acl", "internal/clientauth", "mirror/extension", "mirror/source", "partition/record",
		"internal/display", "raftmeta/state",
	}},
	{Dir: "zkcompat/zkclient", Imports: []string{"zkcompat/jute"}},
	{Dir: "internal/clientauth", Imports: []string{"internal/javaconf", "internal/tlsfiles"}},
	{Dir: "mirror", Imports: []string{
		"internal/clientauth", "mirror/compare", "internal/javaconf", "mirror/internal/keyring", "authorizer/acl",
		"internal/mirror/api", "mirror/source", "zkcompat/zkclient", "raftmeta/state",
	}},
	{Dir: "internal/mirror/api"},
	{Dir: "mirror/internal/keyring", Imports: []string{"internal/vfs", "raftmeta/state"}},
	{Dir: "mirror/extension"},
	{Dir: "mirror/source", Imports: []string{
		"mirror/extension", "authorizer/acl", "internal/clientauth", "migrate/zkmeta", "zkcompat/zkclient",
		"raftmeta/state",
	}},
	{Dir: "archive", Imports: []string{
		"archive/internal/format", "archive/internal/store", "internal/archive/api", "internal/archive/tier",
		"internal/archive/settings", "internal/loglimit", "partition/log", "partition/record", "raftmeta/state",
	}},
	{Dir: "archive/internal/format", Imports: []string{"archive/internal/store", "internal/archive/api", "internal/archive/tier", "partition/record"}},
	{Dir: "archive/internal/store", Imports: []string{"internal/archive/settings", "internal/vfs"}},
	{Dir: "internal/archive/api"},
	{Dir: "internal/archive/settings"},
	{Dir: "internal/archive/tier"},
	{Dir: "internal/deadline"},
	{Dir: "internal/id"},
	{Dir: "internal/recovery"},
	{Dir: "internal/setting"},
	{Dir: "internal/usage"},
	{Dir: "internal/idle"},
	{Dir: "internal/feature"},
	{Dir: "internal/optional"},
	{Dir: "internal/parallel"},
	{Dir: "internal/ratelimit"},
	{Dir: "internal/platform"},
	{Dir: "internal/clock", Imports: []string{"internal/faultinject"}},
	{Dir: "internal/conversion"},
	{Dir: "internal/lazyregexp"},
	{Dir: "internal/lease"},
	{Dir: "internal/nodetrace"},
	{Dir: "internal/stepaside"},
	{Dir: "internal/loglimit"},
	{Dir: "internal/memory"},
	{Dir: "internal/request"},
	{Dir: "internal/display"},
	{Dir: "internal/lag", Imports: []string{"internal/display"}},
	{Dir: "internal/redact"},
	{Dir: "internal/shell"},
	{Dir: "internal/terminal"},
	{Dir: "internal/textfile"},
	{Dir: "internal/zkpassword"},
	{Dir: "internal/certchain"},
	{Dir: "internal/tlsfiles", Imports: []string{"internal/certchain", "internal/javaregexp", "internal/filecache"}},
	{Dir: "internal/kerberos", Imports: []string{"internal/javaregexp", "internal/filecache"}},
	{Dir: "internal/filecache"},
	{Dir: "internal/javaconf"},
	{Dir: "internal/javaregexp"},
	{Dir: "internal/livedata"},
	{Dir: "internal/kafkadefaults", Imports: []string{"internal/livedata"}},
	{Dir: "internal/takeover", Imports: []string{"internal/javaconf", "internal/vfs"}},
	{Dir: "internal/jmxexporter", Imports: []string{"internal/jmxexporter/activity", "internal/jmxexporter/rules", "internal/connlimit"}},
	{Dir: "internal/jmxexporter/activity"},
	{Dir: "internal/jmxexporter/rules", Imports: []string{"internal/tlsfiles"}},
	{Dir: "internal/connlimit", Imports: []string{"internal/loglimit"}},
	{Dir: "internal/machine", Imports: []string{"internal/faultinject", "internal/vfs"}},
	{Dir: "internal/vfs", Imports: []string{"internal/faultinject"}},
	{Dir: "internal/faultinject"},
	{Dir: "internal/lint"},
	{Dir: "internal/gates"},
	{Dir: "internal/testtool"},
	{Dir: "internal/testtool/disktime", Imports: []string{"internal/vfs"}},
	{Dir: "integration", Any: true},
	{Dir: "bench", Any: true, Imports: []string{"integration/harness"}}, // clusters are started in one way
	{Dir: "tools", Any: true},
}

// Only restricts libraries to the listed directories, so that replacing one stays a local change.
var Only = map[string][]string{
	"github.com/spf13/viper":                            {"node/configload"},
	"github.com/go-viper/encoding":                      {"node/configload"},
	"github.com/hashicorp/go-hclog":                     {"raftmeta"},
	"github.com/hashicorp/raft":                         {"raftmeta", "cluster"}, // cluster fills in its stream layer
	"github.com/hashicorp/raft-wal":                     {"raftmeta/internal/storage"},
	"github.com/hashicorp/raft-boltdb":                  {"raftmeta/internal/storage"},
	"go.etcd.io/bbolt":                                  {"raftmeta/internal/storage"},
	"github.com/hashicorp/memberlist":                   {"cluster"},
	"github.com/tidwall/btree":                          {"raftmeta/state"},
	"github.com/tidwall/gjson":                          {"console/pages"},
	"github.com/go-jose/go-jose":                        {"broker/oauthbearer"},
	"github.com/jcmturner":                              {"internal/kerberos", "internal/clientauth"},
	"github.com/pavlo-v-chernykh/keystore-go":           {"internal/tlsfiles"},
	"github.com/youmark/pkcs8":                          {"internal/tlsfiles"},
	"software.sslmate.com/src/go-pkcs12":                {"internal/tlsfiles"},
	"github.com/minio/minio-go":                         {"archive/internal/store", "internal/testtool"},
	"github.com/dlclark/regexp2":                        {"internal/jmxexporter/rules"},
	"github.com/twmb/avro":                              {"console/schemas"},
	"github.com/hanwen/go-fuse":                         {"integration/internal/realdisk"},
	"github.com/chromedp":                               {"integration"},
	"github.com/go-zookeeper/zk":                        {"cli", "integration", "bench", "tools"},
	"github.com/twmb/franz-go/pkg/kgo":                  {"cli", "cmd", "mirror/compare", "mirror/source", "integration", "bench", "tools"},
	"github.com/twmb/franz-go/pkg/kadm":                 {"cli", "integration", "bench", "tools"},
	"github.com/barnabas-mq/barnabas/internal/testtool": {"internal/testtool", "integration", "bench", "tools"},

	// Only tests may import these.
	Module + "/migrate/internal/filefault": {"migrate/internal/filefault"},
}

// Imports reports the imports that Components or Only forbid, and packages outside every component. Tests
// are bound only by Closed.
func Imports(t *Tree) []Fault {
	var faults []Fault
	for _, f := range t.Files {
		from, ok := componentOf(f.Dir)
		if !ok {
			faults = append(faults, t.fault(f.AST.Package, "package %s belongs to no component: add it to internal/lint/imports.go", f.Dir))
			continue
		}
		f.imports(func(spec *ast.ImportSpec, path string) {
			if what := forbidden(f, from, path); what != "" {
				faults = append(faults, t.fault(spec.Pos(), "%s", what))
			}
		})
	}
	return sorted(faults)
}

func forbidden(f File, from Component, path string) string {
	dir, ours := local(path)
	if ours {
		if closed := closedComponent(dir); closed != "" && !within(f.Dir, closed) && !slices.Contains(from.Imports, dir) {
			return "other components must not import " + closed
		}
	}
	if path == "testing/synctest" && f.Dir != "internal/testtool/synctest" {
		return "use internal/testtool/synctest, which is safe under the race detector"
	}
	if f.Test {
		return ""
	}
	if owners := ownersOf(path); owners != nil && !slices.ContainsFunc(owners, func(o string) bool { return within(f.Dir, o) }) {
		return path + " belongs to " + strings.Join(owners, ", ")
	}
	if !ours {
		return ""
	}
	if within(dir, "migrate") && isBelowMigrate(f.Dir) && !slices.Contains(mayImportMigrate, f.Dir) {
		return "migrate stands above " + f.Dir + ": move what both need into internal/"
	}
	if within(f.Dir, "internal") && !within(dir, "internal") {
		return "internal/ is the lowest layer and must not import " + dir
	}
	to, ok := componentOf(dir)
	if !ok || to.Dir == from.Dir || from.Any || slices.Contains(Common, to.Dir) || slices.Contains(from.Imports, to.Dir) {
		return ""
	}
	return "forbidden import " + from.Dir + " -> " + to.Dir
}

func isBelowMigrate(dir string) bool { return within(dir, "node") || within(dir, "mirror") }

func ownersOf(path string) []string {
	for library, owners := range Only {
		if within(path, library) {
			return owners
		}
	}
	return nil
}

func closedComponent(dir string) string {
	for _, c := range Closed {
		if within(dir, c) {
			return c
		}
	}
	return ""
}

func componentOf(dir string) (Component, bool) {
	var best Component
	for _, r := range Components {
		if within(dir, r.Dir) && len(r.Dir) > len(best.Dir) {
			best = r
		}
	}
	return best, best.Dir != ""
}
