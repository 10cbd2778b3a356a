package backend

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// maxPreallocation bounds the memory reserved on the strength of a Content-Length header.
const maxPreallocation = 64 << 20

// bucket stores objects in S3, each with a single PUT of known size. It never starts a multipart
// upload, whose parts a crash would leave behind unlisted.
type bucket struct {
	name, prefix string
	core         *minio.Core // does not retry
	lister       *minio.Core // retries each page
	transport    *http.Transport
	encryption   encrypt.ServerSide
	opaqueETags  atomic.Bool // ETags are not MD5 sums, as with SSE-KMS
}

func (b *bucket) put(a *attempt, key string, data []byte, exclusive bool) error {
	// The signature covers Content-MD5. Not all stores accept streaming signatures or trailers.
	options := minio.PutObjectOptions{ServerSideEncryption: b.encryption, DisableContentSha256: true}
	if exclusive {
		options.SetMatchETagExcept("*")
	}
	sum, source := md5.Sum(data), &loan{rest: data}
	defer source.end()
	info, err := b.core.PutObject(a.ctx, b.name, b.prefix+key, a.watch(source), int64(len(data)),
		base64.StdEncoding.EncodeToString(sum[:]), "", options)
	// A successful upload needs no second look if its ETag is its MD5 sum, or ETags are known to be opaque.
	if err != nil || strings.EqualFold(info.ETag, hex.EncodeToString(sum[:])) || info.ETag != "" && b.opaqueETags.Load() {
		return err
	}
	return b.readBack(a, key, data)
}

// readBack checks an upload whose ETag is not its MD5 sum. Either the store ignored Content-MD5
// and has other bytes, or its ETags are opaque, and later uploads rely on Content-MD5 alone.
func (b *bucket) readBack(a *attempt, key string, data []byte) error {
	stored, err := b.get(a, key)
	if err != nil {
		return err
	}
	if !bytes.Equal(stored, data) {
		return &store.Error{Class: store.ErrUnavailable, Err: errors.New("the upload was altered"), Remedy: remedyTransit}
	}
	b.opaqueETags.Store(true)
	return nil
}

func (b *bucket) get(a *attempt, key string) ([]byte, error) {
	body, info, _, err := b.core.GetObject(a.ctx, b.name, b.prefix+key, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer body.Close()
	data := bytes.NewBuffer(make([]byte, 0, min(max(info.Size, 0), maxPreallocation)+bytes.MinRead))
	if _, err := data.ReadFrom(a.watch(body)); err != nil {
		return nil, err
	}
	return data.Bytes(), nil
}

func (b *bucket) readAt(a *attempt, key string, p []byte, offset int64) error {
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+int64(len(p))-1); err != nil {
		return missingRange(p, offset)
	}
	body, info, header, err := b.core.GetObject(a.ctx, b.name, b.prefix+key, options)
	if err != nil {
		return err
	}
	defer body.Close()
	if info.Size >= 0 && info.Size < int64(len(p)) {
		return missingRange(p, offset)
	}
	if offset > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)) {
		return &store.Error{
			Class:  store.ErrRejected,
			Err:    errors.New("the Range header was ignored"),
			Remedy: "use a store and proxy that support ranged reads",
		}
	}
	_, err = io.ReadFull(a.watch(body), p)
	return err
}

func (b *bucket) list(a *attempt, prefix string, yield func(store.Object) bool) error {
	// SeaweedFS omits keys from a paged listing whose prefix does not end with a slash.
	dir, _ := path.Split(prefix)
	options := minio.ListObjectsOptions{Prefix: b.prefix + dir, Recursive: true, FetchOwner: new(bool)}
	var first string
	for o := range b.lister.ListObjectsIter(a.ctx, b.name, options) {
		a.progress()
		switch {
		case o.Err != nil:
			return o.Err
		case first == "":
			first = o.Key
		case o.Key == first:
			return &store.Error{Class: store.ErrRejected, Err: errors.New("the listing repeats its first page"), Remedy: remedyPaging}
		}
		if strings.HasPrefix(o.Key, b.prefix+prefix) && !yield(store.Object{Key: o.Key[len(b.prefix):], Size: o.Size, Modified: o.LastModified}) {
			return nil
		}
	}
	return a.ctx.Err() // the iterator ends silently if it is cancelled between pages
}

// delete avoids the batch API, which reports failures inside a successful response.
func (b *bucket) delete(a *attempt, key string) error {
	return b.core.RemoveObject(a.ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{})
}

func (b *bucket) close() { b.transport.CloseIdleConnections() }
