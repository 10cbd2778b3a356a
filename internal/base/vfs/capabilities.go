package vfs

// A file system or file has these capabilities beyond FS and File only if a type assertion finds them. A
// wrapper that lacks one turns it off without an error, so each implementation has a compile-time check.
type (
	// LateOpener is a file system that implements OpenLater itself.
	LateOpener interface{ OpenLater(path string) File }
	// VolumeOpener is a file system that supports OpenVolume.
	VolumeOpener interface {
		Volume(dir string) (Volume, error)
	}
	// Identifier is a file that supports Identify.
	Identifier interface{ Identify() (FileID, error) }
	// Duplicator is a file that supports Duplicate.
	Duplicator interface{ Duplicate() (int, error) }
	// Dated is a file that supports Modified.
	Dated interface{ Modified() int64 }
	// Evicter is a file that supports Evict.
	Evicter interface{ Evict() }

	realPaths      interface{ IsReal(name string) bool }
	externalSyncer interface {
		SyncExternal(name string, sync func() error) error
	}
	syncFailer interface{ failSync() }
)

var (
	_ = []VolumeOpener{osFS{}, trackedFS{}, (*bounded)(nil), (*faultFS)(nil), (*heldFS)(nil), (*journalFS)(nil), (*mountFS)(nil), (*Mem)(nil)}
	_ = []realPaths{osFS{}, trackedFS{}, (*faultFS)(nil), (*heldFS)(nil)}
	_ = []externalSyncer{trackedFS{}, (*faultFS)(nil)}

	_ = []Identifier{osFile{}, trackedFile{}, (*boundedFile)(nil), (*faultFile)(nil), (*heldFile)(nil), (*memFile)(nil)}
	_ = []Evicter{osFile{}, trackedFile{}, (*boundedFile)(nil), (*faultFile)(nil), (*heldFile)(nil), (*memFile)(nil)}
	_ = []Duplicator{osFile{}, trackedFile{}, (*boundedFile)(nil)}
	_ = []Dated{osFile{}, trackedFile{}, (*boundedFile)(nil)}
	_ = []syncFailer{(*faultFile)(nil), (*faultVolume)(nil), (*heldFile)(nil), (*memFile)(nil), (*memVolume)(nil)}

	_ rangeWriter = osFile{}
)
