# shellcheck shell=bash
# The tests without a build tag that start brokers as processes. test-ci.sh and undecided.sh read this file.

# The tests of these packages start other programs, so the race detector would see nothing.
explorers='^\./integration/(simulate|plants)$'

# These start broker processes. They run in real time, so they must not compete with clusters in virtual time.
on_processes='TestRealClients|TestOldGroup|TestMembersOfAllKinds|TestShortChaos|TestUpgradeFromReleaseAndRollback|TestReleased[A-Za-z0-9]+'
on_processes+='|TestUncheckedProgramGetsNoFaultsAndItsOwnExitStatus|TestStrayReplicasAndExitsAreDetected|TestTooFewFilesForActivePartitionsAreReported'
on_processes+='|TestGettingStarted'
# Each of these also starts so many clients that it runs alone.
on_many_processes='TestKafka111|TestMemberViews|TestRollingMoveThereAndBack|TestUpgradeWithEveryClient'
on_many_processes+='|TestVerdictsOfCorrectAndFaultyPrograms|TestAbortSwitchAndRollback'
