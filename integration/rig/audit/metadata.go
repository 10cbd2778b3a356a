package audit

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// CompareMetadata (C12) stops the nodes. It checks that their metadata logs match up to the lowest applied
// index, and yield the same state.
func CompareMetadata(nodes []*harness.Node) error {
	// all becomes the highest index that every node has applied. Later entries may be uncommitted, and may
	// differ.
	all := uint64(math.MaxUint64)
	for _, n := range nodes {
		resp, err := harness.HTTP.Get("http://" + n.Admin + "/v1/status")
		if err != nil {
			return err
		}
		var s struct{ AppliedIndex uint64 }
		err = json.NewDecoder(resp.Body).Decode(&s)
		resp.Body.Close()
		if err != nil {
			return err
		}
		all = min(all, s.AppliedIndex)
	}
	log, same := map[uint64]string{}, 0
	var dirs []string
	for _, n := range nodes {
		n.Stop()
		dir := n.RealCopy(filepath.Join(n.LogDirs()[0], "raft"))
		dirs = append(dirs, dir)
		if err := raftmeta.Inspect(dir, func(index, term uint64, data []byte) error {
			entry := fmt.Sprintf("%d %x", term, sha256.Sum256(data))
			switch was, known := log[index]; {
			case index > all:
			case !known:
				log[index] = entry
			case was != entry:
				return fmt.Errorf("entry %d of the metadata log differs from the other nodes", index)
			default:
				same++
			}
			return nil
		}); err != nil {
			return fmt.Errorf("node %d: %w", n.ID, err)
		}
	}
	if same == 0 {
		return errors.New("no two nodes have an entry of the metadata log that could be compared")
	}
	return sameStates(dirs, raftmeta.Hashes)
}

// sameStates replays each metadata log from its own snapshot, and checks that the state hashes
// agree at every shared entry.
func sameStates(dirs []string, hashes func(dir string, each func(id.Index, id.Term, uint64)) error) error {
	type entry struct {
		index id.Index
		term  id.Term
	}
	seen := map[entry]uint64{}
	for _, dir := range dirs {
		var parted error
		err := hashes(dir, func(index id.Index, term id.Term, hash uint64) {
			if other, known := seen[entry{index, term}]; known && other != hash && parted == nil {
				parted = fmt.Errorf("after entry %d the metadata in %s differs from the other nodes", index, dir)
			}
			seen[entry{index, term}] = hash
		})
		if err = cmp.Or(err, parted); err != nil {
			return err
		}
	}
	return nil
}
