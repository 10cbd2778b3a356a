package platform

import "io/fs"

// HardLinked is always false on Windows, where no broker runs.
func HardLinked(fs.FileInfo) bool { return false }
