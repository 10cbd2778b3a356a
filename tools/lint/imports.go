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
	"internal/cluster/feature", "internal/cluster/setting", "internal/cluster/usage", "internal/base/id", "internal/base/idle", "internal/base/clock",
	"internal/cluster/conversion", "internal/base/deadline", "internal/base/lazyregexp", "internal/cluster/lease", "internal/base/machine", "internal/base/memory",
	"internal/base/netconn", "internal/base/parallel", "internal/base/platform", "internal/base/ratelimit", "internal/base/redact",
	"internal/cluster/adminapi/display", "internal/base/shell", "internal/cluster/stepaside", "internal/base/textfile", "internal/interop/zkpassword",
}

// Closed lists the components whose packages may be imported only if named in Component.Imports.
var Closed = []string{"cmd", "integration", "bench", "tools"}

// mayImportMigrate lists the packages below the command line that import migrate, although it stands above
// them. A release has fixed each of these imports. Do not add to it.
var mayImportMigrate = []string{
	"node",              // it completes an adoption at its first start
	"server/configload", // Sources.MigrationHost returns a migrate.Host
	"transfer/source",   // Cluster.ReadZooKeeper returns a zkmeta.Cluster
}

// Components is the allowed import graph. Every package must belong to one of its components.
var Components = []Component{
	{Dir: "cmd", Imports: []string{
		"transfer/livedata", "internal/base/faultinject", "internal/base/vfs", "internal/base/terminal", "transfer/compare",
		"internal/cluster/adminapi/request", "node", "internal/cluster/config", "server/configload", "cli", "cli/zkconsumer", "cli/devcluster",
		"integration/demo", "migrate", "internal/cluster/adminapi/display", "internal/interop/zkclient", "internal/interop/jmxrules",
	}},
	{Dir: "cli", Imports: []string{
		"internal/cluster/lag", "transfer/livedata", "internal/base/terminal", "internal/cluster/adminapi/backupapi", "internal/cluster/adminapi/recovery",
		"transfer/compare", "mirror", "internal/interop/clientauth", "internal/cluster/adminapi/mirrorapi", "cli/zkconsumer", "cli/devcluster",
		"integration/demo", "cli/verify", "cli/verify/check", "cli/balance", "cli/zkimport", "partition/log",
		"partition/record", "internal/interop/javaconf", "internal/base/vfs", "internal/cluster/adminapi/request", "internal/cluster/adminapi/display",
		"internal/interop/tlsfiles",
	}}, // `log` reads a stopped broker's files
	{Dir: "integration/demo", Imports: []string{"cli/devcluster"}},
	{Dir: "cli/zkconsumer"}, // a client like any other: independent of our server's code
	{Dir: "cli/balance"},
	{Dir: "cli/zkimport", Imports: []string{"internal/interop/zkclient", "internal/interop/jute", "zkcompat/ztree"}}, // the wire format, and which paths are Kafka's
	{Dir: "cli/verify", Imports: []string{"internal/base/terminal", "cli/verify/check", "cli/zkconsumer"}},
	{Dir: "cli/verify/check"}, // pure functions
	{Dir: "cli/devcluster", Imports: []string{"internal/cluster/config/objectstore", "internal/cluster/config"}}, // writes the configuration files that node reads
	{Dir: "node", Any: true}, // wires all components together
	{Dir: "internal/cluster/config", Imports: []string{"internal/cluster/config/objectstore", "internal/cluster/connlimit", "internal/interop/javaconf", "internal/interop/kerberos", "internal/interop/tlsfiles"}},
	{Dir: "server/configload", Imports: []string{"node", "internal/cluster/config", "migrate", "internal/interop/javaconf", "transfer/migrate/takeover"}},
	{Dir: "barnabastest", Imports: []string{"node", "internal/cluster/config"}},
	{Dir: "authorizer", Imports: []string{"raftmeta/acl", "raftmeta/state", "internal/base/loglimit"}},
	{Dir: "raftmeta/acl", Imports: []string{"raftmeta/state"}},
	{Dir: "broker", Imports: []string{
		"internal/cluster/lag", "internal/cluster/activity", "internal/cluster/adminapi/display", "internal/cluster/kafkaext", "authorizer",
		"raftmeta/acl", "server/kafka/delegation", "internal/interop/oauthbearer", "server/kafka/quota", "server/kafka/telemetry",
		"groupcoord", "groupcoord/fetchgate", "groupcoord/topicfilter", "groupcoord/topology", "partition",
		"raftmeta/state", "sharepartition", "partition/share/inflight", "internal/cluster/connlimit", "internal/interop/kerberos",
		"internal/base/loglimit", "internal/interop/tlsfiles",
	}},
	{Dir: "server/kafka/delegation", Imports: []string{"raftmeta/state"}},
	{Dir: "internal/interop/oauthbearer", Imports: []string{"internal/interop/tlsfiles"}},
	{Dir: "server/kafka/quota", Imports: []string{"raftmeta/state"}},
	{Dir: "server/kafka/telemetry", Imports: []string{"partition/record", "raftmeta/state"}},
	{Dir: "zkcompat", Imports: []string{
		"zkcompat/jvmconsumer", "authorizer", "raftmeta/acl", "internal/interop/digestmd5", "internal/interop/jute",
		"zkcompat/ztree", "groupcoord", "raftmeta/state", "internal/interop/kerberos", "internal/base/loglimit",
	}},
	{Dir: "internal/interop/digestmd5"},
	{Dir: "internal/interop/jute"},
	{Dir: "zkcompat/jvmconsumer"},
	{Dir: "zkcompat/ztree", Imports: []string{"zkcompat/jvmconsumer", "raftmeta/acl", "raftmeta/state"}},
	{Dir: "groupcoord", Imports: []string{
		"internal/cluster/lag", "raftmeta/acl", "groupcoord/core", "groupcoord/topicfilter", "cluster", "raftmeta/state", "raftmeta/term",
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
	{Dir: "groupcoord/internal/subscription", Imports: []string{"raftmeta/acl", "groupcoord/core", "groupcoord/topicfilter", "raftmeta/state"}},
	{Dir: "groupcoord/internal/reconcile", Imports: []string{"raftmeta/state"}},
	{Dir: "groupcoord/internal/sticky", Imports: []string{"raftmeta/state"}},
	{Dir: "groupcoord/zookeeper", Imports: []string{
		"groupcoord/internal/sticky", "groupcoord/internal/subscribers", "groupcoord/core", "groupcoord/predict",
		"groupcoord/topicfilter", "raftmeta/state",
	}},
	{Dir: "groupcoord/core", Imports: []string{"raftmeta/acl", "raftmeta/state"}},
	{Dir: "groupcoord/fetchgate", Imports: []string{"raftmeta/state"}},
	{Dir: "groupcoord/assign", Imports: []string{"raftmeta/state"}},
	{Dir: "groupcoord/topology", Imports: []string{"groupcoord/assign", "raftmeta/state"}},
	{Dir: "groupcoord/predict", Imports: []string{"groupcoord/topicfilter", "raftmeta/state"}},
	{Dir: "groupcoord/topicfilter"}, // caches the results of pure functions
	{Dir: "groupcoord/export", Imports: []string{"raftmeta/state"}},
	{Dir: "partition", Imports: []string{
		"internal/cluster/activity", "internal/cluster/adminapi/recovery", "partition/tier", "partition/internal/journal",
		"partition/internal/task", "internal/cluster/kafkaext", "partition/log", "partition/record",
		"partition/replication", "raftmeta/state", "internal/base/vfs", "internal/cluster/lease",
	}},
	{Dir: "partition/internal/journal", Imports: []string{"partition/internal/task", "partition/record", "internal/base/vfs"}},
	{Dir: "partition/internal/task"},
	{Dir: "partition/internal/upconvert", Imports: []string{"partition/record", "internal/base/vfs"}},
	{Dir: "partition/log", Imports: []string{
		"internal/cluster/adminapi/recovery", "partition/internal/journal", "partition/internal/upconvert", "partition/record",
		"internal/base/vfs",
	}},
	{Dir: "partition/record"},
	{Dir: "partition/replication", Imports: []string{"partition/record", "raftmeta/state"}},
	{Dir: "sharepartition", Imports: []string{"partition/share/inflight", "partition", "partition/record", "raftmeta/state"}},
	{Dir: "partition/share/inflight"},
	{Dir: "raftmeta", Imports: []string{
		"raftmeta/internal/raftlog", "raftmeta/internal/recovery", "raftmeta/internal/storage",
		"raftmeta/internal/transport", "raftmeta/state", "raftmeta/controller", "cluster", "internal/base/vfs",
	}},
	{Dir: "raftmeta/internal/raftlog", Imports: []string{"raftmeta/internal/recovery"}},
	{Dir: "raftmeta/internal/rafttest"},
	{Dir: "raftmeta/internal/recovery", Imports: []string{"raftmeta/state"}},
	{Dir: "raftmeta/internal/storage", Imports: []string{"raftmeta/internal/raftlog", "raftmeta/internal/recovery", "internal/base/vfs"}},
	{Dir: "raftmeta/internal/transport", Imports: []string{"raftmeta/internal/raftlog", "raftmeta/internal/recovery"}},
	{Dir: "raftmeta/state"},
	{Dir: "raftmeta/controller", Imports: []string{"raftmeta/state", "internal/cluster/lease"}},
	{Dir: "raftmeta/term", Imports: []string{"raftmeta/state"}},
	{Dir: "cluster", Imports: []string{"internal/cluster/peer/trust", "internal/cluster/lease", "internal/base/loglimit"}},
	{Dir: "internal/cluster/peer/trust", Imports: []string{"internal/interop/certchain"}},
	{Dir: "console", Imports: []string{
		"internal/cluster/lag", "internal/cluster/adminapi/backupapi", "internal/cluster/adminapi/recovery", "internal/cluster/adminapi/mirrorapi", "authorizer",
		"raftmeta/acl", "groupcoord", "raftmeta/state", "internal/cluster/connlimit", "internal/base/loglimit",
		"internal/cluster/adminapi/display", "internal/interop/tlsfiles",
	}},
	{Dir: "server/console/schemas", Imports: []string{"internal/base/vfs"}},
	{Dir: "server/console", Imports: []string{
		"internal/cluster/lag", "internal/cluster/adminapi/backupapi", "internal/cluster/adminapi/mirrorapi", "raftmeta/acl", "console", "groupcoord",
		"partition/record", "raftmeta/state", "zkcompat/ztree", "internal/cluster/adminapi/request", "internal/cluster/adminapi/display",
		"internal/base/vfs",
	}},
	{Dir: "migrate", Imports: []string{
		"transfer/kafkadefaults", "transfer/livedata", "transfer/migrate/takeover", "internal/interop/jmxrules",
		"transfer/compare", "transfer/migrate/original", "cluster", "internal/cluster/peer/trust", "internal/cluster/config", "partition/log",
		"raftmeta", "raftmeta/state", "internal/interop/javaconf", "transfer/kafkalog", "transfer/kafkameta",
		"transfer/migrate/zkdata", "internal/cluster/adminapi/display", "internal/base/vfs", "internal/interop/zkclient",
	}},
	{Dir: "transfer/kafkalog", Imports: []string{"partition/log", "partition/record", "internal/base/vfs"}},
	{Dir: "transfer/kafkameta", Imports: []string{
		"transfer/kafkadefaults", "raftmeta/acl", "groupcoord/export", "transfer/kafkalog",
		"internal/interop/zkclient", "partition/record", "raftmeta/state", "internal/interop/jute", "zkcompat/ztree",
	}},
	{Dir: "transfer/migrate/zkdata", Imports: []string{"internal/interop/jute", "internal/interop/zkclient"}},
	{Dir: "transfer/kafkameta/zkmeta", Imports: []string{"transfer/kafkameta", "internal/interop/zkclient"}},
	// Verification must not share a parser with the importer.
	{Dir: "transfer/migrate/original", Imports: []string{"raftmeta/acl", "transfer/compare", "partition/record", "internal/interop/zkclient"}},
	{Dir: "transfer/compare", Imports: []string{
		"raftmeta/acl", "internal/interop/clientauth", "internal/cluster/kafkaext", "transfer/source", "partition/record",
		"internal/cluster/adminapi/display", "raftmeta/state",
	}},
	{Dir: "internal/interop/zkclient", Imports: []string{"internal/interop/jute"}},
	{Dir: "internal/interop/clientauth", Imports: []string{"internal/interop/javaconf", "internal/interop/tlsfiles"}},
	{Dir: "mirror", Imports: []string{
		"internal/interop/clientauth", "transfer/compare", "internal/interop/javaconf", "transfer/mirror/keyring", "raftmeta/acl",
		"internal/cluster/adminapi/mirrorapi", "transfer/source", "internal/interop/zkclient", "raftmeta/state",
	}},
	{Dir: "internal/cluster/adminapi/mirrorapi"},
	{Dir: "transfer/mirror/keyring", Imports: []string{"internal/base/vfs", "raftmeta/state"}},
	{Dir: "internal/cluster/kafkaext"},
	{Dir: "transfer/source", Imports: []string{
		"internal/cluster/kafkaext", "raftmeta/acl", "internal/interop/clientauth", "transfer/kafkameta/zkmeta", "internal/interop/zkclient",
		"raftmeta/state",
	}},
	{Dir: "archive", Imports: []string{
		"transfer/backup/format", "transfer/backup/store", "internal/cluster/adminapi/backupapi", "partition/tier",
		"internal/cluster/config/objectstore", "internal/base/loglimit", "partition/log", "partition/record", "raftmeta/state",
	}},
	{Dir: "transfer/backup/format", Imports: []string{"transfer/backup/store", "internal/cluster/adminapi/backupapi", "partition/tier", "partition/record"}},
	{Dir: "transfer/backup/store", Imports: []string{"internal/cluster/config/objectstore", "internal/base/vfs"}},
	{Dir: "internal/cluster/adminapi/backupapi"},
	{Dir: "internal/cluster/config/objectstore"},
	{Dir: "partition/tier"},
	{Dir: "internal/base/deadline"},
	{Dir: "internal/base/id"},
	{Dir: "internal/cluster/adminapi/recovery"},
	{Dir: "internal/cluster/setting"},
	{Dir: "internal/cluster/usage"},
	{Dir: "internal/base/idle"},
	{Dir: "internal/cluster/feature"},
	{Dir: "internal/base/netconn"},
	{Dir: "internal/base/parallel"},
	{Dir: "internal/base/ratelimit"},
	{Dir: "internal/base/platform"},
	{Dir: "internal/base/clock", Imports: []string{"internal/base/faultinject"}},
	{Dir: "internal/cluster/conversion"},
	{Dir: "internal/base/lazyregexp"},
	{Dir: "internal/cluster/lease"},
	{Dir: "server/node/nodetrace"},
	{Dir: "internal/cluster/stepaside"},
	{Dir: "internal/base/loglimit"},
	{Dir: "internal/base/memory"},
	{Dir: "internal/cluster/adminapi/request"},
	{Dir: "internal/cluster/adminapi/display"},
	{Dir: "internal/cluster/lag", Imports: []string{"internal/cluster/adminapi/display"}},
	{Dir: "internal/base/redact"},
	{Dir: "internal/base/shell"},
	{Dir: "internal/base/terminal"},
	{Dir: "internal/base/textfile"},
	{Dir: "internal/interop/zkpassword"},
	{Dir: "internal/interop/certchain"},
	{Dir: "internal/interop/tlsfiles", Imports: []string{"internal/interop/certchain", "internal/interop/javaregexp", "internal/base/filecache"}},
	{Dir: "internal/interop/kerberos", Imports: []string{"internal/interop/javaregexp", "internal/base/filecache"}},
	{Dir: "internal/base/filecache"},
	{Dir: "internal/interop/javaconf"},
	{Dir: "internal/interop/javaregexp"},
	{Dir: "transfer/livedata"},
	{Dir: "transfer/kafkadefaults", Imports: []string{"transfer/livedata"}},
	{Dir: "transfer/migrate/takeover", Imports: []string{"internal/interop/javaconf", "internal/base/vfs"}},
	{Dir: "server/jmxexporter", Imports: []string{"internal/cluster/activity", "internal/interop/jmxrules", "internal/cluster/connlimit"}},
	{Dir: "internal/cluster/activity"},
	{Dir: "internal/interop/jmxrules", Imports: []string{"internal/interop/tlsfiles"}},
	{Dir: "internal/cluster/connlimit", Imports: []string{"internal/base/loglimit"}},
	{Dir: "internal/base/machine", Imports: []string{"internal/base/faultinject", "internal/base/vfs"}},
	{Dir: "internal/base/vfs", Imports: []string{"internal/base/faultinject"}},
	{Dir: "internal/base/faultinject"},
	{Dir: "tools/lint"},
	{Dir: "tools/gates"},
	{Dir: "internal/testtool"},
	{Dir: "internal/testtool/disktime", Imports: []string{"internal/base/vfs"}},
	{Dir: "integration", Any: true},
	{Dir: "bench", Any: true, Imports: []string{"integration/rig/harness"}}, // clusters are started in one way
	{Dir: "tools", Any: true},
}

// Only restricts libraries to the listed directories, so that replacing one stays a local change.
var Only = map[string][]string{
	"github.com/spf13/viper":                            {"server/configload"},
	"github.com/go-viper/encoding":                      {"server/configload"},
	"github.com/hashicorp/go-hclog":                     {"raftmeta"},
	"github.com/hashicorp/raft":                         {"raftmeta", "cluster"}, // cluster fills in its stream layer
	"github.com/hashicorp/raft-wal":                     {"raftmeta/internal/storage"},
	"github.com/hashicorp/raft-boltdb":                  {"raftmeta/internal/storage"},
	"go.etcd.io/bbolt":                                  {"raftmeta/internal/storage"},
	"github.com/hashicorp/memberlist":                   {"cluster"},
	"github.com/tidwall/btree":                          {"raftmeta/state"},
	"github.com/tidwall/gjson":                          {"server/console"},
	"github.com/go-jose/go-jose":                        {"internal/interop/oauthbearer"},
	"github.com/jcmturner":                              {"internal/interop/kerberos", "internal/interop/clientauth"},
	"github.com/pavlo-v-chernykh/keystore-go":           {"internal/interop/tlsfiles"},
	"github.com/youmark/pkcs8":                          {"internal/interop/tlsfiles"},
	"software.sslmate.com/src/go-pkcs12":                {"internal/interop/tlsfiles"},
	"github.com/minio/minio-go":                         {"transfer/backup/store", "internal/testtool"},
	"github.com/dlclark/regexp2":                        {"internal/interop/jmxrules"},
	"github.com/twmb/avro":                              {"server/console/schemas"},
	"github.com/hanwen/go-fuse":                         {"integration/rig/realdisk"},
	"github.com/chromedp":                               {"integration"},
	"github.com/go-zookeeper/zk":                        {"cli", "integration", "bench", "tools"},
	"github.com/twmb/franz-go/pkg/kgo":                  {"cli", "cmd", "transfer/compare", "transfer/source", "integration", "bench", "tools"},
	"github.com/twmb/franz-go/pkg/kadm":                 {"cli", "integration", "bench", "tools"},
	"github.com/barnabas-mq/barnabas/internal/testtool": {"internal/testtool", "integration", "bench", "tools"},

	// Only tests may import these.
	Module + "/migrate/internal/filefault": {"transfer/migrate/filefault"},
}

// Imports reports the imports that Components or Only forbid, and packages outside every component. Tests
// are bound only by Closed.
func Imports(t *Tree) []Fault {
	var faults []Fault
	for _, f := range t.Files {
		from, ok := componentOf(f.Dir)
		if !ok {
			faults = append(faults, t.fault(f.AST.Package, "package %s belongs to no component: add it to tools/lint/imports.go", f.Dir))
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
