package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
)

var validKey = regexp.MustCompile(`^[\w=+-][\w.=+-]*(/[\w=+-][\w.=+-]*)*$`)

// CheckKey verifies that key is valid in every backend: slash-separated names of letters, digits
// and "_.=+-", none of which starts with a dot. Keys are also read from stored manifests, so this
// keeps a corrupt one from naming anything outside the prefix.
func CheckKey(key string) error {
	if !validKey.MatchString(key) {
		return &Error{Class: ErrCorrupt, Err: fmt.Errorf("%q is not a valid object key", key)}
	}
	return nil
}

// ListAll returns the objects whose keys start with prefix, sorted by key.
func ListAll(ctx context.Context, s Store, prefix string) ([]Object, error) {
	var objects []Object
	err := s.List(ctx, prefix, func(o Object) error {
		objects = append(objects, o)
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(objects, func(a, b Object) int { return cmp.Compare(a.Key, b.Key) })
	return objects, nil
}

// Exists reports whether an object has at least size bytes, and at least one. It reads one byte.
func Exists(ctx context.Context, s Store, key string, size int64) (bool, error) {
	err := s.ReadAt(ctx, key, make([]byte, 1), max(size-1, 0))
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt) {
		return false, nil
	}
	return err == nil, err
}
