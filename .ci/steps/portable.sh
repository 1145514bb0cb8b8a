# Tests the fallbacks for macOS, on Linux.
tested go test -tags portable,thorough ./internal/sys/... ./internal/server/company/logfile
DMALLOC_TEST_TAGS=portable tested go test -tags long -count=1 ./internal/e2e -run \
	'^Test(Portable|Tutorial|LauncherKilled|PowerFailureKeeps|TokensAlone|Spill|Runs|DrillFailsWith|InputEnds)|^TestScripts$/^(session|data|faults)$'
