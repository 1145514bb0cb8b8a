// Package e2e has no code, only the end-to-end tests. They build the program in cmd/dmalloc once, and use it as a user would: with
// real processes, signals, terminals, network namespaces, paging and a browser. The unit tests of the program are next to its source.
//
// # Running the tests
//
// Build tags select the tests:
//
//	./test.sh ./internal/e2e                                 a few clusters, the README's session, and some released data
//	./test.sh -tags long ./internal/e2e -run TestScripts     the tag long adds most of the tests; all together take very long
//	./test.sh -tags planted ./internal/e2e -run TestPlanted  drills and the matrix must find deliberate bugs
//	./test.sh -tags soak ./internal/e2e -run TestSoak -timeout 0
//
// With -short and without -run, the program is not built, and only the tests of the helpers run. The flags -race and -cover apply to
// the test binary, and not to the program. DMALLOC_TEST_TAGS adds build tags to the program. docs/design/testing.md has more.
//
// # What is where
//
// Most files are named after the feature that they test. These are the groups:
//
//	browser_*                     the web page, in Chromium
//	pages_*, tutorial*, lessons   the examples of the manual, which package manual finds
//	program_*, shared_memory*,    programs whose memory is in the cluster
//	threads*, ranks, shm
//	fixture*, readback            the data that every release has stored
//	record*                       writes that data for a new release
//	released_*, rolling_upgrade   the clients and nodes of earlier releases
//	scenarios_*                   one table of failures, for the Go, Python and JavaScript clients
//	planted*                      deliberate bugs
//
// These files have the helpers to write a test with:
//
//	live_test.go             start runs a cluster with a shell on a pipe
//	script_test.go           runs the sessions in testdata/script, which need no Go code
//	fleet_test.go            newFleet runs standalone nodes, without a launcher
//	site_test.go             a private network of servers
//	program_harness_test.go  compiles and runs the programs in testdata/programs
//	client_load_test.go      keeps a cluster busy, and checks the history of its clients
//	main_test.go             TestMain, which builds the program with the help of build_test.go
//
// The directory testdata has:
//
//	script, long  shell sessions and their expected output
//	drill         schedules of faults
//	kept          data directories, snapshots and receipts that releases wrote (see TestRecord); never regenerate them
//	released      a program that is built with the Go client of a release
//	outside       a program that uses dmalloc from another module
//	programs      C, C++, Python and shell programs that run on cluster memory
//	scenarios     the Python and JavaScript programs of the failure scenarios
//	standins      replacements for ssh, systemctl and other commands in docs/production.md
package e2e
