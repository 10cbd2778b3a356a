package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// applyBody dispatches a command on behalf of a session, or 0 for none. An unknown type comes from
// a newer build, and panics.
func (s *State) applyBody(c *statepb.Command, session int64) *statepb.Result {
	if b, ok := c.Body.(*statepb.Command_Bootstrap); ok {
		return s.clusterOwner.bootstrap(b.Bootstrap)
	}
	if s.meta.ClusterID == "" {
		return s.refuse(statepb.Code_NOT_BOOTSTRAPPED,
			"the cluster has no id yet: run `barnabas cluster init` on its first node")
	}
	switch b := c.Body.(type) {
	case *statepb.Command_Tick:
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	case *statepb.Command_RaiseZxid:
		s.raiseZXID(id.ZXID(b.RaiseZxid.Zxid))
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	case *statepb.Command_Multi:
		return s.multi(session, b.Multi)
	case *statepb.Command_BackupBarrier:
		// Only its index matters, which marks the start of a backup round.
		return &statepb.Result{}
	case *statepb.Command_Part:
		return s.applyPart(b.Part)
	case *statepb.Command_AwaitOffsets:
		return s.refuse(statepb.Code_INVALID, "a question to the coordinator is no command")

	case *statepb.Command_RaiseLevel:
		return s.clusterOwner.raiseLevel(b.RaiseLevel)
	case *statepb.Command_TermStarted:
		return s.clusterOwner.termStarted(b.TermStarted)

	case *statepb.Command_RegisterBroker:
		return s.brokersOwner.registerBroker(b.RegisterBroker)
	case *statepb.Command_FenceBroker:
		return s.brokersOwner.fenceBroker(b.FenceBroker)
	case *statepb.Command_UnregisterBroker:
		return s.brokersOwner.unregisterBroker(b.UnregisterBroker)
	case *statepb.Command_SetBrokerDemoted:
		return s.brokersOwner.setBrokerDemoted(b.SetBrokerDemoted)
	case *statepb.Command_SetBrokerVisible:
		return s.brokersOwner.setBrokerVisible(b.SetBrokerVisible)
	case *statepb.Command_AssignReplicasToDirs:
		return s.brokersOwner.assignReplicasToDirs(b.AssignReplicasToDirs)

	case *statepb.Command_CreateTopic:
		return s.topicsOwner.createTopic(b.CreateTopic)
	case *statepb.Command_DeleteTopic:
		return s.topicsOwner.deleteTopic(b.DeleteTopic)
	case *statepb.Command_UndeleteTopic:
		return s.topicsOwner.undeleteTopic(b.UndeleteTopic)
	case *statepb.Command_ForgetDeletedTopics:
		return s.topicsOwner.forgetDeletedTopics(b.ForgetDeletedTopics)
	case *statepb.Command_ReleaseDeletedReplicas:
		return s.topicsOwner.releaseDeletedReplicas(b.ReleaseDeletedReplicas)
	case *statepb.Command_RecordGrowth:
		return s.topicsOwner.recordGrowth(b.RecordGrowth)
	case *statepb.Command_SetRetentionRatio:
		return s.topicsOwner.setRetentionRatio(b.SetRetentionRatio)
	case *statepb.Command_RecordLoss:
		return s.topicsOwner.recordLoss(b.RecordLoss)
	case *statepb.Command_AcceptLoss:
		return s.topicsOwner.acceptLoss(b.AcceptLoss)
	case *statepb.Command_CreatePartitions:
		return s.topicsOwner.createPartitions(b.CreatePartitions)
	case *statepb.Command_AlterPartition:
		return s.topicsOwner.alterPartition(b.AlterPartition)
	case *statepb.Command_ElectLeaders:
		return s.topicsOwner.electLeaders(b.ElectLeaders)
	case *statepb.Command_ReassignPartitions:
		return s.topicsOwner.reassignPartitions(b.ReassignPartitions)
	case *statepb.Command_CompleteReassignments:
		return s.topicsOwner.completeReassignments(b.CompleteReassignments)
	case *statepb.Command_PrepareUndelete:
		return s.topicsOwner.prepareUndelete(b.PrepareUndelete)

	case *statepb.Command_SetConfig:
		return s.configsOwner.setConfig(b.SetConfig)

	case *statepb.Command_CreateSession:
		return s.znodesOwner.createSession(b.CreateSession)
	case *statepb.Command_AttachSession:
		return s.znodesOwner.attachSession(b.AttachSession)
	case *statepb.Command_CloseSession:
		return s.znodesOwner.closeSession(b.CloseSession, false)
	case *statepb.Command_ExpireSessions:
		return s.znodesOwner.expireSessions(b.ExpireSessions)
	case *statepb.Command_CreateZnode:
		return s.znodesOwner.createZnode(session, b.CreateZnode)
	case *statepb.Command_DeleteZnode:
		return s.znodesOwner.deleteZnode(session, b.DeleteZnode)
	case *statepb.Command_SetZnode:
		return s.znodesOwner.setZnode(session, b.SetZnode)
	case *statepb.Command_SetAcl:
		return s.znodesOwner.setACL(b.SetAcl)
	case *statepb.Command_CheckZnode:
		return s.znodesOwner.checkZnode(b.CheckZnode)
	case *statepb.Command_RaiseCounter:
		return s.znodesOwner.raiseCounter(b.RaiseCounter)
	case *statepb.Command_RemoveUnused:
		return s.znodesOwner.removeUnused(b.RemoveUnused)

	case *statepb.Command_ClaimOwner:
		return s.groupsOwner.claimOwner(session, b.ClaimOwner)
	case *statepb.Command_PutGroup:
		return s.groupsOwner.putGroup(b.PutGroup)
	case *statepb.Command_ResetOffsets:
		return s.groupsOwner.resetOffsets(b.ResetOffsets)
	case *statepb.Command_DeleteGroup:
		return s.groupsOwner.deleteGroup(b.DeleteGroup)
	case *statepb.Command_PublishGeneration:
		return s.groupsOwner.publishGeneration(b.PublishGeneration)
	case *statepb.Command_PublishViews:
		return s.groupsOwner.publishMemberViews(b.PublishViews)
	case *statepb.Command_ReportRebalance:
		return s.groupsOwner.reportRebalance(b.ReportRebalance)
	case *statepb.Command_ExplainSharedView:
		return s.groupsOwner.explainSharedView(b.ExplainSharedView)
	case *statepb.Command_CompleteGeneration:
		return s.groupsOwner.completeGeneration(b.CompleteGeneration)
	case *statepb.Command_ReleaseOwners:
		return s.groupsOwner.releaseOwners(b.ReleaseOwners)
	case *statepb.Command_ExplainRefusal:
		return s.groupsOwner.explainRefusal(b.ExplainRefusal)
	case *statepb.Command_FenceFetches:
		return s.groupsOwner.changeFetchBlocks(b.FenceFetches)

	case *statepb.Command_LowerOffsets:
		return s.offsetsOwner.lowerOffsets(b.LowerOffsets)
	case *statepb.Command_CommitOffsets:
		return s.offsetsOwner.commitOffsets(b.CommitOffsets)
	case *statepb.Command_DeleteOffsets:
		return s.offsetsOwner.deleteOffsets(b.DeleteOffsets)
	case *statepb.Command_ExpireOffsets:
		return s.offsetsOwner.expireOffsets(b.ExpireOffsets)
	case *statepb.Command_PurgeOffsets:
		return s.offsetsOwner.purgeOffsets()
	case *statepb.Command_WriteSharePartition:
		return s.offsetsOwner.writeSharePartition(b.WriteSharePartition)
	case *statepb.Command_SetShareOffsets:
		return s.offsetsOwner.setShareOffsets(b.SetShareOffsets)

	case *statepb.Command_AllocateProducerIds:
		return s.transactionsOwner.allocateProducerIDs(b.AllocateProducerIds)
	case *statepb.Command_InitTransactionalId:
		return s.transactionsOwner.initTransactionalID(b.InitTransactionalId)
	case *statepb.Command_AddToTransaction:
		return s.transactionsOwner.addToTransaction(b.AddToTransaction)
	case *statepb.Command_StageOffsets:
		return s.transactionsOwner.stageOffsets(b.StageOffsets)
	case *statepb.Command_EndTransaction:
		return s.transactionsOwner.endTransaction(b.EndTransaction)
	case *statepb.Command_MarkersWritten:
		return s.transactionsOwner.markersWritten(b.MarkersWritten)
	case *statepb.Command_ForgetTransactionalIds:
		return s.transactionsOwner.forgetTransactionalIDs(b.ForgetTransactionalIds)

	case *statepb.Command_PutMirror:
		return s.mirrorsOwner.putMirror(b.PutMirror)
	case *statepb.Command_DeleteMirror:
		return s.mirrorsOwner.deleteMirror(b.DeleteMirror)
	case *statepb.Command_MirrorTopic:
		return s.mirrorsOwner.mirrorTopic(b.MirrorTopic)
	case *statepb.Command_PromoteTopics:
		return s.mirrorsOwner.promoteTopics(b.PromoteTopics)
	case *statepb.Command_RaiseMirrorEpochs:
		return s.mirrorsOwner.raiseMirrorEpochs(b.RaiseMirrorEpochs)
	case *statepb.Command_RequestRewind:
		return s.mirrorsOwner.requestRewind(b.RequestRewind)
	case *statepb.Command_CompleteRewind:
		return s.mirrorsOwner.completeRewind(b.CompleteRewind)
	case *statepb.Command_MirrorOffsets:
		return s.mirrorsOwner.mirrorOffsets(b.MirrorOffsets)
	case *statepb.Command_SetMirrorCheckpoint:
		return s.mirrorsOwner.setMirrorCheckpoint(b.SetMirrorCheckpoint)
	case *statepb.Command_TrackMirrorAcls:
		return s.mirrorsOwner.trackMirrorACLs(b.TrackMirrorAcls)
	case *statepb.Command_UpdateWatchedTopics:
		return s.mirrorsOwner.updateWatchedTopics(b.UpdateWatchedTopics)

	case *statepb.Command_SetBackupState:
		return s.backupOwner.setBackupState(b.SetBackupState)
	case *statepb.Command_CommitTiers:
		return s.backupOwner.commitTiers(b.CommitTiers)
	case *statepb.Command_AdvanceTierStarts:
		return s.backupOwner.advanceTierStarts(b.AdvanceTierStarts)
	case *statepb.Command_RestoreBackup:
		return s.backupOwner.restoreBackup(b.RestoreBackup)
	case *statepb.Command_AllowRestoreGaps:
		return s.backupOwner.allowRestoreGaps(b.AllowRestoreGaps)
	case *statepb.Command_RecordRestoreGap:
		return s.backupOwner.recordRestoreGap(b.RecordRestoreGap)
	case *statepb.Command_ReplicasRestored:
		return s.backupOwner.replicasRestored(b.ReplicasRestored)

	case *statepb.Command_RecordChanges:
		return s.auditOwner.recordChanges(b.RecordChanges)
	}
	// Only the build for upgrade tests knows a further command (level_next.go).
	if r := s.clusterOwner.nextLevel(c); r != nil {
		return r
	}
	panic(newer("entry %d (term %d) has a command that this build does not know (it serves feature levels %d to %d)",
		s.index, s.term, MinLevel, MaxLevel))
}
