// Package hold tells a caller that its request has met the injected fault `raft hold`, and says whether it wants to wait.
//
// A held company advances only when a user delivers its Raft messages (package stepping). To a request, that looks like an outage
// or a slow leader, and the usual advice for those would mislead. So a request that has waited for a moment asks a node whether
// its company is held (internal/client/rpc/hold.go). The client, the shell, HTTP and listings all take their words for that from [Explain].
//
//	HOLD1  A hold changes the text of an error, but never its code.
//	HOLD2  A change that may have been applied waits until its deadline, because the user's steps may yet decide it.
//	HOLD3  Any other request waits as well, unless its context is from [Impatient]. Only the shell's prompt uses that, so scripts,
//	       Go programs and HTTP requests survive a hold that ends before their timeout.
package hold
