// Package journal makes small appends to all segments of a log directory durable with one
// sequential write. See docs/dev/design/journal.md.
//
// A Journal is a vfs.FS that wraps the directory's file system. An append goes to its segment as usual, and a copy of
// it, an entry, goes into the next frame. Syncing the segment then only commits that frame: it is written to a journal
// file, and that is synced. A rotation flushes the segments, which is to sync their own files, and so frees the frames.
// After a crash, Replay writes the entries back. Those of one segment form its run.
//
// # Why a crash loses nothing that was synced
//
//  1. A segment records each change that has no entry. Its Sync is a commit only if all of those have been
//     flushed, and is a flush otherwise (segment.go).
//  2. Whatever flushes a segment writes its cached bytes first (writecache.go).
//  3. A journal file is recycled or removed only after the segment of each run has been flushed or
//     restored (rotation.go).
//  4. A segment with a run has only been appended to. Anything else that could change the run's bytes
//     (truncating, overwriting, reopening, renaming or removing the segment or its directory) first
//     releases the run, so a replay undoes nothing (run.go).
//
// These rules depend only on what happened to an append, and not on why. They hold whichever appends are
// journaled or cached, and however long any of them waits.
//
// Entries name segments by path. A caller that replaces a segment must therefore sync its directory
// before it appends, and must not write through a handle whose file was renamed or removed.
// Operators are not bound by that rule. mount.go detects files and mounts that change while they are
// open, and unapplied.go keeps the entries of a segment that is not at its path.
//
// # Locks
//
// A Journal is safe for concurrent use. The lock order is rotating, maintaining, restoring, mu.
// Of these, appends take only mu, which is never held during I/O.
package journal
