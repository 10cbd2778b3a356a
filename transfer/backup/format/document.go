package format

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"

	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// Points, manifests, pages and snapshots are documents: a header line such as "barnabas point 1"
// and a body, compressed together with gzip, whose CRC covers both.
const (
	header  = "barnabas %s %d\n"
	version = 1
)

// ErrNewer means that an object has a format version that this build cannot read.
var ErrNewer = errors.New("the object was written by a newer version of barnabas: upgrade this node")

// ObjectError reports an object that cannot be read. Use errors.Is to distinguish store.ErrNotFound,
// store.ErrCorrupt and ErrNewer from an outage.
type ObjectError struct {
	Key string
	Err error
}

func (e *ObjectError) Error() string {
	if _, ok := errors.AsType[*store.Error](e.Err); ok { // it has the key and a remedy
		return e.Err.Error()
	}
	if errors.Is(e.Err, store.ErrCorrupt) {
		return fmt.Sprintf("read %s: %v: run `barnabas backup verify --repair`, or choose another recovery point", e.Key, e.Err)
	}
	return fmt.Sprintf("read %s: %v", e.Key, e.Err)
}

func (e *ObjectError) Unwrap() error { return e.Err }

// IsLost reports whether err means that an object is missing or corrupt, so retrying is futile.
func IsLost(err error) bool {
	return errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrCorrupt)
}

func corrupt(cause any) error { return fmt.Errorf("%w (%v)", store.ErrCorrupt, cause) }

var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

func encode(kind Kind, body func(io.Writer) error) ([]byte, error) {
	var out bytes.Buffer
	w := compressors.Get().(*gzip.Writer)
	defer compressors.Put(w)
	w.Reset(&out)
	_, err := fmt.Fprintf(w, header, kind, version)
	err = errors.Join(err, body(w), w.Close())
	return out.Bytes(), err
}

func decode(kind Kind, data []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		data, err = io.ReadAll(r)
	}
	if err != nil {
		return nil, corrupt(err)
	}
	line, body, _ := bytes.Cut(data, []byte("\n"))
	var found Kind
	var v int
	if _, err := fmt.Sscanf(string(line), header, &found, &v); err != nil || found != kind {
		return nil, corrupt("not a " + kind)
	}
	if v > version {
		return nil, ErrNewer
	}
	return body, nil
}

// Encode returns a document with a JSON body.
func Encode(kind Kind, value any) ([]byte, error) {
	return encode(kind, func(w io.Writer) error { return json.NewEncoder(w).Encode(value) })
}

// Decode verifies and parses the result of Encode. Errors: store.ErrCorrupt, ErrNewer.
func Decode[T any](kind Kind, data []byte) (*T, error) {
	body, err := decode(kind, data)
	if err != nil {
		return nil, err
	}
	value := new(T)
	if err := json.Unmarshal(body, value); err != nil {
		return nil, corrupt(err)
	}
	return value, nil
}

func read[T any](ctx context.Context, s store.Store, kind Kind, key string) (value *T, err error) {
	data, err := s.Get(ctx, key)
	if err == nil {
		value, err = Decode[T](kind, data)
	}
	if err != nil {
		return nil, &ObjectError{key, err}
	}
	return value, nil
}

func write(ctx context.Context, s store.Store, kind Kind, key string, value any) error {
	data, err := Encode(kind, value)
	if err != nil {
		return err
	}
	return s.Put(ctx, key, data)
}

// WriteSnapshot stores the metadata that body writes, and returns its key.
func WriteSnapshot(ctx context.Context, s store.Store, r Round, body func(io.Writer) error) (string, error) {
	data, err := encode(SnapshotKind, body)
	if err != nil {
		return "", err
	}
	key := r.NewKey(SnapshotKind)
	return key, s.Put(ctx, key, data)
}

// ReadSnapshot returns the metadata that WriteSnapshot stored.
func ReadSnapshot(ctx context.Context, s store.Store, key string) ([]byte, error) {
	data, err := s.Get(ctx, key)
	if err == nil {
		data, err = decode(SnapshotKind, data)
	}
	if err != nil {
		return nil, &ObjectError{key, err}
	}
	return data, nil
}
