package devcluster

import (
	"bytes"
	"net/url"
	"path/filepath"
)

// objectsName is the directory that all nodes use as their object store.
const objectsName = "objects"

// backupSettings keeps little history, because the backup shares a developer's disk, and uploads
// often, because tiering and compaction wait for it.
const backupSettings = `backup.interval.ms=10000
backup.retention.ms=3600000
backup.delete.delay.ms=60000
`

func objectStoreLine(dir string) string {
	u := url.URL{Scheme: "file", Path: filepath.Join(dir, objectsName)}
	return "object.storage.url=" + u.String() + "\n"
}

func (d *directory) objectStoreText() string {
	if !d.manifest.ObjectStore {
		return ""
	}
	return "# Backups and tiered topics.\n" + objectStoreLine(d.path) + backupSettings
}

// moveObjectStore updates a configuration file after a move, unless it names another store.
func (d *directory) moveObjectStore(text []byte) []byte {
	return bytes.ReplaceAll(text, []byte(objectStoreLine(d.manifest.Dir)), []byte(objectStoreLine(d.path)))
}
