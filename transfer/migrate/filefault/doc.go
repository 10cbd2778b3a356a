// Package filefault lets a test fail each file operation of a call in turn. Unlike vfs.WithFaults it
// intercepts system calls, because a migration works on the files of other programs through package os.
//
// To save time, only enough operations fail that each call in the tested package gets an error once.
// ALL_FILE_FAULTS=1 fails them all.
//
// The test runs in a process of its own, under a seccomp filter that needs Linux 5.7 and no privilege.
// Only files in the test's temporary directories are affected.
package filefault
