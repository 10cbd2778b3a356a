package node

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
)

// InspectDataDir reports whether path is a node's data directory, and whether version 0.1.0 has run
// it. It takes no lock and writes nothing.
func InspectDataDir(path string) (exists, ranV010 bool) {
	i, err := datadir.ReadIdentity(path)
	return err == nil, err == nil && !i.Strict
}

// DataDirInfo holds the properties of a data directory that configuration defaults depend on.
type DataDirInfo struct {
	Directory     id.DirectoryID
	ClusterID     string // empty until the node has registered
	RanBeforeV030 bool   // a version before 0.3.0 has run it
}

// DescribeDataDir returns the zero value unless path is a node's data directory. It takes no lock.
func DescribeDataDir(path string) DataDirInfo {
	i, err := datadir.ReadIdentity(path)
	if err != nil {
		return DataDirInfo{}
	}
	return DataDirInfo{Directory: i.Directory, ClusterID: i.ClusterID, RanBeforeV030: !i.Since03}
}
