package storage

import (
	"log"
	"os"
	"reflect"
)

// raft-wal imports etcd's fileutil, whose logging package redirects the standard logger when it is
// initialized: to its own format, or to journald. Restore the defaults, so that embedding a broker
// does not change a program's logging.
func init() {
	if w := reflect.TypeOf(log.Writer()); w != nil && w.PkgPath() == "github.com/coreos/pkg/capnslog" {
		log.SetOutput(os.Stderr)
		log.SetFlags(log.LstdFlags)
	}
}
