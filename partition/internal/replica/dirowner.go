package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// This file decides who owns the directory at a replica's path, before its log is opened (open.go). The name is
// <topic>-<partition>, which a deleted topic may have used too, so the topic ID in its partition.metadata identifies
// the owner. If that file is corrupt but the directory is evidently this replica's, the file is rewritten. The
// directory of a deleted topic that can still be undeleted is renamed and kept for that. Any other is set aside: it
// is renamed and left to the operator.
//
// Invariant: no directory is deleted here.

// claimDir ensures that the directory at st.path, if there is one, belongs to this topic ID.
// ownMayBeAside means that it has set aside a directory whose owner could not be determined, and which
// may have been this replica's.
func (st *storage) claimDir() (ownMayBeAside bool, err error) {
	owner, err := log.ReadMetadata(st.env.FS, st.path)
	noFile := errors.Is(err, vfs.ErrNotExist)
	ownerUnknown := st.leavesOwnerUnknown(err)
	neverUsed := false // the directory has never held a record; determined only if the owner is unknown
	switch {
	case ownerUnknown:
		neverUsed, err = log.IsNew(st.env.FS, st.path)
	case err != nil: // an I/O error says nothing about the owner
		err = vfs.OnlyCopy(err) // adds the operator's remedy if a block is unreadable
	case owner == st.meta.topicID:
		return false, nil
	default:
		err = st.checkCaseCollision(owner)
	}
	if err != nil {
		return false, err
	}
	switch {
	case neverUsed && noFile:
		return false, nil // the replica is new, and opening the log creates the file
	case st.env.View().RestorableUntil(owner) > 0:
		// The owner is a deleted topic that may still be undeleted, and the reconciler has yet to see its deletion.
		// The directory gets the name under which such a log is kept.
		return false, st.env.FS.Rename(st.path, log.KeptPath(st.path, logdir.EncodeID(owner)))
	case neverUsed || st.isOwnDespite(owner, ownerUnknown):
		st.meta.logger().Warn("rewriting corrupt partition.metadata")
		return false, log.WriteMetadata(st.env.FS, st.path, st.meta.topicID)
	}
	if ownerUnknown {
		owner = st.meta.topicID // only to tell the directory from others that are set aside
	}
	to, err := log.SetAside(st.env.FS, st.path, logdir.EncodeID(owner))
	if err != nil {
		return false, err
	}
	st.meta.logger().Warn("renamed a partition directory whose topic ID does not match",
		slog.String("to", to), slog.Bool("topicIdUnreadable", ownerUnknown))
	st.host.SetAside(to)
	return ownerUnknown, nil
}

// leavesOwnerUnknown reports whether an error from reading partition.metadata means that the directory's owner
// cannot be determined. Any other error fails the opening, which is tried again later.
func (st *storage) leavesOwnerUnknown(readErr error) bool {
	// A disk may become readable again, so an unreadable file must not get the only copy set aside. That cannot
	// happen to a replica that had records, because claimDir then rewrites the file.
	mayIgnoreUnreadable := st.hadRecords() || st.env.HasOtherCopy(st.meta.Row())
	unreadable := vfs.AsUnreadable(readErr) != nil
	return errors.Is(readErr, vfs.ErrNotExist) || errors.Is(readErr, log.ErrNoTopicID) || unreadable && mayIgnoreUnreadable
}

// hadRecords reports whether the log end checkpoint, which is stored outside the directory, shows that this replica
// has had records.
func (st *storage) hadRecords() bool { return st.dirs.Ends.Get(st.meta.key()).End > 0 }

// checkCaseCollision returns an error if the directory's owner is a topic whose name differs only in
// case. That log is in use, and must not be set aside.
func (st *storage) checkCaseCollision(owner id.TopicID) error {
	other, exists := st.env.View().TopicByID(owner)
	if !exists {
		return nil
	}
	if other.Name != st.meta.tp.Topic && strings.EqualFold(other.Name, st.meta.tp.Topic) {
		return fmt.Errorf("%w: %s belongs to topic %s, because the file system is case-insensitive; "+
			"use a case-sensitive file system or another topic name", errcode.ErrStorage, st.path, other.Name)
	}
	return nil
}

// isOwnDespite reports whether the directory is this replica's although partition.metadata names
// another owner or none. The file counts as corrupt if this replica had records, and no topic of that
// ID had any here.
func (st *storage) isOwnDespite(owner id.TopicID, ownerUnknown bool) bool {
	return st.hadRecords() && (ownerUnknown || !st.dirs.Ends.HasTopic(owner))
}
