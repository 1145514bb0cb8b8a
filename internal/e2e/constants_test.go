package e2e

// Exit statuses of the program. Users' scripts depend on them, so the tests have their own copy.
const (
	exitOK        = 0
	exitFailed    = 1
	exitUsage     = 2
	exitNoCluster = 3

	exitDegraded    = 1 // `dmalloc status`
	exitUnavailable = 4 // `dmalloc status`
	exitLockLost    = 4 // `dmalloc lock`

	exitNotFound = 127 // the command to run does not exist
	exitSignal   = 128 // plus the signal's number
)

// tokenVariable is the environment variable from which the program reads its token.
const tokenVariable = "DMALLOC_TOKEN"

// unversioned is the version of a program that was built without version information.
const unversioned = "devel"
