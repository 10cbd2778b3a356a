package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"time"
)

// environment returns the go command's environment, with the settings that affect the binary reset.
func environment(t target) []string {
	return append(os.Environ(), "GOFLAGS=", "GOEXPERIMENT=", "GOAMD64=v1", "GOARM64=v8.0", "GOFIPS140=off",
		"GOWORK=off", "CGO_ENABLED=0", "GOOS="+t.os, "GOARCH="+t.arch)
}

// build compiles a static binary that contains no local paths, or copies the prebuilt one.
func (r *release) build(t target, binary string) error {
	if r.prebuilt != "" {
		content, err := os.ReadFile(r.prebuilt)
		if err != nil {
			return err
		}
		return os.WriteFile(binary, content, 0o755)
	}
	return r.compile(t, binary, brokerPackage)
}

const brokerPackage = "./cmd/barnabas"

// compile runs go build with further arguments, the last of which is the package.
func (r *release) compile(t target, binary string, args ...string) error {
	build := []string{
		"build", "-trimpath", "-gcflags=all=-dwarf=false", "-buildvcs=false", "-pgo=" + r.pgo, "-ldflags",
		"-s -w -X main.version=" + r.version, "-o", binary,
	}
	cmd := exec.Command("go", append(build, args...)...)
	cmd.Dir, cmd.Env = r.root, environment(t)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build for %s/%s: %w\n%s", t.os, t.arch, err, out)
	}
	return nil
}

// entry is a file in an archive, or a directory if its name ends with a slash.
type entry struct {
	name  string
	mode  int64
	text  []byte
	owner int // user; the group is always root
}

// read returns a binary and the licence that goes with it.
func (r *release) read(binary string) (text, licence []byte, err error) {
	if text, err = os.ReadFile(binary); err == nil {
		licence, err = os.ReadFile(filepath.Join(r.root, "LICENSE"))
	}
	return text, licence, err
}

// archive packs the binary with its licences and the manual, which includes the alert rules and
// the dashboard. For Linux it adds the files that the packages install for systemd.
func (r *release) archive(t target, binary string) error {
	text, err := os.ReadFile(binary)
	if err != nil {
		return err
	}
	pages, err := manualFiles(os.DirFS(r.root))
	if err != nil {
		return err
	}
	sources := map[string]string{"LICENSE": "LICENSE"} // paths in the repository, by name in the archive
	for _, page := range pages {
		sources[page] = page
	}
	if t.os == "linux" {
		for _, name := range []string{"barnabas.service", "sysusers.conf", "tmpfiles.conf", "server.properties"} {
			sources["systemd/"+name] = "tools/dist/files/" + name
		}
	}
	names := slices.Sorted(maps.Keys(sources))
	folder := fmt.Sprintf("barnabas-%s/", r.version)
	entries := []entry{
		{name: folder + "barnabas", mode: 0o755, text: text},
		{name: folder + "NOTICES", mode: 0o644, text: r.notices},
	}
	for _, dir := range directoriesOf(names) {
		entries = append(entries, entry{name: path.Join(folder, dir) + "/", mode: 0o755})
	}
	for _, name := range names {
		content, err := os.ReadFile(filepath.Join(r.root, sources[name]))
		if err != nil {
			return err
		}
		entries = append(entries, entry{name: folder + name, mode: 0o644, text: content})
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(a.name, b.name) }) // directories precede their files
	packed, err := pack(r.commitTime, entries)
	if err != nil {
		return err
	}
	return r.write(fmt.Sprintf("barnabas_%s_%s_%s.tar.gz", r.version, t.os, t.arch), packed)
}

// pack returns a reproducible tar.gz of the entries.
func pack(commitTime time.Time, entries []entry) ([]byte, error) {
	var out bytes.Buffer
	zip := gzip.NewWriter(&out)
	if err := writeTar(tar.NewWriter(zip), commitTime, entries); err != nil {
		return nil, err
	}
	if err := zip.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

func writeTar(w *tar.Writer, commitTime time.Time, entries []entry) error {
	for _, e := range entries {
		h := &tar.Header{Name: e.name, Mode: e.mode, Size: int64(len(e.text)), ModTime: commitTime, Uid: e.owner, Typeflag: tar.TypeReg}
		if e.name[len(e.name)-1] == '/' {
			h.Typeflag = tar.TypeDir
		}
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := w.Write(e.text); err != nil {
			return err
		}
	}
	return w.Close()
}

// tree reads the files under a directory, in lexical order.
func tree(folder, as string) (out []entry, err error) {
	err = filepath.WalkDir(folder, func(name string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		inside, err := filepath.Rel(folder, name)
		out = append(out, entry{name: path.Join(as, filepath.ToSlash(inside)), mode: 0o644, text: text})
		return err
	})
	slices.SortFunc(out, func(a, b entry) int { return bytes.Compare([]byte(a.name), []byte(b.name)) })
	return out, err
}
