// Package replay checks that log entries which a release has written still have the effect that they had in that release. After a
// crash, a node rebuilds its state from such entries, so any difference loses or changes acknowledged data. All replicas would agree
// on the wrong state, so `verify` cannot notice it.
//
//	scripts ──▶ recorder, built in a release's source ──▶ testdata/release-N.jsonl.gz ──▶ TestReplay
//
// The corpus has one file for each release, named after its newest format. A file has logs of a company and of the directory. A log
// has the bytes of each entry, and what the released code made of them: each reply, the roots of heap snapshots, checksums of the
// state, and some Raft snapshots. `zcat FILE | jq .` shows them.
//
//	REPLAY1  The present code computes the recorded replies, roots and checksums from the recorded entries.
//	REPLAY2  It does so too if it starts from a Raft snapshot that the release has written.
//	REPLAY3  If any one old rule of a state machine is switched off, REPLAY1 fails. plant_test.go checks that, under the tag planted.
//	REPLAY4  Every expected value comes from released code, and every request has passed the checks of that release's nodes.
//
// So a failure of TestReplay is a fault in the present code, and recording again cannot fix it. A rule may change only together with
// the format, as a new switch in the rules.go of package company or directory.
//
// Texts are compared only where a reply is stored, and only from the release of format 5 on. The two releases before it worded
// some refusals differently, so their scripts let stored refusals expire before each checksum.
//
// # Scripts
//
// Stories (company_stories_test.go, directory_stories_test.go) meet particular rules, such as those of a full company. Mixes
// (company_mix_test.go, directory_mix_test.go) send random requests, and so also cover rules that nobody has listed. Half of the
// random logs pass through several releases, each of which starts from the Raft snapshot of the one before.
//
// # Recording
//
// Recording needs the git history, and the modules that the releases require. For a new release, add its commit to the table
// releases (recorder_test.go), and run
//
//	go test ./internal/testing/replay -run TestRecord -record 10
//
// For a new switch, add a story that meets the old rule, and record the last release that has it. To search for differences with
// many more random logs, record them elsewhere. -short omits the few large logs:
//
//	go test ./internal/testing/replay -run TestRecord -record 3,4,5,6,7,8,9 -short -seeds 50 -corpus /tmp/logs
//	go test ./internal/testing/replay -run TestReplay -corpus /tmp/logs
//
// The package does not run Raft or read its files. Package e2e opens the data directories of the releases.
package replay
