package lint

import (
	"go/ast"
	"slices"
)

// mayReadBytes lists the files and folders that call os.ReadFile.
var mayReadBytes = []string{
	"internal/textfile",
	// Binary formats: key stores, keytabs, and the data of Kafka and ZooKeeper.
	"internal/tlsfiles/store.go", "internal/clientauth/clientauth.go", "internal/kerberos/acceptor.go", "zkcompat/zkclient/files.go",
	"migrate/internal/kafkalog", "migrate/internal/kafkameta/sharecache.go", "migrate/internal/original/log.go",
	// Files that barnabas, the kernel or Kubernetes wrote.
	"cli/devcluster", "cli/internal/datafiles/datafiles.go", "cmd/barnabas/kubernetes.go", "internal/vfs/journal.go",
	"migrate/internal/adoption/exchange.go", "migrate/internal/adoption/record.go", "node/internal/datadir/volatile.go",
	// The configuration as version 0.1.0 read it.
	"node/configload/upgrade.go",
	// Test support and development tools.
	"bench", "cli/demo", "integration", "internal/faultinject", "internal/testtool", "tools",
}

// TextFiles reports code that may read an operator's text file without package textfile.
func TextFiles(t *Tree) (faults []Fault) {
	for _, f := range t.Files {
		if f.Test || slices.ContainsFunc(mayReadBytes, func(root string) bool { return within(f.Path, root) }) {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "ReadFile" {
				if x, ok := s.X.(*ast.Ident); ok && x.Name == "os" {
					faults = append(faults, t.fault(n.Pos(), "use textfile.Read for text that an operator supplies, or add this file to mayReadBytes"))
				}
			}
			return true
		})
	}
	return sorted(faults)
}
