package lint

import (
	"go/ast"
	"path"
	"regexp"
	"slices"
)

// nodeCode lists the folders whose code runs inside a node.
var nodeCode = []string{"server", "transfer/backup", "transfer/compare", "transfer/mirror", "transfer/source", "groupcoord", "partition", "zkcompat", "raftmeta",
	"internal/cluster/config", "internal/cluster/connlimit", "internal/cluster/peer", "internal/interop/oauthbearer"}

// hostAccess matches, by import path, the identifiers that reach the files, sockets or clock of the
// process instead of those of the node's machine.Machine.
var hostAccess = map[string]*regexp.Regexp{
	"os":                               regexp.MustCompile(`^(Ch(mod|own|times)|Create|Dir|Link|Lstat|Mkdir|Open|Read|Remove|Rename|Stat|Symlink|Truncate|WriteFile)`),
	"net":                              regexp.MustCompile(`^(Dial|Listen($|Config|Packet|TCP|UDP|Unix))`),
	"crypto/tls":                       regexp.MustCompile(`^(Dial|Listen)`),
	"net/http":                         regexp.MustCompile(`^(Default(Client|Transport)|Get|Head|Post|PostForm|ListenAndServe.*)$`),
	Module + "/internal/base/textfile": regexp.MustCompile(`^Read`),
	Module + "/internal/base/vfs":      regexp.MustCompile(`^OS$`),
	Module + "/internal/base/machine":  regexp.MustCompile(`^(Local|TCP)$`),
	Module + "/internal/base/clock":    regexp.MustCompile(`^System$`),
	Module + "/internal/base/platform": regexp.MustCompile(`^(Boot|DiskUsage|MountPoint)$`),
}

// mayAccessHost lists the files and folders of nodeCode that are exempt.
var mayAccessHost = []string{
	// Defaults for callers that pass no machine.
	"transfer/backup/backup.go", "internal/cluster/peer/config.go", "server/admin/admin.go", "internal/cluster/connlimit/connlimit.go", "transfer/mirror/keyring.go",
	"transfer/source/opener.go", "server/node/node.go", "partition/config.go", "raftmeta/config.go", "raftmeta/internal/storage/stores.go", "zkcompat/server.go",
	// Commands and test support that run outside a node.
	"server/configload", "server/node/datadir/datadir.go", "server/node/recover.go", "raftmeta/disaster_recovery.go", "raftmeta/seed.go", "raftmeta/internal/rafttest",
	"raftmeta/internal/storage/verify.go",
	// Files and services that the operator provides: certificates, passwords, signing keys and schemas.
	"transfer/backup/store/backend/bucket_open.go", "internal/interop/oauthbearer/keys.go", "server/console/schemas/registry.go", "server/node/certs/certs.go",
	"server/node/membership/firstuser.go",
	// Facts about the process, and its service manager.
	"server/node/datadir/volatile.go", "zkcompat/monitoring.go",
	// The first format of the metadata log, which bolt opens by name.
	"raftmeta/internal/storage/walmigrate.go",
}

// HostAccess reports code of a node that bypasses its machine.Machine, and would therefore escape
// from a virtual cluster. Tests and programs are exempt.
func HostAccess(t *Tree) []Fault {
	var faults []Fault
	for _, f := range t.Files {
		contains := func(root string) bool { return within(f.Path, root) }
		if !f.Test && f.Package != "main" && slices.ContainsFunc(nodeCode, contains) && !slices.ContainsFunc(mayAccessHost, contains) {
			faults = append(faults, t.hostAccessIn(f)...)
		}
	}
	return sorted(faults)
}

func (t *Tree) hostAccessIn(f File) (faults []Fault) {
	forbidden := map[string]*regexp.Regexp{} // by the name of the import
	f.imports(func(spec *ast.ImportSpec, importPath string) {
		name := path.Base(importPath)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		forbidden[name] = hostAccess[importPath]
	})
	ast.Inspect(f.AST, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := s.X.(*ast.Ident); ok && forbidden[x.Name] != nil && forbidden[x.Name].MatchString(s.Sel.Name) {
				faults = append(faults, t.fault(n.Pos(), "%s.%s bypasses the node's machine.Machine: use its FS, Network or Clock", x.Name, s.Sel.Name))
			}
		}
		return true
	})
	return faults
}
