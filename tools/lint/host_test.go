package lint

import (
	"slices"
	"testing"
)

func TestNodesUseTheirMachine(t *testing.T) {
	tree := repository(t)
	expectNoFaults(t, HostAccess(tree))
	for _, exempt := range mayAccessHost {
		if !slices.ContainsFunc(tree.Files, func(f File) bool { return within(f.Path, exempt) && !f.Test && len(tree.hostAccessIn(f)) > 0 }) {
			t.Errorf("%s needs no exemption: remove it from mayAccessHost", exempt)
		}
	}
}

func TestHostAccessIsFound(t *testing.T) {
	for _, c := range []struct {
		file, imports, use string
		faults             int
	}{
		{"server/node/a.go", `"net"`, "net.Listen", 1},
		{"server/node/a.go", `sockets "net"`, "sockets.Dialer{}", 1},
		{"partition/log/a.go", `"os"`, "os.ReadFile", 1},
		{"transfer/mirror/a.go", `"` + Module + `/internal/base/vfs"`, "vfs.OS()", 1},
		{"server/node/a.go", `"net"`, "net.Listener(nil)", 0},
		{"server/node/a_test.go", `"net"`, "net.Listen", 0},
		{"server/node/recover.go", `"net"`, "net.Dial", 0},
		{"cli/a.go", `"os"`, "os.ReadFile", 0},
	} {
		if got := HostAccess(planted(t, c.file, "package a\nimport "+c.imports+"\nvar _ = "+c.use+"\n")); len(got) != c.faults {
			t.Errorf("%s in %s: %v, want %d faults", c.use, c.file, got, c.faults)
		}
	}
}
