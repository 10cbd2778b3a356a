package platform

// Inode holds the attributes of a file that fs.FileInfo lacks.
type Inode struct {
	UID, GID  int
	Links     int
	Allocated int64 // bytes on disk
}
