package state

// owners are the writers of the state. Each embeds its own tables, and has one interface field for
// each owner that it calls. They hold only pointers into their State and no data of their own, which
// Views, snapshots and rehearsals would miss.
type owners struct {
	clusterOwner      clusterOwner
	brokersOwner      brokersOwner
	topicsOwner       topicsOwner
	configsOwner      configsOwner
	znodesOwner       znodesOwner
	groupsOwner       groupsOwner
	offsetsOwner      offsetsOwner
	transactionsOwner transactionsOwner
	mirrorsOwner      mirrorsOwner
	backupOwner       backupOwner
	accountsOwner     accountsOwner
	auditOwner        auditOwner
}

// connectOwners points the owners at the tables of s and at each other.
func (s *State) connectOwners() {
	s.read = &s.tables
	s.clusterOwner = clusterOwner{&s.applying, s, &s.znodesOwner, &s.groupsOwner, &s.configsOwner}
	s.brokersOwner = brokersOwner{&s.applying, &s.brokersTables, s, &s.topicsOwner, &s.znodesOwner, &s.clusterOwner}
	s.topicsOwner = topicsOwner{&s.applying, &s.topicsTables, &s.brokersOwner, &s.configsOwner,
		&s.znodesOwner, &s.offsetsOwner, &s.transactionsOwner, &s.backupOwner, &s.accountsOwner}
	s.configsOwner = configsOwner{&s.applying, &s.configsTables, &s.znodesOwner, &s.groupsOwner, &s.backupOwner,
		&s.accountsOwner}
	s.znodesOwner = znodesOwner{&s.applying, &s.znodesTables, &s.groupsOwner, &s.offsetsOwner,
		&s.accountsOwner}
	s.groupsOwner = groupsOwner{&s.applying, &s.groupsTables, &s.znodesOwner, &s.offsetsOwner,
		&s.transactionsOwner, &s.accountsOwner}
	s.offsetsOwner = offsetsOwner{&s.applying, &s.offsetsTables, &s.topicsOwner, &s.znodesOwner,
		&s.groupsOwner, &s.transactionsOwner, &s.accountsOwner}
	s.transactionsOwner = transactionsOwner{&s.applying, &s.transactionsTables, &s.topicsOwner,
		&s.znodesOwner, &s.offsetsOwner, &s.accountsOwner}
	s.mirrorsOwner = mirrorsOwner{&s.applying, &s.mirrorsTables, &s.clusterOwner, &s.topicsOwner,
		&s.configsOwner, &s.offsetsOwner, &s.transactionsOwner, &s.backupOwner}
	s.backupOwner = backupOwner{&s.applying, &s.backupTables, s, &s.clusterOwner, &s.topicsOwner,
		&s.configsOwner, &s.znodesOwner, &s.groupsOwner, &s.offsetsOwner, &s.transactionsOwner, &s.mirrorsOwner}
	s.accountsOwner = accountsOwner{&s.accountsTables}
	s.auditOwner = auditOwner{&s.applying, &s.auditTables}

	s.topicsOwner.defineTables()
	s.configsOwner.defineTables()
	s.znodesOwner.defineTables()
	s.groupsOwner.defineTables()
	s.offsetsOwner.defineTables()
	s.transactionsOwner.defineTables()
	s.auditOwner.defineTables()
}
