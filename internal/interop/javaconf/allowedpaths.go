package javaconf

import "path/filepath"

// AllowsFile reports whether an absolute path is within the param.allowed.paths of a declared
// provider. A provider without that list allows nothing here.
func (p Providers) AllowsFile(path string) bool {
	return filepath.IsAbs(path) && anyItem(p["config.providers"], func(name string) bool {
		return anyItem(p.option(name, "param.allowed.paths"), func(dir string) bool { return dir != "" && pathWithin(path, dir) })
	})
}
