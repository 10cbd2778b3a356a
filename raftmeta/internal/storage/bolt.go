package storage

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	boltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

const stableFile = "stable.db"

// keyVote holds term and vote together, so that one transaction replaces both.
var keyVote = []byte("TermAndVote")

// voteRecord is the value of keyVote. It is stored as a CRC-32C followed by JSON, because bolt
// checksums only its meta pages.
type voteRecord struct {
	Revision uint64 `json:"revision"` // counts the writes
	Term     uint64 `json:"term"`
	VotedIn  uint64 `json:"votedIn"`
	VotedFor []byte `json:"votedFor"`
}

func (r voteRecord) encode() []byte {
	body := mustJSON(r)
	return append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(body, castagnoli)), body...)
}

// stableStore keeps term and vote in raft-boltdb. StateStore.mu guards it, and StateStore decides when it is
// used. bolt does its own I/O, so its file is lent to it (vfs.Loan).
type stableStore struct {
	file  *vfs.Loan
	name  string
	db    *boltdb.BoltStore
	saved voteRecord // the last record that is known to be durable
}

// lendToBolt lends a file to bolt, which commits a transaction by writing one of its first two pages.
func lendToBolt(fs vfs.FS, name string) *vfs.Loan { return vfs.Lend(fs, name, 2*os.Getpagesize()) }

// withoutPanic turns the panics and memory faults by which bolt reacts to a corrupt file into errors.
func withoutPanic(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("corrupt database: %v", r)
		}
	}()
	return fn()
}

// readStable reads and verifies the record of an existing store.
func readStable(fs vfs.FS, name string) (r voteRecord, err error) {
	defer vfs.TrackerOf(fs).Track("read", name).Done()
	err = withoutPanic(func() error {
		if info, err := fs.Stat(name); err == nil && info.Size == 0 { // bolt would try to initialize it
			return errors.New("the file is empty")
		}
		db, err := boltdb.New(boltdb.Options{
			Path:        name,
			BoltOptions: &bbolt.Options{ReadOnly: true, Timeout: time.Second, OpenFile: lendToBolt(fs, name).OpenFile},
		})
		if err != nil {
			return err
		}
		defer db.Close()
		value, err := db.Get(keyVote)
		if err != nil {
			return err
		}
		if len(value) < crc32.Size || binary.BigEndian.Uint32(value) != crc32.Checksum(value[crc32.Size:], castagnoli) {
			return errors.New("checksum mismatch")
		}
		return json.Unmarshal(value[crc32.Size:], &r)
	})
	return r, err
}

// createStable atomically replaces the store by a new one that holds r. A store from an earlier run
// is never written to: bolt trusts its free list, which has no checksum.
func createStable(fs vfs.FS, name string, r voteRecord) (*stableStore, error) {
	s, temp := &stableStore{file: lendToBolt(fs, name), name: name, saved: r}, name+".tmp"
	if err := writeStable(fs, temp, r); err != nil {
		return nil, err
	}
	if err := errors.Join(fs.Rename(temp, name), fs.SyncDir(filepath.Dir(name))); err != nil {
		return nil, err
	}
	err := s.file.Sync(func() (err error) {
		s.db, err = boltdb.New(boltdb.Options{Path: name, BoltOptions: &bbolt.Options{OpenFile: s.file.OpenFile}})
		return err
	})
	if err != nil && s.db != nil {
		err = errors.Join(err, s.db.Close())
	}
	return s, err
}

// writeStable durably writes a new store that holds r.
func writeStable(fs vfs.FS, name string, r voteRecord) error {
	if err := vfs.RemoveAll(fs, name); err != nil {
		return err
	}
	file := lendToBolt(fs, name)
	var db *boltdb.BoltStore
	err := file.Sync(func() (err error) {
		db, err = boltdb.New(boltdb.Options{
			Path:        name,
			NoSync:      true,
			BoltOptions: &bbolt.Options{NoGrowSync: true, OpenFile: file.OpenFile},
		})
		if err != nil {
			return err
		}
		return fillStable(db, r)
	})
	if db != nil {
		err = errors.Join(err, db.Close())
	}
	return err
}

func fillStable(db *boltdb.BoltStore, r voteRecord) error {
	// bolt stores a bucket below a quarter of a page inline, and reads it from a heap copy without
	// bounds checks. Padding gives the bucket its own page, so that corrupt lengths refer to the
	// memory map, where withoutPanic catches the fault.
	err := db.Set([]byte("padding"), make([]byte, os.Getpagesize()/4))
	// bolt alternates between two sets of pages. With both allocated, a node can still vote when
	// its disk is full.
	return errors.Join(err, db.Set(keyVote, r.encode()), db.Set(keyVote, r.encode()), db.Sync())
}

// save returns when r is durable.
func (s *stableStore) save(r voteRecord) error {
	err := s.file.Sync(func() error {
		return withoutPanic(func() error { return s.db.Set(keyVote, r.encode()) })
	})
	if err != nil {
		return fmt.Errorf("raftmeta: save term and vote in %s: %w", s.name, err)
	}
	s.saved = r
	return nil
}
