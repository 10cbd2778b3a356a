package vfs

import (
	"errors"
	"fmt"
)

// FileID identifies a file or directory under any of its names. The zero value means unknown.
type FileID struct{ Device, Inode uint64 }

// Identify returns the ID of an open file.
func Identify(f File) (FileID, error) {
	if i, ok := f.(Identifier); ok {
		return i.Identify()
	}
	return FileID{}, nil
}

// ErrDisplaced reports that a path no longer leads to the file that was opened through it.
var ErrDisplaced = errors.New("was moved, removed, replaced or remounted while in use")

// LookupSame is Lookup, but returns ErrDisplaced unless name still refers to the file with that ID.
func LookupSame(fsys FS, name string, id FileID) (Entry, error) {
	entry, err := fsys.Lookup(name)
	replaced := err == nil && id != FileID{} && entry.ID != id
	if replaced || errors.Is(err, ErrNotExist) {
		return entry, fmt.Errorf("%s %w", name, ErrDisplaced)
	}
	return entry, err
}
