package main

import (
	"bytes"
	"os"
	"path"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers itself
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

const description = `Kafka-compatible message broker that needs no ZooKeeper
 Runs standalone or in a cluster. Supports clients from Kafka 0.8 onwards,
 including ZooKeeper-based ones, through a built-in ZooKeeper endpoint.`

// packages makes a deb and an rpm.
func (r *release) packages(t target, binary string) error {
	notices := binary + ".notices"
	if err := os.WriteFile(notices, r.notices, 0o644); err != nil {
		return err
	}
	own := func(name string) string { return filepath.Join(r.root, "tools/dist/files", name) }
	file := func(kind, source, destination string, mode os.FileMode) *files.Content {
		return &files.Content{
			Type:        kind,
			Source:      source,
			Destination: destination,
			FileInfo:    &files.ContentFileInfo{Owner: "root", Group: "root", Mode: mode, MTime: r.commitTime},
		}
	}
	pages, err := manualFiles(os.DirFS(r.root))
	if err != nil {
		return err
	}
	var manual files.Contents
	for _, dir := range directoriesOf(pages) { // rpm removes only the directories that a package lists
		manual = append(manual, file(files.TypeDir, "", path.Join(manualDir, dir), 0o755))
	}
	for _, page := range pages {
		manual = append(manual, file(files.TypeFile, filepath.Join(r.root, page), path.Join(manualDir, page), 0o644))
	}
	for _, kind := range []string{"deb", "rpm"} {
		legal, licence := "/usr/share/licenses/barnabas/", "LICENSE"
		needs := []string{"systemd"}
		if kind == "deb" {
			legal, licence = manualDir+"/", "copyright"
			needs = []string{"systemd | systemd-standalone-sysusers"}
		}
		info := nfpm.WithDefaults(&nfpm.Info{
			Name: "barnabas", Arch: t.arch, Platform: t.os, Version: r.version, MTime: r.commitTime, Section: "net", Priority: "optional",
			Maintainer: "the barnabas project <barnabas@localhost>", Description: description, License: "Apache-2.0", DisableGlobbing: true,
			Depends: needs,
			Contents: files.Contents{
				file(files.TypeFile, binary, "/usr/bin/barnabas", 0o755),
				file(files.TypeFile, own("barnabas.service"), "/usr/lib/systemd/system/barnabas.service", 0o644),
				file(files.TypeFile, own("sysusers.conf"), "/usr/lib/sysusers.d/barnabas.conf", 0o644),
				file(files.TypeFile, own("tmpfiles.conf"), "/usr/lib/tmpfiles.d/barnabas.conf", 0o644),
				file(files.TypeDir, "", "/etc/barnabas", 0o750),
				file(files.TypeConfigNoReplace, own("server.properties"), "/etc/barnabas/server.properties", 0o640),
				file(files.TypeFile, filepath.Join(r.root, "LICENSE"), legal+licence, 0o644),
				file(files.TypeFile, notices, legal+"NOTICES", 0o644),
			},
			Scripts: nfpm.Scripts{PostInstall: own("postinstall.sh"), PreRemove: own("preremove.sh"), PostRemove: own("postremove.sh")},
			RPM: nfpm.RPM{
				BuildHost: "localhost",
				Summary:   "Kafka-compatible message broker that needs no ZooKeeper",
				Group:     "System Environment/Daemons",
			},
		})
		info.Contents = append(info.Contents, manual...)
		for _, h := range helpFiles {
			folder := map[string]string{"deb": h.deb, "rpm": h.rpm}[kind]
			info.Contents = append(info.Contents, file(files.TypeFile, filepath.Join(r.helpDir, h.name), "/usr/share/"+folder+"/"+h.name, 0o644))
		}
		packager, err := nfpm.Get(kind)
		if err != nil {
			return err
		}
		var out bytes.Buffer
		if err := packager.Package(info, &out); err != nil {
			return err
		}
		if err := r.write(packager.ConventionalFileName(info), out.Bytes()); err != nil {
			return err
		}
	}
	return nil
}
