// Package listing lets a listing return partial results during an outage, and records what they lack.
//
// A listing is a command that collects entries from many companies or nodes, such as a list of allocations or keys.
//
// The shell or the HTTP server puts a Listing into the context of such a command. If a request under it finds no leader, the
// client starts a survey: in the background, it asks all nodes for their status. Reads from the companies that turn out to have
// no majority then fail at once, and the functions that can do without such a company skip it. An election is not an outage, so
// requests wait for it as usual.
//
//	LISTING1  A function omits a company only after recording that. The caller of Begin must report Err.
//	LISTING2  Without a Listing in its context, no function skips a company. Go programs therefore get the error.
package listing
