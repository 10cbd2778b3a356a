package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

// fakeRelease builds a release around a placeholder binary.
func fakeRelease(t *testing.T) *release {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	r := &release{root: root, out: t.TempDir(), version: "1.2.0+7.g0123456789ab", commitTime: time.Unix(1700000000, 0).UTC(), notices: []byte("notices\n"),
		modules: []module{{path: "example.org/a", version: "v1.0.0", licences: []string{"MIT"}}}}
	binary := filepath.Join(t.TempDir(), "barnabas")
	if err := os.WriteFile(binary, []byte("binary\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := r.generateHelpFiles("echo", t.TempDir()); err != nil {
		t.Fatal(err)
	}
	for _, make := range []func(target, string) error{r.archive, r.packages, r.image} {
		if err := make(target{"linux", "amd64"}, binary); err != nil {
			t.Fatal(err)
		}
	}
	for _, make := range []func() error{r.chart, r.sbom, r.sums} {
		if err := make(); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func read(t *testing.T, folder, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(folder, name))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// Artifact names match docs/guide/installation.md, and two runs produce identical bytes.
func TestBuildIsReproducible(t *testing.T) {
	one := fakeRelease(t)
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // exposes any embedded build timestamp
	two := fakeRelease(t)
	want := []string{"SHA256SUMS", "barnabas-1.2.0+7.g0123456789ab-1.x86_64.rpm", "barnabas-1.2.0+7.g0123456789ab.tgz", "barnabas_1.2.0+7.g0123456789ab.cdx.json",
		"barnabas_1.2.0+7.g0123456789ab_amd64.deb", "barnabas_1.2.0+7.g0123456789ab_image_amd64.tar", "barnabas_1.2.0+7.g0123456789ab_linux_amd64.tar.gz"}
	got := slices.Sorted(slices.Values(one.files))
	if !slices.Equal(got, want) {
		t.Errorf("the results are\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	for _, name := range one.files {
		if !bytes.Equal(read(t, one.out, name), read(t, two.out, name)) {
			t.Errorf("%s differs between the runs", name)
		}
	}
}

// contents maps the names in a tar to "mode user text".
func contents(t *testing.T, from io.Reader) map[string]*tar.Header {
	t.Helper()
	out := map[string]*tar.Header{}
	for files := tar.NewReader(from); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return out
		}
		if err != nil {
			t.Fatal(err)
		}
		out["/"+strings.Trim(strings.TrimPrefix(h.Name, "./"), "/")] = h
	}
}

// debMember returns a decompressed member of a deb's ar archive.
func debMember(t *testing.T, deb []byte, name string) io.Reader {
	t.Helper()
	for at := len("!<arch>\n"); at+60 <= len(deb); {
		head := string(deb[at : at+60])
		size := 0
		for _, c := range strings.TrimSpace(head[48:58]) {
			size = 10*size + int(c-'0')
		}
		if strings.HasPrefix(head, name) {
			text, err := gzip.NewReader(bytes.NewReader(deb[at+60 : at+60+size]))
			if err != nil {
				t.Fatal(err)
			}
			return text
		}
		at += 60 + size + size%2
	}
	t.Fatalf("the deb has no %s", name)
	return nil
}

// Configuration files may hold passwords, so other users must not read them. Upgrades preserve them.
func TestDeb(t *testing.T) {
	r := fakeRelease(t)
	deb := read(t, r.out, "barnabas_"+r.version+"_amd64.deb")
	files := contents(t, debMember(t, deb, "data.tar.gz"))
	for name, mode := range map[string]int64{"/usr/bin/barnabas": 0o755, "/usr/lib/systemd/system/barnabas.service": 0o644, "/usr/lib/sysusers.d/barnabas.conf": 0o644,
		"/usr/lib/tmpfiles.d/barnabas.conf": 0o644, "/usr/share/man/man1/barnabas.1.gz": 0o644, "/usr/share/zsh/vendor-completions/_barnabas": 0o644,
		"/etc/barnabas": 0o750, "/etc/barnabas/server.properties": 0o640, "/usr/share/doc/barnabas/copyright": 0o644, "/usr/share/doc/barnabas/NOTICES": 0o644} {
		if h := files[name]; h == nil || h.Mode&0o7777 != mode || h.Uname != "root" {
			t.Errorf("%s: %+v, want root's with mode %o", name, h, mode)
		}
	}
	control := tar.NewReader(debMember(t, deb, "control.tar.gz"))
	for {
		h, err := control.Next()
		if err != nil {
			t.Fatal("the deb has no conffiles")
		}
		if strings.TrimPrefix(h.Name, "./") == "conffiles" {
			break
		}
	}
	kept, err := io.ReadAll(control)
	if err != nil || strings.TrimSpace(string(kept)) != "/etc/barnabas/server.properties" {
		t.Errorf("conffiles: %q, %v", kept, err)
	}
}

// The archive yields the same image as an OCI layout and in `docker save` format.
func TestImage(t *testing.T) {
	r := fakeRelease(t)
	file := filepath.Join(r.out, "barnabas_"+r.version+"_image_amd64.tar")
	saved, err := tarball.ImageFromPath(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	folder := t.TempDir()
	if err := unpack(bytes.NewReader(read(t, "", file)), folder); err != nil {
		t.Fatal(err)
	}
	index, err := layout.ImageIndexFromPath(folder)
	if err != nil {
		t.Fatal(err)
	}
	if err := validate.Index(index); err != nil {
		t.Error(err)
	}
	all, err := index.IndexManifest()
	if err != nil || len(all.Manifests) != 1 || all.Manifests[0].Platform.Architecture != "amd64" {
		t.Fatalf("the layout has %+v, %v", all, err)
	}
	image, err := index.Image(all.Manifests[0].Digest)
	if err != nil {
		t.Fatal(err)
	}
	one, err1 := image.ConfigName()
	two, err2 := saved.ConfigName()
	if err := errors.Join(err1, err2); err != nil || one != two {
		t.Errorf("as a layout the image is %s, as saved it is %s: %v", one, two, err)
	}
	files := contents(t, mutate.Extract(image))
	if data := files["/var/lib/barnabas"]; data == nil || data.Uid != imageUser || data.Gid != 0 || data.Mode != 0o770 {
		t.Errorf("the data directory is %+v, want it writable by user %d and group 0", data, imageUser)
	}
	if trusted := files["/etc/ssl/certs/ca-certificates.crt"]; trusted == nil || trusted.Size < 100_000 {
		t.Errorf("CA bundle: %+v", trusted)
	}
}

// integration/test/packaging runs the Dockerfile's commands, so this extends its results to the released image.
func TestDockerfileMatchesTheImage(t *testing.T) {
	list := func(args []string) string {
		text, _ := json.Marshal(args)
		return string(text)
	}
	keys := func(set map[string]struct{}) string { return strings.Join(slices.Sorted(maps.Keys(set)), " ") }
	c, dockerfile := runtimeConfig(), string(read(t, "../..", "Dockerfile"))
	h := c.Healthcheck
	for _, line := range []string{"USER " + c.User, "WORKDIR " + c.WorkingDir, "ENV " + strings.Join(c.Env, " "), "VOLUME " + keys(c.Volumes), "EXPOSE " + keys(c.ExposedPorts),
		"ENTRYPOINT " + list(c.Entrypoint), "CMD " + list(c.Cmd),
		fmt.Sprintf("HEALTHCHECK --interval=%s --timeout=%s --start-period=%s CMD %s", h.Interval, h.Timeout, h.StartPeriod, list(h.Test[1:])),
	} {
		if !strings.Contains(dockerfile, "\n"+line+"\n") {
			t.Errorf("the Dockerfile lacks the line %s", line)
		}
	}
}

func TestVersion(t *testing.T) {
	at := time.Date(2026, 12, 24, 17, 9, 5, 0, time.UTC)
	for _, c := range []struct {
		declared string
		describe string
		changed  bool
		want     string
	}{
		{"1.2.0", "v1.2.0-0-g0123456789ab", false, "1.2.0"},
		{"1.2.0", "v1.2.0-0-g0123456789ab", true, "1.2.0+0.g0123456789ab.changed"},
		{"1.2.0", "v1.2.0-7-g0123456789ab", false, "1.2.0+7.g0123456789ab"},
		{"2.0.0-rc.1", "v2.0.0-rc.1-0-g0123456789ab", false, "2.0.0-rc.1"},
		{"1.2.0", "0123456789ab", false, "1.2.0"},
		{"1.2.0", "v1.1.0-7-g0123456789ab", false, "1.2.0"},
		{"1.2.0", "0123456789ab", true, "1.2.0+20261224170905.g0123456789ab.changed"},
		{"1.3.0-dev", "v1.2.0-7-g0123456789ab", false, "1.3.0-dev+20261224170905.g0123456789ab"},
		{"0.2.0-dev", "0123456789ab", false, "0.2.0-dev+20261224170905.g0123456789ab"},
	} {
		if got := version(c.declared, c.describe, at, c.changed); got != c.want {
			t.Errorf("version(%s, %t) = %s, want %s", c.describe, c.changed, got, c.want)
		}
	}
}
