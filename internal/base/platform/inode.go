package platform

// Inode holds the attributes of a file that fs.FileInfo lacks.
type Inode struct {
	UID, GID       int
	Device, Number uint64 // identify the file system, and the file in it
	Links          int
	Allocated      int64 // bytes on disk
}
