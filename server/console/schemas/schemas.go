// Package schemas renders Avro and Protobuf records as JSON for the web console.
//
// Schemas loads schemas on demand, from files or a Schema Registry, and caches them. It is safe for
// concurrent use. Schemas and records are untrusted, so limits.go bounds their expansion.
package schemas

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Config locates schemas. If Folder and Registry are both empty, nothing is decoded.
type Config struct {
	Folder   string // has SUBJECT.avsc and SUBJECT.proto
	Registry string // a URL, optionally with a user and password
	FS       vfs.FS
	Clock    clock.Clock
}

// Schemas decodes records and caches their schemas. It is safe for concurrent use.
type Schemas struct {
	cfg Config

	mu    sync.Mutex
	cache map[source]cacheEntry
	size  int // bytes of cached schema text from the registry
}

// decoder converts an encoded key or value to JSON.
type decoder func([]byte) ([]byte, error)

// source is a cache key: a subject for a schema file, or a Schema Registry ID.
type source struct {
	subject string
	id      uint32
}

// cacheEntry is the result of a schema lookup. Errors are cached too, because a page looks up every
// record every 2 s.
type cacheEntry struct {
	decode decoder // nil: there is no schema
	err    error
	until  time.Duration // expiry, on Clock.Boot
}

const (
	cacheTTL        = time.Minute
	maxCacheEntries = 256
	maxCacheBytes   = 2 << 20
	longestError    = 500 // it may quote the schema, and a page shows it for each record
	idBytes         = 5   // Confluent's wire format prefix: a zero byte and the schema ID
)

// New returns a Schemas with an empty cache. It does no I/O.
func New(cfg Config) *Schemas { return &Schemas{cfg: cfg, cache: map[source]cacheEntry{}} }

// JSON decodes a key or value of a subject, such as orders-value. It returns nil without a schema.
func (s *Schemas) JSON(ctx context.Context, subject string, p []byte) (text []byte, err error) {
	defer func() {
		if why := recover(); why != nil { // for example, on a message that only shares a well-known type's name
			text, err = nil, fmt.Errorf("invalid schema: %v", why)
		}
		if err != nil && len(err.Error()) > longestError {
			err = errors.New(strings.ToValidUTF8(err.Error()[:longestError], "") + "…")
		}
	}()
	var f cacheEntry
	if s.cfg.Folder != "" {
		f = s.find(ctx, source{subject: subject})
	}
	// A schema file takes precedence, even an invalid one. The ID prefix is removed only for the registry's
	// schemas.
	if id := idOf(p); f.decode == nil && f.err == nil && id != 0 && s.cfg.Registry != "" {
		f, p = s.find(ctx, source{id: id}), p[idBytes:]
	}
	if f.decode == nil {
		return nil, f.err
	}
	text, err = f.decode(p)
	if err != nil && !errors.Is(err, errLarge) {
		return nil, fmt.Errorf("the record does not match its schema: %w", err)
	}
	return text, err
}

// idOf returns the schema ID in the wire format prefix, or 0 if there is none.
func idOf(p []byte) uint32 {
	if len(p) < idBytes || p[0] != 0 {
		return 0
	}
	return binary.BigEndian.Uint32(p[1:])
}

// find returns a cached schema, or loads and caches it. It loads without the lock, so concurrent callers may
// load the same one. A full cache is emptied.
func (s *Schemas) find(ctx context.Context, from source) cacheEntry {
	now := s.cfg.Clock.Boot()
	s.mu.Lock()
	f := s.cache[from]
	s.mu.Unlock()
	if now < f.until {
		return f
	}
	size := 0
	if from.id != 0 {
		f.decode, size, f.err = s.fromRegistry(ctx, from.id)
	} else {
		f.decode, f.err = s.fromFile(ctx, from.subject)
	}
	if ctx.Err() != nil { // do not cache a cancellation
		return f
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size += size; len(s.cache) >= maxCacheEntries || s.size > maxCacheBytes {
		clear(s.cache)
		s.size = size
	}
	f.until = now + cacheTTL
	s.cache[from] = f
	return f
}

func (s *Schemas) fromFile(ctx context.Context, subject string) (decoder, error) {
	text, err := s.read(subject + ".avsc")
	if err == nil {
		return avroDecoder(text)
	}
	if !errors.Is(err, vfs.ErrNotExist) {
		return nil, err
	}
	if _, err := s.read(subject + ".proto"); errors.Is(err, vfs.ErrNotExist) {
		return nil, nil
	}
	messages, err := compile(ctx, subject+".proto", s.read)
	if err != nil {
		return nil, err
	}
	return func(p []byte) ([]byte, error) { return decodeProtobuf(messages.Get(0), p) }, nil
}

// schemaComment matches a string, or a comment as its first group.
var schemaComment = lazyregexp.New(`"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|(//.*|(?s:/\*.*?\*/))`)

func (s *Schemas) read(name string) (string, error) {
	if !filepath.IsLocal(name) {
		return "", fmt.Errorf("%s is outside the schema directory", name)
	}
	data, err := vfs.ReadFile(s.cfg.FS, filepath.Join(s.cfg.Folder, name))
	if err != nil {
		return "", err
	}
	text, err := textfile.DecodeCommented(data, schemaComment)
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}
