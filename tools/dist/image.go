package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// imageUser is the image's UID. Kubernetes' runAsNonRoot requires a numeric user.
const imageUser = 7946

// image builds a container image from scratch, with the binary, CA certificates and a user.
func (r *release) image(t target, binary string) error {
	text, licence, err := r.read(binary)
	if err != nil {
		return err
	}
	layer, err := pack(r.commitTime, []entry{
		// A new volume inherits the owner of its mount point. Kafka's images use /bitnami, /kafka and
		// /var/lib/kafka. Group 0 may write, because container engines give it to an arbitrary UID.
		{name: "bitnami/", mode: 0o770, owner: imageUser},
		{name: "bitnami/kafka/", mode: 0o770, owner: imageUser},
		{name: "bitnami/kafka/data/", mode: 0o770, owner: imageUser},
		{name: "etc/", mode: 0o755},
		{name: "etc/group", mode: 0o644, text: fmt.Appendf(nil, "root:x:0:\nbarnabas:x:%d:\n", imageUser)},
		{
			name: "etc/passwd",
			mode: 0o644,
			text: fmt.Appendf(nil,
				"root:x:0:0:root:/:/sbin/nologin\nbarnabas:x:%d:%[1]d:barnabas:/var/lib/barnabas:/sbin/nologin\n",
				imageUser),
		},
		{name: "etc/ssl/", mode: 0o755},
		{name: "etc/ssl/certs/", mode: 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, text: caBundle()},
		{name: "kafka/", mode: 0o770, owner: imageUser},
		{name: "tmp/", mode: 0o1777},
		{name: "usr/", mode: 0o755},
		{name: "usr/bin/", mode: 0o755},
		{name: "usr/bin/barnabas", mode: 0o755, text: text},
		{name: "usr/share/", mode: 0o755},
		{name: "usr/share/doc/", mode: 0o755},
		{name: "usr/share/doc/barnabas/", mode: 0o755},
		{name: "usr/share/doc/barnabas/LICENSE", mode: 0o644, text: licence},
		{name: "usr/share/doc/barnabas/NOTICES", mode: 0o644, text: r.notices},
		{name: "var/", mode: 0o755},
		{name: "var/lib/", mode: 0o755},
		{name: "var/lib/barnabas/", mode: 0o770, owner: imageUser},
		{name: "var/lib/kafka/", mode: 0o770, owner: imageUser},
		{name: "var/lib/kafka/data/", mode: 0o770, owner: imageUser},
	})
	if err != nil {
		return err
	}
	image, err := r.assemble(t, layer)
	if err != nil {
		return err
	}
	packed, err := r.portable(t, image)
	if err != nil {
		return err
	}
	return r.write(fmt.Sprintf("barnabas_%s_image_%s.tar", r.version, t.arch), packed)
}

// caBundle returns Mozilla's root CAs, except those with constraints, which PEM cannot express.
func caBundle() []byte {
	var out bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			_ = pem.Encode(&out, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}) // writing to a buffer cannot fail
		}
	}
	return out.Bytes()
}

func (r *release) assemble(t target, files []byte) (v1.Image, error) {
	layer, err := tarball.LayerFromOpener(
		func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil },
		tarball.WithMediaType(types.OCILayer),
	)
	if err != nil {
		return nil, err
	}
	image := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err = mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: r.commitTime}, CreatedBy: "make dist"}})
	if err != nil {
		return nil, err
	}
	config, err := image.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Created = t.os, t.arch, v1.Time{Time: r.commitTime}
	config.Config = runtimeConfig()
	config.Config.Labels = map[string]string{
		"org.opencontainers.image.title":    "barnabas",
		"org.opencontainers.image.version":  r.version,
		"org.opencontainers.image.licenses": "Apache-2.0",
	}
	return mutate.ConfigFile(image, config)
}

// runtimeConfig is how the image runs. The Dockerfile repeats it.
func runtimeConfig() v1.Config {
	const binary, data = "/usr/bin/barnabas", "/var/lib/barnabas"
	return v1.Config{
		User: fmt.Sprint(imageUser), Entrypoint: []string{binary}, Cmd: []string{"server", "--init", "--default-log-dir", data},
		Env: []string{"PATH=/usr/bin"}, WorkingDir: data, Volumes: map[string]struct{}{data: {}},
		ExposedPorts: map[string]struct{}{"9092/tcp": {}, "2181/tcp": {}, "7946/tcp": {}, "8080/tcp": {}},
		Healthcheck: &v1.HealthConfig{Test: []string{"CMD", binary, "server", "--health", "--default-log-dir", data},
			Interval: 5 * time.Second, Timeout: 5 * time.Second, StartPeriod: 5 * time.Minute},
	}
}

// tag converts a version to an image tag, which must not contain a plus sign.
func tag(version string) string { return strings.ReplaceAll(version, "+", "-") }

// portable writes one archive that is valid both as an OCI layout and in `docker save` format.
func (r *release) portable(t target, image v1.Image) ([]byte, error) {
	folder, err := os.MkdirTemp("", "barnabas-image-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	at, err := layout.Write(folder, empty.Index)
	if err != nil {
		return nil, err
	}
	name := "barnabas:" + tag(r.version)
	if err := at.AppendImage(image, layout.WithPlatform(v1.Platform{OS: t.os, Architecture: t.arch}), layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": tag(r.version), "io.containerd.image.name": "docker.io/library/" + name})); err != nil {
		return nil, err
	}
	manifest, err := image.Manifest()
	if err != nil {
		return nil, err
	}
	blob := func(h v1.Hash) string { return "blobs/" + h.Algorithm + "/" + h.Hex }
	saved, err := json.Marshal([]tarball.Descriptor{
		{Config: blob(manifest.Config.Digest), RepoTags: []string{name}, Layers: []string{blob(manifest.Layers[0].Digest)}},
	})
	if err != nil {
		return nil, err
	}
	files, err := tree(folder, "")
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = writeTar(tar.NewWriter(&out), r.commitTime, append(files, entry{name: "manifest.json", mode: 0o644, text: saved}))
	return out.Bytes(), err
}
