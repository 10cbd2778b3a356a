package takeover

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// pointerInfix separates the name of the configuration file from the node ID. Each node has its own
// pointer file, because brokers on one host may share a configuration file.
const pointerInfix = ".barnabas-"

const pointerHeader = `# barnabas finds its data through this file, because the configuration file beside it has other or
# relative directories. Keep it for as long as that is so.
`

// Pointer is the setting that names a migrated node's directories, with absolute paths.
type Pointer struct {
	Key  string // one of DirectoryKeys
	Dirs string
}

func (p Pointer) String() string { return p.Key + "=" + p.Dirs }

// Get returns the value of a key in a configuration that has only this setting.
func (p Pointer) Get(key string) string {
	if key != p.Key {
		return ""
	}
	return p.Dirs
}

// Store writes the pointer beside a configuration file, unless it is there already.
func (p Pointer) Store(configFile string, node id.BrokerID) error {
	if slices.Contains(Pointers(configFile), p) {
		return nil
	}
	// Root may be writing into another user's directory, so it must not open a predictable name.
	dir := filepath.Dir(configFile)
	f, err := os.CreateTemp(dir, ".barnabas-*.tmp")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = fmt.Fprintf(f, "%s%s=%s\n", pointerHeader, p.Key, javaconf.Escape(p.Dirs, `\`))
	err = errors.Join(err, f.Chmod(0o644), f.Sync(), f.Close())
	if err != nil {
		return err
	}
	err = os.Rename(f.Name(), fmt.Sprintf("%s%s%d", configFile, pointerInfix, node))
	if err != nil {
		return err
	}
	return vfs.OS().SyncDir(dir)
}

// Pointers returns the pointers beside a configuration file. It skips what it cannot read, because
// nodes that were never migrated call it too.
func Pointers(configFile string) (pointers []Pointer) {
	dir := filepath.Dir(configFile)
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		node, matches := strings.CutPrefix(e.Name(), filepath.Base(configFile)+pointerInfix)
		_, err := strconv.Atoi(node)
		file := filepath.Join(dir, e.Name())
		if !matches || err != nil || !e.Type().IsRegular() || !trusted(file, configFile) {
			continue
		}
		data, _ := os.ReadFile(file)
		properties, _ := javaconf.Properties(data)
		for _, p := range properties {
			pointers = append(pointers, Pointer{p.Key, p.Value})
		}
	}
	return pointers
}

// trusted rejects a pointer that an unrelated user has created in a directory such as /tmp.
func trusted(pointerFile, configFile string) bool {
	dir, err := os.Stat(filepath.Dir(pointerFile))
	if err != nil {
		return false
	}
	anyoneMayCreate := dir.Mode().Perm()&0o002 != 0
	return !anyoneMayCreate || slices.Contains([]int{0, os.Geteuid(), platform.Owner(configFile)}, platform.Owner(pointerFile))
}
