package broker

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// right is what an API wants of a client. It takes out of the request what the client may not do, and returns how the answer is completed (nil: it
// is whole). nothing says that no part of the request is left: its handler is not asked.
type right func(ctx context.Context, a *asker, req kmsg.Request) (complete func(kmsg.Response), nothing bool)

// rights has a row for each API. One without a row is not served where there is an authorizer. The operations are those of kafka.server.KafkaApis.
var rights = map[int16]right{
	produceKey: produceRight,
	1:          free, // fetchNamed looks itself: a session has more partitions than its request, and a long poll is looked at again before it is answered
	2: eachOf(func(r *kmsg.ListOffsetsRequest) *[]kmsg.ListOffsetsRequestTopic { return &r.Topics },
		func(a *asker, _ *kmsg.ListOffsetsRequest, t *kmsg.ListOffsetsRequestTopic) int16 {
			return a.refuses(need{acl.Describe, acl.Topic, t.Topic})
		}, func(resp *kmsg.ListOffsetsResponse, t *kmsg.ListOffsetsRequestTopic, code int16) {
			out := kmsg.NewListOffsetsResponseTopic()
			out.Topic = t.Topic
			for i := range t.Partitions {
				p := kmsg.NewListOffsetsResponseTopicPartition()
				p.Partition, p.ErrorCode = t.Partitions[i].Partition, code
				out.Partitions = append(out.Partitions, p)
			}
			resp.Topics = append(resp.Topics, out)
		}),
	3: metadataRight,
	8: eachOf(func(r *kmsg.OffsetCommitRequest) *[]kmsg.OffsetCommitRequestTopic { return &r.Topics },
		func(a *asker, r *kmsg.OffsetCommitRequest, t *kmsg.OffsetCommitRequestTopic) int16 {
			if code := a.refuses(need{acl.Read, acl.Group, r.Group}); code != 0 {
				return code
			}
			return a.refusesTopic(acl.Read, t.Topic, t.TopicID, r.Version >= 10)
		}, func(resp *kmsg.OffsetCommitResponse, t *kmsg.OffsetCommitRequestTopic, code int16) {
			out := kmsg.NewOffsetCommitResponseTopic()
			out.Topic, out.TopicID = t.Topic, t.TopicID
			for i := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: t.Partitions[i].Partition, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, out)
		}),
	9:  offsetFetchRight,
	10: findCoordinatorRight,
	11: parked(func(a *asker, r *kmsg.JoinGroupRequest) int16 { return a.refuses(need{acl.Read, acl.Group, r.Group}) },
		func(r *kmsg.JoinGroupRequest, resp *kmsg.JoinGroupResponse, code int16) {
			resp.ErrorCode, resp.Generation, resp.MemberID = code, -1, r.MemberID
			if r.Version < 7 {
				resp.Protocol = new(string)
			}
		}),
	12: whole(func(a *asker, r *kmsg.HeartbeatRequest) int16 { return a.refuses(need{acl.Read, acl.Group, r.Group}) },
		func(_ *kmsg.HeartbeatRequest, resp *kmsg.HeartbeatResponse, code int16) { resp.ErrorCode = code }),
	13: whole(func(a *asker, r *kmsg.LeaveGroupRequest) int16 { return a.refuses(need{acl.Read, acl.Group, r.Group}) },
		func(_ *kmsg.LeaveGroupRequest, resp *kmsg.LeaveGroupResponse, code int16) { resp.ErrorCode = code }),
	14: parked(func(a *asker, r *kmsg.SyncGroupRequest) int16 { return a.refuses(need{acl.Read, acl.Group, r.Group}) },
		func(_ *kmsg.SyncGroupRequest, resp *kmsg.SyncGroupResponse, code int16) { resp.ErrorCode = code }),
	15: both(eachOf(func(r *kmsg.DescribeGroupsRequest) *[]string { return &r.Groups },
		func(a *asker, _ *kmsg.DescribeGroupsRequest, g *string) int16 {
			return a.refuses(need{acl.Describe, acl.Group, *g})
		},
		func(resp *kmsg.DescribeGroupsResponse, g *string, code int16) {
			out := kmsg.NewDescribeGroupsResponseGroup()
			out.Group, out.ErrorCode, out.AuthorizedOperations = *g, code, notAsked
			resp.Groups = append(resp.Groups, out)
		}), shown(func(a *asker, resp *kmsg.DescribeGroupsResponse) {
		for i := range resp.Groups {
			g := &resp.Groups[i]
			g.AuthorizedOperations = a.operations(g.AuthorizedOperations, acl.Group, g.Group)
		}
	})),
	16: shown(func(a *asker, resp *kmsg.ListGroupsResponse) {
		if !a.can(onCluster(acl.Describe)) {
			resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !a.can(need{acl.Describe, acl.Group, g.Group}) })
		}
	}),
	saslHandshakeKey: free,
	apiVersionsKey:   free,
	19: both(eachOf(func(r *kmsg.CreateTopicsRequest) *[]kmsg.CreateTopicsRequestTopic { return &r.Topics },
		func(a *asker, _ *kmsg.CreateTopicsRequest, t *kmsg.CreateTopicsRequestTopic) int16 {
			return a.refusesNewTopic(t.Topic)
		},
		func(resp *kmsg.CreateTopicsResponse, t *kmsg.CreateTopicsRequestTopic, code int16) {
			out := kmsg.NewCreateTopicsResponseTopic()
			out.Topic, out.ErrorCode, out.NumPartitions, out.ReplicationFactor = t.Topic, code, -1, -1
			resp.Topics = append(resp.Topics, out)
		}), shown(func(a *asker, resp *kmsg.CreateTopicsResponse) {
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.ErrorCode == 0 && !a.can(need{acl.DescribeConfigs, acl.Topic, t.Topic}) {
				t.ConfigErrorCode, t.Configs, t.NumPartitions, t.ReplicationFactor = kerr.TopicAuthorizationFailed.Code, nil, -1, -1
			}
		}
	})),
	20: both(eachOf(func(r *kmsg.DeleteTopicsRequest) *[]string { return &r.TopicNames },
		func(a *asker, _ *kmsg.DeleteTopicsRequest, t *string) int16 {
			return a.refuses(need{acl.Delete, acl.Topic, *t})
		},
		func(resp *kmsg.DeleteTopicsResponse, t *string, code int16) {
			resp.Topics = append(resp.Topics, kmsg.DeleteTopicsResponseTopic{Topic: t, ErrorCode: code})
		}), eachOf(func(r *kmsg.DeleteTopicsRequest) *[]kmsg.DeleteTopicsRequestTopic { return &r.Topics },
		func(a *asker, _ *kmsg.DeleteTopicsRequest, t *kmsg.DeleteTopicsRequestTopic) int16 {
			if t.Topic != nil {
				return a.refuses(need{acl.Delete, acl.Topic, *t.Topic})
			}
			return a.refusesTopic(acl.Delete, "", t.TopicID, true)
		}, func(resp *kmsg.DeleteTopicsResponse, t *kmsg.DeleteTopicsRequestTopic, code int16) {
			resp.Topics = append(resp.Topics, kmsg.DeleteTopicsResponseTopic{Topic: t.Topic, TopicID: t.TopicID, ErrorCode: code})
		})),
	21: eachOf(func(r *kmsg.DeleteRecordsRequest) *[]kmsg.DeleteRecordsRequestTopic { return &r.Topics },
		func(a *asker, _ *kmsg.DeleteRecordsRequest, t *kmsg.DeleteRecordsRequestTopic) int16 {
			return a.refuses(need{acl.Delete, acl.Topic, t.Topic})
		}, func(resp *kmsg.DeleteRecordsResponse, t *kmsg.DeleteRecordsRequestTopic, code int16) {
			out := kmsg.NewDeleteRecordsResponseTopic()
			out.Topic = t.Topic
			for i := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.DeleteRecordsResponseTopicPartition{Partition: t.Partitions[i].Partition, LowWatermark: -1, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, out)
		}),
	22: whole(func(a *asker, r *kmsg.InitProducerIDRequest) int16 {
		switch {
		case r.TransactionalID != nil:
			return a.refuses(need{acl.Write, acl.TransactionalID, *r.TransactionalID})
		case a.cfg.Authorizer.AllowedSomewhere(a.rules, a.who, acl.Write, acl.Topic):
			return 0
		}
		return a.refuses(onCluster(acl.IdempotentWrite))
	}, func(_ *kmsg.InitProducerIDRequest, resp *kmsg.InitProducerIDResponse, code int16) {
		resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = code, -1, -1
	}),
	23: eachOf(func(r *kmsg.OffsetForLeaderEpochRequest) *[]kmsg.OffsetForLeaderEpochRequestTopic { return &r.Topics },
		func(a *asker, _ *kmsg.OffsetForLeaderEpochRequest, t *kmsg.OffsetForLeaderEpochRequestTopic) int16 {
			if a.can(onCluster(acl.ClusterAction)) {
				return 0
			}
			return a.refuses(need{acl.Describe, acl.Topic, t.Topic})
		}, func(resp *kmsg.OffsetForLeaderEpochResponse, t *kmsg.OffsetForLeaderEpochRequestTopic, code int16) {
			out := kmsg.NewOffsetForLeaderEpochResponseTopic()
			out.Topic = t.Topic
			for i := range t.Partitions {
				p := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
				p.Partition, p.ErrorCode = t.Partitions[i].Partition, code
				out.Partitions = append(out.Partitions, p)
			}
			resp.Topics = append(resp.Topics, out)
		}),
	24: addPartitionsRight,
	25: whole(func(a *asker, r *kmsg.AddOffsetsToTxnRequest) int16 {
		return a.refuses(need{acl.Write, acl.TransactionalID, r.TransactionalID}, need{acl.Read, acl.Group, r.Group})
	}, func(_ *kmsg.AddOffsetsToTxnRequest, resp *kmsg.AddOffsetsToTxnResponse, code int16) {
		resp.ErrorCode = code
	}),
	26: whole(func(a *asker, r *kmsg.EndTxnRequest) int16 {
		return a.refuses(need{acl.Write, acl.TransactionalID, r.TransactionalID})
	}, func(_ *kmsg.EndTxnRequest, resp *kmsg.EndTxnResponse, code int16) {
		resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = code, -1, -1
	}),
	27: whole(func(a *asker, _ *kmsg.WriteTxnMarkersRequest) int16 {
		if a.can(onCluster(acl.ClusterAction)) {
			return 0
		}
		return a.refuses(onCluster(acl.Alter))
	}, func(r *kmsg.WriteTxnMarkersRequest, resp *kmsg.WriteTxnMarkersResponse, code int16) {
		for i := range r.Markers {
			out := kmsg.NewWriteTxnMarkersResponseMarker()
			out.ProducerID = r.Markers[i].ProducerID
			for _, t := range r.Markers[i].Topics {
				ot := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
				for _, p := range t.Partitions {
					ot.Partitions = append(ot.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: code})
				}
				out.Topics = append(out.Topics, ot)
			}
			resp.Markers = append(resp.Markers, out)
		}
	}),
	28: eachOf(func(r *kmsg.TxnOffsetCommitRequest) *[]kmsg.TxnOffsetCommitRequestTopic { return &r.Topics },
		func(a *asker, r *kmsg.TxnOffsetCommitRequest, t *kmsg.TxnOffsetCommitRequestTopic) int16 {
			if code := a.refuses(need{acl.Write, acl.TransactionalID, r.TransactionalID}, need{acl.Read, acl.Group, r.Group}); code != 0 {
				return code
			}
			return a.refusesTopic(acl.Read, t.Topic, t.TopicID, r.Version >= 6)
		}, func(resp *kmsg.TxnOffsetCommitResponse, t *kmsg.TxnOffsetCommitRequestTopic, code int16) {
			out := kmsg.NewTxnOffsetCommitResponseTopic()
			out.Topic, out.TopicID = t.Topic, t.TopicID
			for i := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: t.Partitions[i].Partition, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, out)
		}),
	29: whole(func(a *asker, _ *kmsg.DescribeACLsRequest) int16 { return a.refuses(onCluster(acl.Describe)) },
		func(_ *kmsg.DescribeACLsRequest, resp *kmsg.DescribeACLsResponse, code int16) { resp.ErrorCode = code }),
	30: whole(func(a *asker, _ *kmsg.CreateACLsRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
		func(r *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse, code int16) {
			for range r.Creations {
				resp.Results = append(resp.Results, kmsg.CreateACLsResponseResult{ErrorCode: code})
			}
		}),
	31: whole(func(a *asker, _ *kmsg.DeleteACLsRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
		func(r *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse, code int16) {
			for range r.Filters {
				resp.Results = append(resp.Results, kmsg.DeleteACLsResponseResult{ErrorCode: code})
			}
		}),
	32: eachOf(func(r *kmsg.DescribeConfigsRequest) *[]kmsg.DescribeConfigsRequestResource { return &r.Resources },
		func(a *asker, _ *kmsg.DescribeConfigsRequest, r *kmsg.DescribeConfigsRequestResource) int16 {
			return a.refuses(configNeed(acl.DescribeConfigs, r.ResourceType, r.ResourceName))
		}, func(resp *kmsg.DescribeConfigsResponse, r *kmsg.DescribeConfigsRequestResource, code int16) {
			out := kmsg.NewDescribeConfigsResponseResource()
			out.ResourceType, out.ResourceName, out.ErrorCode = r.ResourceType, r.ResourceName, code
			resp.Resources = append(resp.Resources, out)
		}),
	33: eachOf(func(r *kmsg.AlterConfigsRequest) *[]kmsg.AlterConfigsRequestResource { return &r.Resources },
		func(a *asker, _ *kmsg.AlterConfigsRequest, r *kmsg.AlterConfigsRequestResource) int16 {
			return a.refuses(configNeed(acl.AlterConfigs, r.ResourceType, r.ResourceName))
		}, func(resp *kmsg.AlterConfigsResponse, r *kmsg.AlterConfigsRequestResource, code int16) {
			out := kmsg.NewAlterConfigsResponseResource()
			out.ResourceType, out.ResourceName, out.ErrorCode = r.ResourceType, r.ResourceName, code
			resp.Resources = append(resp.Resources, out)
		}),
	34: whole(func(a *asker, _ *kmsg.AlterReplicaLogDirsRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
		func(req *kmsg.AlterReplicaLogDirsRequest, resp *kmsg.AlterReplicaLogDirsResponse, code int16) {
			resp.Topics = answerLogDirs(req, func(string, int32, string) int16 { return code }).Topics
		}),
	35: whole(func(a *asker, _ *kmsg.DescribeLogDirsRequest) int16 { return a.refuses(onCluster(acl.Describe)) },
		func(_ *kmsg.DescribeLogDirsRequest, resp *kmsg.DescribeLogDirsResponse, code int16) {
			resp.ErrorCode = code
		}),
	saslAuthenticateKey: free,
	37: eachOf(func(r *kmsg.CreatePartitionsRequest) *[]kmsg.CreatePartitionsRequestTopic { return &r.Topics },
		func(a *asker, _ *kmsg.CreatePartitionsRequest, t *kmsg.CreatePartitionsRequestTopic) int16 {
			return a.refuses(need{acl.Alter, acl.Topic, t.Topic})
		}, func(resp *kmsg.CreatePartitionsResponse, t *kmsg.CreatePartitionsRequestTopic, code int16) {
			resp.Topics = append(resp.Topics, kmsg.CreatePartitionsResponseTopic{Topic: t.Topic, ErrorCode: code})
		}),
	38: whole(func(a *asker, r *kmsg.CreateDelegationTokenRequest) int16 {
		if owner := ownerOf(a.who.Principal, r); a.c.delegates && owner != a.who.Principal {
			return a.refuses(need{acl.CreateTokens, acl.User, owner})
		}
		return 0
	}, func(r *kmsg.CreateDelegationTokenRequest, resp *kmsg.CreateDelegationTokenResponse, code int16) {
		resp.ErrorCode, resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp, resp.HMAC = code, -1, -1, -1, []byte{}
		resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(ownerOf("", r), ":")
	}),
	39: free, // a token is changed by those whom it belongs to
	40: free,
	41: free, // looks itself, at each token
	42: eachOf(func(r *kmsg.DeleteGroupsRequest) *[]string { return &r.Groups },
		func(a *asker, _ *kmsg.DeleteGroupsRequest, g *string) int16 {
			return a.refuses(need{acl.Delete, acl.Group, *g})
		},
		func(resp *kmsg.DeleteGroupsResponse, g *string, code int16) {
			resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: *g, ErrorCode: code})
		}),
	43: whole(func(a *asker, _ *kmsg.ElectLeadersRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
		func(r *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse, code int16) {
			resp.ErrorCode = code
			for _, t := range r.Topics {
				out := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
				for _, p := range t.Partitions {
					out.Partitions = append(out.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: p, ErrorCode: code})
				}
				resp.Topics = append(resp.Topics, out)
			}
		}),
	44: eachOf(func(r *kmsg.IncrementalAlterConfigsRequest) *[]kmsg.IncrementalAlterConfigsRequestResource {
		return &r.Resources
	},
		func(a *asker, _ *kmsg.IncrementalAlterConfigsRequest, r *kmsg.IncrementalAlterConfigsRequestResource) int16 {
			return a.refuses(configNeed(acl.AlterConfigs, r.ResourceType, r.ResourceName))
		}, func(resp *kmsg.IncrementalAlterConfigsResponse, r *kmsg.IncrementalAlterConfigsRequestResource, code int16) {
			out := kmsg.NewIncrementalAlterConfigsResponseResource()
			out.ResourceType, out.ResourceName, out.ErrorCode = r.ResourceType, r.ResourceName, code
			resp.Resources = append(resp.Resources, out)
		}),
	45: whole(func(a *asker, _ *kmsg.AlterPartitionAssignmentsRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
		func(r *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse, code int16) {
			resp.ErrorCode = code
		}),
	46: whole(func(a *asker, _ *kmsg.ListPartitionReassignmentsRequest) int16 {
		return a.refuses(onCluster(acl.Describe))
	},
		func(_ *kmsg.ListPartitionReassignmentsRequest, resp *kmsg.ListPartitionReassignmentsResponse, code int16) {
			resp.ErrorCode = code
		}),
	47: both(whole(func(a *asker, r *kmsg.OffsetDeleteRequest) int16 {
		return a.refuses(need{acl.Delete, acl.Group, r.Group})
	},
		func(_ *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse, code int16) { resp.ErrorCode = code }),
		eachOf(func(r *kmsg.OffsetDeleteRequest) *[]kmsg.OffsetDeleteRequestTopic { return &r.Topics },
			func(a *asker, _ *kmsg.OffsetDeleteRequest, t *kmsg.OffsetDeleteRequestTopic) int16 {
				return a.refuses(need{acl.Read, acl.Topic, t.Topic})
			}, func(resp *kmsg.OffsetDeleteResponse, t *kmsg.OffsetDeleteRequestTopic, code int16) {
				out := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
				for _, p := range t.Partitions {
					out.Partitions = append(out.Partitions, kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
				}
				resp.Topics = append(resp.Topics, out)
			})),
	48: whole(func(a *asker, _ *kmsg.DescribeClientQuotasRequest) int16 {
		return a.refuses(onCluster(acl.DescribeConfigs))
	},
		func(_ *kmsg.DescribeClientQuotasRequest, resp *kmsg.DescribeClientQuotasResponse, code int16) {
			resp.ErrorCode = code
		}),
	49: whole(func(a *asker, _ *kmsg.AlterClientQuotasRequest) int16 { return a.refuses(onCluster(acl.AlterConfigs)) },
		func(r *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse, code int16) {
			for _, e := range r.Entries {
				out := kmsg.NewAlterClientQuotasResponseEntry()
				out.ErrorCode = code
				for _, p := range e.Entity {
					out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: p.Type, Name: p.Name})
				}
				resp.Entries = append(resp.Entries, out)
			}
		}),
	50: whole(func(a *asker, _ *kmsg.DescribeUserSCRAMCredentialsRequest) int16 {
		return a.refuses(onCluster(acl.Describe))
	},
		func(_ *kmsg.DescribeUserSCRAMCredentialsRequest, resp *kmsg.DescribeUserSCRAMCredentialsResponse, code int16) {
			resp.ErrorCode = code
		}),
	51: whole(func(a *asker, _ *kmsg.AlterUserSCRAMCredentialsRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
		func(r *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse, code int16) {
			var users []string
			for _, u := range r.Deletions {
				users = append(users, u.Name)
			}
			for _, u := range r.Upsertions {
				users = append(users, u.Name)
			}
			slices.Sort(users)
			for _, u := range slices.Compact(users) {
				resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: u, ErrorCode: code})
			}
		}),
	55: whole(func(a *asker, _ *kmsg.DescribeQuorumRequest) int16 { return a.refuses(onCluster(acl.Describe)) },
		func(_ *kmsg.DescribeQuorumRequest, resp *kmsg.DescribeQuorumResponse, code int16) {
			resp.ErrorCode = code
		}),
	57: whole(func(a *asker, _ *kmsg.UpdateFeaturesRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
		func(_ *kmsg.UpdateFeaturesRequest, resp *kmsg.UpdateFeaturesResponse, code int16) {
			resp.ErrorCode = code
		}),
	60: shown(func(a *asker, resp *kmsg.DescribeClusterResponse) {
		resp.ClusterAuthorizedOperations = a.clusterOperations(resp.ClusterAuthorizedOperations)
	}),
	61: eachOf(func(r *kmsg.DescribeProducersRequest) *[]kmsg.DescribeProducersRequestTopic { return &r.Topics },
		func(a *asker, _ *kmsg.DescribeProducersRequest, t *kmsg.DescribeProducersRequestTopic) int16 {
			return a.refuses(need{acl.Read, acl.Topic, t.Topic})
		}, func(resp *kmsg.DescribeProducersResponse, t *kmsg.DescribeProducersRequestTopic, code int16) {
			out := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.DescribeProducersResponseTopicPartition{Partition: p, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, out)
		}),
	64: whole(func(a *asker, _ *kmsg.UnregisterBrokerRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
		func(_ *kmsg.UnregisterBrokerRequest, resp *kmsg.UnregisterBrokerResponse, code int16) {
			resp.ErrorCode = code
		}),
	65: both(eachOf(func(r *kmsg.DescribeTransactionsRequest) *[]string { return &r.TransactionalIDs },
		func(a *asker, _ *kmsg.DescribeTransactionsRequest, name *string) int16 {
			return a.refuses(need{acl.Describe, acl.TransactionalID, *name})
		}, func(resp *kmsg.DescribeTransactionsResponse, name *string, code int16) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: *name, ErrorCode: code})
		}), shown(func(a *asker, resp *kmsg.DescribeTransactionsResponse) {
		for i := range resp.TransactionStates {
			t := &resp.TransactionStates[i]
			t.Topics = slices.DeleteFunc(t.Topics, func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
				return !a.can(need{acl.Describe, acl.Topic, t.Topic})
			})
		}
	})),
	66: free, // looks itself, at each id
	68: whole(func(a *asker, r *kmsg.ConsumerGroupHeartbeatRequest) int16 {
		needs := []need{{acl.Read, acl.Group, r.Group}}
		for _, t := range r.SubscribedTopicNames {
			needs = append(needs, need{acl.Describe, acl.Topic, t})
		}
		return a.refuses(needs...)
	}, func(_ *kmsg.ConsumerGroupHeartbeatRequest, resp *kmsg.ConsumerGroupHeartbeatResponse, code int16) {
		resp.ErrorCode = code
	}),
	69: both(eachOf(func(r *kmsg.ConsumerGroupDescribeRequest) *[]string { return &r.Groups },
		func(a *asker, _ *kmsg.ConsumerGroupDescribeRequest, g *string) int16 {
			return a.refuses(need{acl.Describe, acl.Group, *g})
		},
		func(resp *kmsg.ConsumerGroupDescribeResponse, g *string, code int16) {
			out := kmsg.NewConsumerGroupDescribeResponseGroup()
			out.Group, out.ErrorCode = *g, code
			resp.Groups = append(resp.Groups, out)
		}), shown(showConsumerGroups)),
	71: free, // clients of any user tell how they fare
	72: free,
	74: whole(func(a *asker, _ *kmsg.ListConfigResourcesRequest) int16 {
		return a.refuses(onCluster(acl.DescribeConfigs))
	},
		func(_ *kmsg.ListConfigResourcesRequest, resp *kmsg.ListConfigResourcesResponse, code int16) {
			resp.ErrorCode = code
		}),
	75: describeTopicPartitionsRight,
	76: whole(func(a *asker, r *kmsg.ShareGroupHeartbeatRequest) int16 {
		needs := []need{{acl.Read, acl.Group, r.GroupID}}
		for _, t := range r.SubscribedTopicNames {
			needs = append(needs, need{acl.Describe, acl.Topic, t})
		}
		return a.refuses(needs...)
	}, func(_ *kmsg.ShareGroupHeartbeatRequest, resp *kmsg.ShareGroupHeartbeatResponse, code int16) {
		resp.ErrorCode = code
	}),
	77: both(eachOf(func(r *kmsg.ShareGroupDescribeRequest) *[]string { return &r.GroupIDs },
		func(a *asker, _ *kmsg.ShareGroupDescribeRequest, g *string) int16 {
			return a.refuses(need{acl.Describe, acl.Group, *g})
		},
		func(resp *kmsg.ShareGroupDescribeResponse, g *string, code int16) {
			out := kmsg.NewShareGroupDescribeResponseGroup()
			out.GroupID, out.ErrorCode = *g, code
			resp.Groups = append(resp.Groups, out)
		}), shown(showShareGroups)),
	78: free, // its handler looks itself, for as Fetch's its session has more partitions than its request
	79: free, // likewise
	88: whole(func(a *asker, r *kmsg.StreamsGroupHeartbeatRequest) int16 { // topics that its coordinator finds missing are made for those who may create them
		needs := []need{{acl.Read, acl.Group, r.Group}}
		if r.Topology != nil {
			for _, t := range topicsOf(r.Topology) {
				needs = append(needs, need{acl.Describe, acl.Topic, t})
			}
		}
		return a.refuses(needs...)
	}, func(_ *kmsg.StreamsGroupHeartbeatRequest, resp *kmsg.StreamsGroupHeartbeatResponse, code int16) {
		resp.ErrorCode = code
	}),
	89: both(eachOf(func(r *kmsg.StreamsGroupDescribeRequest) *[]string { return &r.Groups },
		func(a *asker, _ *kmsg.StreamsGroupDescribeRequest, g *string) int16 {
			return a.refuses(need{acl.Describe, acl.Group, *g})
		},
		func(resp *kmsg.StreamsGroupDescribeResponse, g *string, code int16) {
			out := kmsg.NewStreamsGroupDescribeResponseGroup()
			out.Group, out.ErrorCode = *g, code
			resp.Groups = append(resp.Groups, out)
		}), shown(showStreamsGroups)),
	90: shareOffsetsRight,
	91: both(whole(func(a *asker, r *kmsg.AlterShareGroupOffsetsRequest) int16 {
		return a.refuses(need{acl.Read, acl.Group, r.GroupID})
	},
		func(_ *kmsg.AlterShareGroupOffsetsRequest, resp *kmsg.AlterShareGroupOffsetsResponse, code int16) {
			resp.ErrorCode = code
		}),
		unlessRefused(func(r *kmsg.AlterShareGroupOffsetsResponse) int16 { return r.ErrorCode }, eachOf(func(r *kmsg.AlterShareGroupOffsetsRequest) *[]kmsg.AlterShareGroupOffsetsRequestTopic {
			return &r.Topics
		},
			func(a *asker, _ *kmsg.AlterShareGroupOffsetsRequest, t *kmsg.AlterShareGroupOffsetsRequestTopic) int16 {
				return a.refuses(need{acl.Read, acl.Topic, t.Topic})
			},
			func(resp *kmsg.AlterShareGroupOffsetsResponse, t *kmsg.AlterShareGroupOffsetsRequestTopic, code int16) {
				out := kmsg.NewAlterShareGroupOffsetsResponseTopic()
				out.Topic = t.Topic
				for _, p := range t.Partitions {
					out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
				}
				resp.Topics = append(resp.Topics, out)
			}))),
	92: both(whole(func(a *asker, r *kmsg.DeleteShareGroupOffsetsRequest) int16 {
		return a.refuses(need{acl.Delete, acl.Group, r.GroupID})
	},
		func(_ *kmsg.DeleteShareGroupOffsetsRequest, resp *kmsg.DeleteShareGroupOffsetsResponse, code int16) {
			resp.ErrorCode = code
		}),
		unlessRefused(func(r *kmsg.DeleteShareGroupOffsetsResponse) int16 { return r.ErrorCode }, eachOf(func(r *kmsg.DeleteShareGroupOffsetsRequest) *[]kmsg.DeleteShareGroupOffsetsRequestTopic {
			return &r.Topics
		},
			func(a *asker, _ *kmsg.DeleteShareGroupOffsetsRequest, t *kmsg.DeleteShareGroupOffsetsRequestTopic) int16 {
				return a.refuses(need{acl.Read, acl.Topic, t.Topic})
			},
			func(resp *kmsg.DeleteShareGroupOffsetsResponse, t *kmsg.DeleteShareGroupOffsetsRequestTopic, code int16) {
				resp.Topics = append(resp.Topics, kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic, ErrorCode: code})
			}))),
	93: whole(func(a *asker, r *kmsg.StreamsGroupTopologyDescriptionUpdateRequest) int16 {
		return a.refuses(need{acl.Read, acl.Group, r.Group})
	}, func(_ *kmsg.StreamsGroupTopologyDescriptionUpdateRequest, resp *kmsg.StreamsGroupTopologyDescriptionUpdateResponse, code int16) {
		resp.ErrorCode = code
	}),
	94: whole(func(a *asker, _ *kmsg.UnregisterControllerRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
		func(_ *kmsg.UnregisterControllerRequest, resp *kmsg.UnregisterControllerResponse, code int16) {
			resp.ErrorCode = code
		}),
}

// free is for what everybody may ask.
func free(context.Context, *asker, kmsg.Request) (func(kmsg.Response), bool) { return nil, false }

// whole is for requests that are carried out or refused as one. missing returns the error, 0 for none.
func whole[R kmsg.Request, S kmsg.Response](missing func(*asker, R) int16, refuse func(R, S, int16)) right {
	return func(_ context.Context, a *asker, req kmsg.Request) (func(kmsg.Response), bool) {
		code := missing(a, req.(R))
		if code == 0 {
			return nil, false
		}
		return func(resp kmsg.Response) { refuse(req.(R), resp.(S), code) }, true
	}
}

// parked is whole for requests that may wait for minutes: the right is looked at again before they are answered.
func parked[R kmsg.Request, T any, S interface {
	*T
	kmsg.Response
}](missing func(*asker, R) int16, refuse func(R, S, int16)) right {
	return func(_ context.Context, a *asker, req kmsg.Request) (func(kmsg.Response), bool) {
		r := req.(R)
		if code := missing(a, r); code != 0 {
			return func(resp kmsg.Response) { refuse(r, resp.(S), code) }, true
		}
		return func(resp kmsg.Response) {
			if code := missing(a.asker(a.c), r); code != 0 {
				*resp.(S) = *r.ResponseKind().(S) // nothing of the answer is told
				refuse(r, resp.(S), code)
			}
		}, false
	}
}

// eachOf is for requests with a list whose items are judged one by one. Those that are refused are answered after the others.
func eachOf[R kmsg.Request, S kmsg.Response, E any](list func(R) *[]E, missing func(*asker, R, *E) int16, refuse func(S, *E, int16)) right {
	return func(_ context.Context, a *asker, req kmsg.Request) (func(kmsg.Response), bool) {
		items := list(req.(R))
		left, refused := judge(*items, func(e *E) int16 { return missing(a, req.(R), e) })
		if len(refused) == 0 {
			return nil, false
		}
		*items = left
		return func(resp kmsg.Response) {
			for i := range refused {
				refuse(resp.(S), &refused[i].item, refused[i].code)
			}
		}, len(left) == 0
	}
}

type refusedItem[E any] struct {
	item E
	code int16
}

// judge takes out of a list what is refused. What is left is never null, which would mean everything to some APIs.
func judge[E any](items []E, missing func(*E) int16) (left []E, refused []refusedItem[E]) {
	for i := range items {
		code := missing(&items[i])
		switch {
		case code != 0 && refused == nil:
			left = append(make([]E, 0, len(items)), items[:i]...)
			fallthrough
		case code != 0:
			refused = append(refused, refusedItem[E]{items[i], code})
		case refused != nil:
			left = append(left, items[i])
		}
	}
	if refused == nil {
		return items, nil
	}
	return left, refused
}

// shown is for answers that leave out what the client may not see.
func shown[S kmsg.Response](show func(*asker, S)) right {
	return func(_ context.Context, a *asker, _ kmsg.Request) (func(kmsg.Response), bool) {
		return func(resp kmsg.Response) { show(a, resp.(S)) }, false
	}
}

// unlessRefused is for answers that have either an error of the whole request, which goes before, or one of each part.
func unlessRefused[S kmsg.Response](code func(S) int16, parts right) right {
	return func(ctx context.Context, a *asker, req kmsg.Request) (func(kmsg.Response), bool) {
		complete, _ := parts(ctx, a, req)
		return func(resp kmsg.Response) {
			if code(resp.(S)) == 0 {
				completed(complete, resp)
			}
		}, false
	}
}

// both wants one right after the other.
func both(first, second right) right {
	return func(ctx context.Context, a *asker, req kmsg.Request) (func(kmsg.Response), bool) {
		one, nothing := first(ctx, a, req)
		if nothing {
			return one, true
		}
		two, nothing := second(ctx, a, req)
		return func(resp kmsg.Response) { completed(one, completed(two, resp)) }, nothing
	}
}

// refusesTopic judges a topic that a request names by its id, or before that by its name. What is unknown now may be known when the handler looks: it
// is refused too.
func (a *asker) refusesTopic(op kmsg.ACLOperation, name string, id [16]byte, byID bool) int16 {
	if byID {
		t, ok := a.deps.Views.View().TopicByID(id)
		if !ok {
			return kerr.UnknownTopicID.Code
		}
		name = t.Name
	}
	return a.refuses(need{op, acl.Topic, name})
}

// refusesNewTopic judges who makes a topic: the right to make any is one to the cluster.
func (a *asker) refusesNewTopic(name string) int16 {
	if a.can(onCluster(acl.Create)) {
		return 0
	}
	return a.refuses(need{acl.Create, acl.Topic, name})
}

func (a *asker) clusterOperations(some int32) int32 {
	if some != notAsked && !a.can(onCluster(acl.Describe)) {
		return 0
	}
	return a.operations(some, acl.Cluster, acl.ClusterName)
}

func configNeed(op kmsg.ACLOperation, typ kmsg.ConfigResourceType, name string) need {
	switch typ {
	case kmsg.ConfigResourceTypeTopic:
		return need{op, acl.Topic, name}
	case kmsg.ConfigResourceTypeGroupConfig:
		return need{op, acl.Group, name}
	}
	return onCluster(op)
}

func produceRight(ctx context.Context, a *asker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.ProduceRequest)
	if req.Version >= 13 {
		a.nameTopics(ctx, req.Topics)
	}
	left, refused := judge(req.Topics, func(t *kmsg.ProduceRequestTopic) int16 {
		if req.TransactionID != nil {
			if code := a.refuses(need{acl.Write, acl.TransactionalID, *req.TransactionID}); code != 0 {
				return code
			}
		}
		return a.refusesTopic(acl.Write, t.Topic, t.TopicID, req.Version >= 13)
	})
	if refused == nil {
		return nil, false
	}
	for i := range refused {
		dropRecords([]kmsg.ProduceRequestTopic{refused[i].item})
	}
	req.Topics = left
	return func(resp kmsg.Response) {
		if req.Acks == 0 { // there is no answer, so the end of the connection is all that the producer can notice
			a.c.hangUp = "Produce request with acks=0 rejected: the client is not authorized, or the topic does not exist"
			return
		}
		for i := range refused {
			t := &refused[i].item
			out := kmsg.NewProduceResponseTopic()
			out.Topic, out.TopicID = t.Topic, t.TopicID
			for j := range t.Partitions {
				p := kmsg.NewProduceResponseTopicPartition()
				p.Partition, p.ErrorCode, p.BaseOffset, p.LogAppendTime, p.LogStartOffset = t.Partitions[j].Partition, refused[i].code, -1, -1, -1
				out.Partitions = append(out.Partitions, p)
			}
			r := resp.(*kmsg.ProduceResponse)
			r.Topics = append(r.Topics, out)
		}
	}, false
}

// metadataRight: a topic that one may see and that is not there is made only for those who may do that.
func metadataRight(_ context.Context, a *asker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.MetadataRequest)
	v := a.deps.Views.View()
	all := asksForAll(req)
	left, refused := judge(req.Topics, func(t *kmsg.MetadataRequestTopic) int16 {
		if t.Topic == nil {
			return a.refusesTopic(acl.Describe, "", t.TopicID, true)
		}
		code := a.refuses(need{acl.Describe, acl.Topic, *t.Topic})
		if _, ok := v.Topic(*t.Topic); code == 0 && !ok && (a.mayCreate(req) || state.InternalTopic(*t.Topic)) {
			code = a.refusesNewTopic(*t.Topic)
		}
		return code
	})
	req.Topics = left
	none := !all && len(left) == 0 // which in v0 would mean all
	return func(response kmsg.Response) {
		resp := response.(*kmsg.MetadataResponse)
		if none {
			resp.Topics = resp.Topics[:0]
		}
		resp.AuthorizedOperations = a.clusterOperations(resp.AuthorizedOperations)
		if all {
			resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return !a.can(need{acl.Describe, acl.Topic, *t.Topic}) })
		}
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.Topic != nil {
				t.AuthorizedOperations = a.operations(t.AuthorizedOperations, acl.Topic, *t.Topic)
			}
		}
		for i := range refused {
			out := kmsg.NewMetadataResponseTopic()
			out.Topic, out.TopicID, out.ErrorCode = refused[i].item.Topic, refused[i].item.TopicID, refused[i].code
			out.Partitions = []kmsg.MetadataResponseTopicPartition{}
			resp.Topics = append(resp.Topics, out)
		}
	}, false
}

func findCoordinatorRight(_ context.Context, a *asker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.FindCoordinatorRequest)
	typ := acl.Group
	if req.CoordinatorType == 1 {
		typ = acl.TransactionalID
	}
	if req.Version < 4 {
		code := a.refuses(need{acl.Describe, typ, req.CoordinatorKey})
		return func(resp kmsg.Response) {
			if code != 0 {
				r := resp.(*kmsg.FindCoordinatorResponse)
				r.ErrorCode, r.NodeID, r.Port = code, -1, -1
			}
		}, code != 0
	}
	left, refused := judge(req.CoordinatorKeys, func(key *string) int16 { return a.refuses(need{acl.Describe, typ, *key}) })
	req.CoordinatorKeys = left
	return func(resp kmsg.Response) {
		r := resp.(*kmsg.FindCoordinatorResponse)
		for i := range refused {
			r.Coordinators = append(r.Coordinators, kmsg.FindCoordinatorResponseCoordinator{Key: refused[i].item, ErrorCode: refused[i].code, NodeID: -1, Port: -1})
		}
	}, len(left) == 0
}

// addPartitionsRight: a transaction gets all partitions of a request or none.
func addPartitionsRight(_ context.Context, a *asker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.AddPartitionsToTxnRequest)
	left, refused := judge(req.Topics, func(t *kmsg.AddPartitionsToTxnRequestTopic) int16 {
		return a.refuses(need{acl.Write, acl.TransactionalID, req.TransactionalID}, need{acl.Write, acl.Topic, t.Topic})
	})
	if refused == nil {
		return nil, false
	}
	for _, t := range left {
		refused = append(refused, refusedItem[kmsg.AddPartitionsToTxnRequestTopic]{t, kerr.OperationNotAttempted.Code})
	}
	return func(resp kmsg.Response) {
		r := resp.(*kmsg.AddPartitionsToTxnResponse)
		for i := range refused {
			out := kmsg.NewAddPartitionsToTxnResponseTopic()
			out.Topic = refused[i].item.Topic
			for _, n := range refused[i].item.Partitions {
				out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: n, ErrorCode: refused[i].code})
			}
			r.Topics = append(r.Topics, out)
		}
	}, true
}

// showConsumerGroups hides groups that read topics which the client may not see.
func showConsumerGroups(a *asker, resp *kmsg.ConsumerGroupDescribeResponse) {
	for i := range resp.Groups {
		g := &resp.Groups[i]
		g.AuthorizedOperations = a.operations(g.AuthorizedOperations, acl.Group, g.Group)
		hidden := func(topic string) bool { return !a.can(need{acl.Describe, acl.Topic, topic}) }
		if slices.ContainsFunc(g.Members, func(m kmsg.ConsumerGroupDescribeResponseGroupMember) bool {
			assigned := slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions)
			return slices.ContainsFunc(m.SubscribedTopics, hidden) || slices.ContainsFunc(assigned, func(t kmsg.AssignmentTopicPartition) bool { return hidden(t.Topic) })
		}) {
			f := faultOf(kerr.TopicAuthorizationFailed, "the group subscribes to topics that the client is not authorized to describe")
			g.ErrorCode, g.ErrorMessage, g.Members = f.code, f.message(), nil
		}
	}
}

// showShareGroups is showConsumerGroups for share groups.
func showShareGroups(a *asker, resp *kmsg.ShareGroupDescribeResponse) {
	for i := range resp.Groups {
		g := &resp.Groups[i]
		g.AuthorizedOperations = a.operations(g.AuthorizedOperations, acl.Group, g.GroupID)
		hidden := func(topic string) bool { return !a.can(need{acl.Describe, acl.Topic, topic}) }
		if slices.ContainsFunc(g.Members, func(m kmsg.ShareGroupDescribeResponseGroupMember) bool {
			return slices.ContainsFunc(m.SubscribedTopicNames, hidden) ||
				slices.ContainsFunc(m.Assignment.TopicPartitions, func(t kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition) bool {
					return hidden(t.Topic)
				})
		}) {
			f := faultOf(kerr.TopicAuthorizationFailed, "the group subscribes to topics that the client is not authorized to describe")
			g.ErrorCode, g.ErrorMessage, g.Members = f.code, f.message(), nil
		}
	}
}

// shareOffsetsRight judges groups, and in each of them topics. Of a group whose every offset is asked for, it shows those of topics that the client may see.
func shareOffsetsRight(_ context.Context, a *asker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.DescribeShareGroupOffsetsRequest)
	left, refused := judge(req.Groups, func(g *kmsg.DescribeShareGroupOffsetsRequestGroup) int16 {
		return a.refuses(need{acl.Describe, acl.Group, g.GroupID})
	})
	req.Groups = left
	hidden := map[string][]refusedItem[kmsg.DescribeShareGroupOffsetsRequestGroupTopic]{}
	for i := range left {
		if g := &left[i]; g.Topics != nil {
			g.Topics, hidden[g.GroupID] = judge(g.Topics, func(t *kmsg.DescribeShareGroupOffsetsRequestGroupTopic) int16 {
				return a.refuses(need{acl.Describe, acl.Topic, t.Topic})
			})
		}
	}
	return func(response kmsg.Response) {
		resp := response.(*kmsg.DescribeShareGroupOffsetsResponse)
		for i := range resp.Groups {
			g := &resp.Groups[i]
			g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.DescribeShareGroupOffsetsResponseGroupTopic) bool {
				return !a.can(need{acl.Describe, acl.Topic, t.Topic})
			})
			for _, r := range hidden[g.GroupID] {
				out := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopic()
				out.Topic = r.item.Topic
				for _, n := range r.item.Partitions {
					p := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopicPartition()
					p.Partition, p.ErrorCode = n, r.code
					out.Partitions = append(out.Partitions, p)
				}
				g.Topics = append(g.Topics, out)
			}
		}
		for i := range refused {
			out := kmsg.NewDescribeShareGroupOffsetsResponseGroup()
			out.GroupID, out.ErrorCode = refused[i].item.GroupID, refused[i].code
			resp.Groups = append(resp.Groups, out)
		}
	}, len(left) == 0
}

// topicsOf are all topics of a Kafka Streams application.
func topicsOf(t *kmsg.StreamsGroupHeartbeatRequestTopology) (names []string) {
	for _, s := range t.Subtopologies {
		names = append(append(names, s.SourceTopics...), s.RepartitionSinkTopics...)
		for _, internal := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			names = append(names, internal.Topic)
		}
	}
	return names
}

// showStreamsGroups is showConsumerGroups for Kafka Streams applications.
func showStreamsGroups(a *asker, resp *kmsg.StreamsGroupDescribeResponse) {
	for i := range resp.Groups {
		g := &resp.Groups[i]
		g.AuthorizedOperations = a.operations(g.AuthorizedOperations, acl.Group, g.Group)
		if g.Topology == nil {
			continue
		}
		for _, s := range g.Topology.Subtopologies {
			names := append(slices.Clone(s.SourceTopics), s.RepartitionSinkTopics...)
			for _, internal := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
				names = append(names, internal.Topic)
			}
			if slices.ContainsFunc(names, func(t string) bool { return !a.can(need{acl.Describe, acl.Topic, t}) }) {
				f := faultOf(kerr.TopicAuthorizationFailed, "the group subscribes to topics that the client is not authorized to describe")
				g.ErrorCode, g.ErrorMessage, g.Members, g.Topology, g.TopologyDescription = f.code, f.message(), nil, nil, nil
				break
			}
		}
	}
}

// describeTopicPartitionsRight has a request for all topics name those that the client may see, so that each page is full.
func describeTopicPartitionsRight(ctx context.Context, a *asker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.DescribeTopicPartitionsRequest)
	nothing := false
	if len(req.Topics) == 0 {
		from := req.Cursor
		a.deps.Views.View().Topics(func(t *state.Topic) bool {
			if (from == nil || t.Name >= from.Topic) && a.can(need{acl.Describe, acl.Topic, t.Name}) {
				req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: t.Name})
			}
			return true
		})
		if nothing = len(req.Topics) == 0; !nothing && from != nil && req.Topics[0].Topic != from.Topic { // what the last page ended at is gone
			req.Cursor = nil
		}
	}
	named := eachOf(func(r *kmsg.DescribeTopicPartitionsRequest) *[]kmsg.DescribeTopicPartitionsRequestTopic {
		return &r.Topics
	},
		func(a *asker, _ *kmsg.DescribeTopicPartitionsRequest, t *kmsg.DescribeTopicPartitionsRequestTopic) int16 {
			return a.refuses(need{acl.Describe, acl.Topic, t.Topic})
		}, func(resp *kmsg.DescribeTopicPartitionsResponse, t *kmsg.DescribeTopicPartitionsRequestTopic, code int16) {
			resp.Topics = append(resp.Topics, refusedTopic(t.Topic, code, notAsked))
		})
	complete, none := both(named, shown(func(a *asker, resp *kmsg.DescribeTopicPartitionsResponse) {
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.Topic != nil {
				t.AuthorizedOperations = a.operations(t.AuthorizedOperations, acl.Topic, *t.Topic)
			}
		}
	}))(ctx, a, req)
	return complete, nothing || none
}

// offsetFetchRight judges groups, and in each of them topics. Of a group whose every offset is asked for, it shows those of topics that the client may
// see.
func offsetFetchRight(_ context.Context, a *asker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.OffsetFetchRequest)
	if req.Version < 8 {
		return offsetFetchOfOne(a, req)
	}
	left, refused := judge(req.Groups, func(g *kmsg.OffsetFetchRequestGroup) int16 { return a.refuses(need{acl.Describe, acl.Group, g.Group}) })
	req.Groups = left
	hidden := map[string][]refusedItem[kmsg.OffsetFetchRequestGroupTopic]{}
	for i := range left {
		g := &left[i]
		if g.Topics != nil {
			g.Topics, hidden[g.Group] = judge(g.Topics, func(t *kmsg.OffsetFetchRequestGroupTopic) int16 {
				return a.refusesTopic(acl.Describe, t.Topic, t.TopicID, req.Version >= 10)
			})
		}
	}
	return func(response kmsg.Response) {
		resp := response.(*kmsg.OffsetFetchResponse)
		for i := range resp.Groups {
			g := &resp.Groups[i]
			g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool {
				return t.Topic != "" && !a.can(need{acl.Describe, acl.Topic, t.Topic})
			})
			for _, r := range hidden[g.Group] {
				out := kmsg.NewOffsetFetchResponseGroupTopic()
				out.Topic, out.TopicID = r.item.Topic, r.item.TopicID
				for _, n := range r.item.Partitions {
					p := noOffset(n)
					p.ErrorCode = r.code
					out.Partitions = append(out.Partitions, p)
				}
				g.Topics = append(g.Topics, out)
			}
		}
		for i := range refused {
			out := kmsg.NewOffsetFetchResponseGroup()
			out.Group, out.ErrorCode, out.Topics = refused[i].item.Group, refused[i].code, []kmsg.OffsetFetchResponseGroupTopic{}
			resp.Groups = append(resp.Groups, out)
		}
	}, len(left) == 0
}

func offsetFetchOfOne(a *asker, req *kmsg.OffsetFetchRequest) (func(kmsg.Response), bool) {
	group := a.refuses(need{acl.Describe, acl.Group, req.Group})
	left, refused := judge(req.Topics, func(t *kmsg.OffsetFetchRequestTopic) int16 {
		if group != 0 {
			return group
		}
		return a.refuses(need{acl.Describe, acl.Topic, t.Topic})
	})
	req.Topics = left
	return func(response kmsg.Response) {
		resp := response.(*kmsg.OffsetFetchResponse)
		if group != 0 {
			resp.ErrorCode = group
		}
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return !a.can(need{acl.Describe, acl.Topic, t.Topic}) })
		for i := range refused {
			out := kmsg.NewOffsetFetchResponseTopic()
			out.Topic = refused[i].item.Topic
			for _, n := range refused[i].item.Partitions {
				p := kmsg.OffsetFetchResponseTopicPartition(noOffset(n))
				p.ErrorCode = refused[i].code
				out.Partitions = append(out.Partitions, p)
			}
			resp.Topics = append(resp.Topics, out)
		}
	}, group != 0
}
