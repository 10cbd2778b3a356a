# The targets of the release check (docs/dev/RELEASING.md). Together they run every test that has a build tag.

RELEASE_BLOCKING := release-unit release-clients release-operations release-compat release-liveness release-churn release-deploy
RELEASE_ADVISORY := release-suites
RELEASE_CHECK := BLOCKING='$(RELEASE_BLOCKING)' ADVISORY='$(RELEASE_ADVISORY)' tools/release-check.sh
# These tests run in real time, so one package runs at once.
RELEASE_TEST := $(GOTEST) -timeout 2h -p 1 -parallel 3
RELEASE_COMPAT_TEST := $(GOTEST) -timeout 3h -p 1

OPERATIONS := integration/chaos integration/rig $(addprefix integration/test/,backup failover migration mirroring operations packaging)
LIVENESS := integration/test/groups/liveness_*
# `make planted-faults` and `make bench-backup` run these.
WITH_OWN_TARGET := integration/plants transfer/backup/round/cost_release_test.go

.PHONY: release-check release-report optional-tools $(RELEASE_BLOCKING) $(RELEASE_ADVISORY)

release-check: ## run all that CI leaves out, in a worktree of a commit (hours; CANDIDATE=HEAD PARTS="release-unit release-compat" SINCE=commit)
	@$(RELEASE_CHECK) run $(PARTS)

release-report: ## print the results of the release check (CANDIDATE=HEAD SINCE=commit)
	@$(RELEASE_CHECK) report

# A tool that cannot be fetched fails only the tests that need it.
optional-tools:
	@CI= tools/fetch.sh

release-unit: race-all race-clusters planted-faults cross-compile bench-backup test-alerts

release-clients: test-brokers optional-tools
	@$(RELEASE_TEST) $(call tagged,release,$(call except,$(OPERATIONS) $(WITH_OWN_TARGET)))

release-operations: test-brokers optional-tools
	@tools/fetch.sh kafka-3.9.1
	@$(RELEASE_TEST) $(call tagged,release,$(OPERATIONS))

release-compat: test-brokers optional-tools
	@tools/fetch.sh kafka-2.8.2 kafka-3.5.2 kafka-3.9.1 kafka-streams-3.9.1 java-8 helm
	@$(RELEASE_COMPAT_TEST) $(call tagged,compat,$(call except,$(LIVENESS) integration/test/thirdparty))

release-liveness: test-brokers optional-tools
	@$(RELEASE_COMPAT_TEST) $(call tagged,compat,'$(LIVENESS)')

release-churn: bench-churn

release-deploy: test-deploy

# Without CI=true, a suite that is not installed is skipped, and the report shows it as not run.
release-suites: test-brokers optional-tools
	@CI= tools/fetch.sh --optional $(COMPAT_TOOLS)
	@$(MAKE) --no-print-directory -k -j2 $(SUITE_GROUPS)

# The suites spend much of their time waiting, so two groups of them run at once. The longest is first.
SUITE_GROUPS := suites-libraries suites-apache suites-applications
APACHE_SUITE := integration/test/thirdparty/apache_test.go
LIBRARY_SUITES := $(patsubst %,integration/test/thirdparty/%_test.go,curator kafkago kazoo librdkafka suites)
.PHONY: $(SUITE_GROUPS)
suites-apache:
	@CI= $(RELEASE_COMPAT_TEST) $(call tagged,compat,$(APACHE_SUITE))
suites-libraries:
	@CI= $(RELEASE_COMPAT_TEST) $(call tagged,compat,$(LIBRARY_SUITES))
suites-applications:
	@CI= $(RELEASE_COMPAT_TEST) $(call tagged,compat,integration/test/thirdparty $(call except,$(APACHE_SUITE) $(LIBRARY_SUITES)))
