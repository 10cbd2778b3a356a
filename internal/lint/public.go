package lint

import (
	"slices"
	"strings"
)

// ForUsers lists the packages that other programs are meant to import.
var ForUsers = []string{"barnabastest"}

// released lists the implementation packages that a release made importable, which froze their
// exported identifiers. Do not add to it.
var released = []string{
	"archive", "authorizer", "authorizer/acl", "bench/commit", "bench/migrate", "bench/usage", "broker",
	"broker/delegation", "broker/oauthbearer", "broker/quota", "broker/telemetry", "cli", "cli/balance",
	"cli/devcluster", "cli/verify", "cli/verify/check", "cli/zkconsumer", "cli/zkimport", "cluster", "cluster/trust",
	"console", "console/pages", "console/schemas", "groupcoord", "groupcoord/assign", "groupcoord/classic",
	"groupcoord/consumer", "groupcoord/coordinator", "groupcoord/core", "groupcoord/export", "groupcoord/fetchgate",
	"groupcoord/group", "groupcoord/predict", "groupcoord/share", "groupcoord/streams", "groupcoord/topicfilter",
	"groupcoord/topology", "groupcoord/zookeeper", "integration", "integration/check", "integration/harness",
	"integration/install", "integration/liveness", "integration/member", "integration/migration", "integration/proxy",
	"integration/suites", "integration/zktree", "migrate", "migrate/zkmeta", "mirror", "mirror/compare",
	"mirror/extension", "mirror/source", "node", "node/config", "node/configload", "node/control", "node/minds",
	"partition", "partition/log", "partition/record", "partition/replication", "raftmeta", "raftmeta/controller",
	"raftmeta/state", "raftmeta/state/statepb", "raftmeta/term", "sharepartition", "sharepartition/inflight",
	"zkcompat", "zkcompat/digestmd5", "zkcompat/jute", "zkcompat/zkclient", "zkcompat/ztree",
}

// Public reports the files that make another package importable from outside the module. Programs,
// tests and files that hold only a package comment export nothing.
func Public(t *Tree) []Fault {
	var faults []Fault
	for _, f := range t.Files {
		library := !f.Test && f.Package != "main" && len(f.AST.Decls) > 0
		internal := slices.Contains(strings.Split(f.Dir, "/"), "internal")
		listed := slices.Contains(ForUsers, f.Dir) || slices.Contains(released, f.Dir)
		if library && !internal && !listed {
			faults = append(faults, t.fault(f.AST.Package, "the next release would freeze the API of package %s: move it under an internal directory", f.Dir))
		}
	}
	return sorted(faults)
}
