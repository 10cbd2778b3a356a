package connect

// CallerOf returns a caller whose requests only the nodes of one cluster accept.
func CallerOf(account Account, clusterID string) AdminCaller {
	return AdminCaller{Account: account, cluster: clusterID}
}
