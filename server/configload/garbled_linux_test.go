package configload

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/migrate"
)

// dirsIn creates the paths in a new directory, and returns that.
func dirsIn(t *testing.T, paths ...string) string {
	root := t.TempDir()
	for _, path := range paths {
		must(t, os.MkdirAll(filepath.Join(root, path), 0o700))
	}
	return root
}

func TestDirectoryWithGarbledNameIsReported(t *testing.T) {
	for name, c := range map[string]struct{ key, written, garbled string }{
		"UTF-8":              {"log.dirs", "数据", "æ\u0095°æ\u008d®"},
		"POSIX locale":       {"log.dirs", "data #数据", "data #??????"},
		"converted from GBK": {"log.dirs", "数据", "Êý¾Ý"},
		"parent":             {"log.dir", "grün/logs", "grÃ¼n/logs"},
		"intact parent":      {"log.dirs", "öl/grün", "öl/gr??n"},
		"trailing space":     {"log.dirs", "data\u00a0", "dataÂ\u00a0"},
		"ZooKeeper":          {"dataDir", "grün", "grÃ¼n"},
	} {
		t.Run(name, func(t *testing.T) {
			root := dirsIn(t, c.garbled)
			garbled := filepath.Join(root, c.garbled)
			s := sourcesOf(t, "server.properties", c.key+"="+root+"/"+c.written+" ", nil)
			expectLoadError(t, s, garbled+" exists")
			must(t, os.MkdirAll(filepath.Join(root, strings.TrimSpace(c.written), "lost+found"), 0o700))
			_, _, err := s.MigrationHost(migrate.Options{}, false, io.Discard)
			_, remedy, found := strings.Cut(fmt.Sprint(err), "write it in the file as ")
			if !found {
				t.Fatalf("the migration reports %v", err)
			}
			remedy, _, _ = strings.Cut(remedy, ", or else")
			loaded, err := sourcesOf(t, "server.properties", "log.dirs="+remedy, nil).Load()
			must(t, err)
			expectEqual(t, "directories", loaded.DataDirs, []string{garbled})
		})
	}
}

func TestOtherDirectoriesDoNotStopANode(t *testing.T) {
	for name, c := range map[string]struct {
		listed string
		exist  []string
		notes  int
	}{
		"similar names":   {listed: "@/grün,@/数据", exist: []string{"grän", "备份", "data"}},
		"itself":          {listed: "@/数据", exist: []string{"数据"}},
		"both are listed": {listed: "@/grün,@/gr??n", exist: []string{"gr??n"}},
		"has data":        {listed: "@/grün", exist: []string{"grün/raft", "grÃ¼n"}, notes: 1},
	} {
		t.Run(name, func(t *testing.T) {
			loaded, err := sourcesOf(t, "server.properties", "log.dirs="+strings.ReplaceAll(c.listed, "@", dirsIn(t, c.exist...)), nil).Load()
			must(t, err)
			expectNotes(t, loaded, c.notes)
		})
	}
}
