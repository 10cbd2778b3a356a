// Package s3test runs a SeaweedFS S3 server and a fault-injecting proxy on loopback, for tests.
package s3test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The server's bucket and its two identities.
const (
	Bucket = "backups"

	AccessKey, SecretKey                 = "writer", "writer-secret"
	ReadOnlyAccessKey, ReadOnlySecretKey = "reader", "reader-secret"
)

const (
	region     = "us-east-1"
	identities = `{"identities": [
	{"name": "writer", "credentials": [{"accessKey": "` + AccessKey + `", "secretKey": "` + SecretKey + `"}], "actions": ["Read", "Write", "List"]},
	{"name": "reader", "credentials": [{"accessKey": "` + ReadOnlyAccessKey + `", "secretKey": "` + ReadOnlySecretKey + `"}], "actions": ["Read", "List"]},
	{"name": "admin", "credentials": [{"accessKey": "admin", "secretKey": "admin-secret"}], "actions": ["Admin", "Read", "Write", "List"]}]}`
)

// Endpoint is the host:port of a Server or a Proxy.
type Endpoint string

// URL returns the object.storage.url of a prefix in Bucket.
func (e Endpoint) URL(prefix string) string {
	return fmt.Sprintf("s3://%s/%s?endpoint=http://%s", Bucket, prefix, e)
}

// Settings returns the broker settings for read and write access to a prefix.
func (e Endpoint) Settings(prefix string) map[string]string {
	return map[string]string{"object.storage.url": e.URL(prefix), "object.storage.access.key.id": AccessKey, "object.storage.secret.access.key": SecretKey}
}

// Server is a running SeaweedFS. Starting one takes about 17 s, so subtests share it by prefix.
type Server struct {
	Endpoint
	client *minio.Client
}

// Start returns a server with an empty, writable Bucket. It is killed when the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	cmd, address := command(t)
	process := testtool.Start(t, "seaweedfs", cmd)
	client, err := minio.New(address, &minio.Options{
		Creds: credentials.NewStaticV4("admin", "admin-secret", ""), Region: region, Transport: &http.Transport{DisableKeepAlives: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{Endpoint(address), client}
	testtool.Eventually(t, 3*time.Minute, func() error {
		if !process.Alive() {
			t.Fatal("SeaweedFS exited")
		}
		return s.prepare(t.Context())
	})
	return s
}

func command(t testing.TB) (cmd *exec.Cmd, address string) {
	t.Helper()
	weed, dir, port := testtool.Need(t, testtool.SeaweedFS), t.TempDir(), testtool.FreePorts(t, 8)
	if err := os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd = exec.Command(weed, "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=1024", "-volume.max=100", "-volume.minFreeSpace=1MiB",
		"-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock")
	for i, service := range []string{"s3", "master", "volume", "filer"} {
		cmd.Args = append(cmd.Args, fmt.Sprintf("-%s.port=%d", service, port+2*i), fmt.Sprintf("-%s.port.grpc=%d", service, port+2*i+1))
		t.Cleanup(func() { os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", service, port+2*i+1)) }) // not configurable
	}
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "TMPDIR=" + dir} // no credentials or proxy of the developer
	return cmd, fmt.Sprintf("127.0.0.1:%d", port)
}

// prepare creates the bucket, and makes the server allocate volumes for it.
func (s *Server) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	exists, err := s.client.BucketExists(ctx, Bucket)
	if err == nil && !exists {
		err = s.client.MakeBucket(ctx, Bucket, minio.MakeBucketOptions{})
	}
	for i := 0; i < 3 && err == nil; i++ { // a new master accepts one upload, then stalls for 15 s
		err = s.put(ctx, "ready", make([]byte, 1<<20))
	}
	if err != nil {
		return err
	}
	return s.client.RemoveObject(ctx, Bucket, "ready", minio.RemoveObjectOptions{})
}

func (s *Server) put(ctx context.Context, key string, data []byte) error {
	_, err := s.client.PutObject(ctx, Bucket, key, bytes.NewReader(data), int64(len(data)), minio.PutObjectOptions{})
	return err
}

// Keys returns the sorted keys in Bucket that start with prefix, including the prefix.
func (s *Server) Keys(t testing.TB, prefix string) (keys []string) {
	t.Helper()
	for o := range s.client.ListObjectsIter(t.Context(), Bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if o.Err != nil {
			t.Fatal(o.Err)
		}
		keys = append(keys, o.Key)
	}
	slices.Sort(keys)
	return keys
}

// Get returns an object of Bucket.
func (s *Server) Get(t testing.TB, key string) []byte {
	t.Helper()
	object, err := s.client.GetObject(t.Context(), Bucket, key, minio.GetObjectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer object.Close()
	data, err := io.ReadAll(object)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// Put creates or replaces an object of Bucket.
func (s *Server) Put(t testing.TB, key string, data []byte) {
	t.Helper()
	if err := s.put(t.Context(), key, data); err != nil {
		t.Fatal(err)
	}
}

// Delete removes an object of Bucket.
func (s *Server) Delete(t testing.TB, key string) {
	t.Helper()
	if err := s.client.RemoveObject(t.Context(), Bucket, key, minio.RemoveObjectOptions{}); err != nil {
		t.Fatal(err)
	}
}
