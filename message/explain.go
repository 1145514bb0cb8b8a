package message

import (
	"fmt"
	"strings"
)

// Explanation documents a code for users: what it means, whether anything was changed, and what to do next.
type Explanation struct {
	Code  string `json:"code"`
	HTTP  int    `json:"http_status"`
	Exit  string `json:"exit_status"` // of a script, a subcommand or a node's process
	Means string `json:"means"`
	Done  string `json:"done"` // whether anything was changed
	Do    string `json:"do"`
}

// nothingDone is the outcome of most refusals.
const nothingDone = "No. The request was rejected, and nothing was changed."

// retryAdvice explains how to retry a request that must not be applied twice.
const retryAdvice = "If the outcome of `m`, `add` or `cas` is unknown, run `again`, which retries the request without applying it twice. Over HTTP, send an Idempotency-Key header and retry with the same key."

// failedExit is the exit status of a script after a failed command.
const failedExit = "1 if the command was part of a script"

// handledByClients is the advice for codes that package client handles itself.
const handledByClients = "The shell, the HTTP API and the Go client handle this code automatically, so only programs that use the wire protocol directly should see it. If you see it anywhere else, run `sysdump` and report a bug."

// explanations has a row for each code. TestExplanations checks that none is missing.
var explanations = [...]struct{ means, done, do, exit string }{
	Done: {"The request succeeded.", "Yes, if the request was a change. It was applied in full.", "No action is needed.", "0"},
	InvalidArgument: {"An argument, such as a name, number, size or file, is not valid. The message identifies the argument and the allowed values.",
		nothingDone, "Correct the argument. Run `h COMMAND` to see a command's usage.", failedExit + "; 2 for an invalid command line"},
	NotAllocated: {"The address is not inside any allocation. Freeing an address twice returns `already_free` instead.",
		nothingDone, "Run `t` to list the allocations. `f` requires the first address of an allocation; other commands accept any address inside it.", failedExit},
	AlreadyFree: {"The allocation has already been freed.",
		"No. The memory remains free.", "No action is needed if you meant to free it. If the error is unexpected, another client may have freed it; run `log` to see recent operations.", failedExit},
	OutOfMemory: {"There is not enough free space in any one company (shard), or in all companies combined. This code is also used when a fixed limit, such as the number of tables, is reached.",
		"No. Nothing was allocated. An import that stops halfway keeps the rows that it has written, and its message says so.", "Free some memory, request less, or add a node. The message reports the largest free range. `companies` shows each company's usage, and the JSON field `room` is its largest free range. Capacity is counted in whole pages, so a single small allocation occupies a full page.", failedExit},
	OutOfBounds: {"The read or write extends past the end of the allocation.",
		nothingDone, "Run `who ADDRESS` to see the allocation and its size.", failedExit},
	NoSuchNode: {"The cluster has no node with this ID.",
		nothingDone, "Run `nodes` to list the nodes.", failedExit},
	AlreadyDead: {"The node's process is not running.",
		nothingDone, "Run `revive ID` to start the node.", failedExit},
	AlreadyAlive: {"The node is already running, or is not paused.",
		nothingDone, "No action is needed. `nodes` shows the state of each node.", failedExit},
	Unavailable: {"Too few nodes are reachable: a company has no leader or has lost its majority, a register has no quorum, or the client cannot reach any node.",
		"See the message, which reports either that nothing was changed or that the outcome is unknown. If the outcome is unknown, the change may still take effect.",
		"Run `status` to see which nodes are down, which faults were injected, and how to recover. `revive ID` restarts a node, `resume ID` resumes a paused node, and `heal` removes other faults. If nodes are permanently lost, run `recover`, or `dmalloc snap salvage` if the directory has lost its majority. Then retry the command. " + retryAdvice,
		failedExit + "; 3 if the cluster could not be started or reached"},
	Timeout: {"The cluster received the request, but did not reply before the timeout.",
		"Possibly. The request may have been applied, or may be applied later. The message reports what is known.",
		retryAdvice + " To allow more time, use `set timeout 30s` or `--timeout`. If timeouts are frequent, run `stats` to see where the time is spent, and `doctor` to measure the disk.", failedExit},
	Unsupported: {"The node, shell or cluster does not support the operation. For example, the cluster has no launcher, runs a different version of dmalloc, or uses an older data format.",
		nothingDone, "Killing, reviving, pausing and resuming nodes require a cluster started by `dmalloc up`. Run `doctor --connect` to compare the nodes' versions, or `upgrade` to raise the data format.", failedExit},
	NotLeader: {"The node is an owner (replica) of the company, but not its leader. The reply identifies the leader, if it is known.",
		nothingDone, handledByClients, failedExit},
	Stale: {"The request was based on an outdated version of the directory (the cluster's metadata) or of the register configuration.",
		nothingDone, handledByClients, failedExit},
	Retry: {"The node lost leadership while it was processing the request.",
		"Possibly. The outcome is unknown.", "Resend the request with the same client ID and sequence number, so that it is deduplicated. The Go client does this automatically.", failedExit},
	TooOld: {"The request can no longer be deduplicated. Its stored result may have been evicted, or a restore or recovery has invalidated the first attempt's lookups, or its sequence number is below the client's oldest outstanding request. A request of many steps, such as an import, also fails with this code if a restore or recovery interrupts it.",
		"Possibly, by an earlier attempt at the same request, or by the steps before the interruption.",
		"Check the data. If the change is missing, send it as a new request, with a new idempotency key.", failedExit},
	Elsewhere: {"A different company stores this address or key, because the allocation spans several companies or the key has moved. The reply identifies that company.",
		nothingDone, handledByClients, failedExit},
	Leased: {"A node holds a conflicting lease, and did not release it before the timeout.",
		nothingDone, "Run `leases` to see the holder and the time remaining. Retry after the lease has ended.", failedExit},
	Busy: {"The request was rejected because a queue is full or another temporary limit was reached.",
		nothingDone, "Retry after a short delay. If there are many clients, reduce the number of concurrent requests from each.", failedExit},
	Internal: {"An internal error occurred. This is a bug in dmalloc.",
		"Possibly. Check whether a change was applied before you retry it.",
		"Run `sysdump FILE` while the cluster is still in this state, and report the bug with that file and the error message.", failedExit},
	Corrupt: {"A node's files are corrupt or out of date: a checksum or a counter does not match.",
		"No. The node refuses to use the files, and the other owners continue without it.",
		"Run `doctor --data DIR` to check the disk. If the other owners form a majority, run `revive ID --wipe` to start the node empty and copy the data from them.",
		"1 for the node's process; 3 if the error prevents the cluster from starting"},
	Canceled: {"The caller canceled the request by pressing Ctrl-C, closing the connection, or declining a confirmation prompt.",
		"No, if the request had not been sent yet. Otherwise the outcome is unknown. The message reports which case applies.", "Check whether a change was applied before you retry it.", failedExit},
	Aborted: {"An allocation or transaction that spans several companies was aborted because its client stopped responding, or a command failed inside a script's transaction.",
		"No. Nothing was changed, and any reserved space was released.", "Start a new allocation or transaction.", failedExit},
	Forbidden: {"The caller is not allowed to make this request. Possible causes are a token or certificate whose role does not permit it, a token that is limited to certain documents, a cross-site request from a browser, a caller from a different cluster, and an operation that is reserved for nodes and the launcher.",
		nothingDone, "Use a token or certificate with the role or scope given in the message. Send requests directly to a node, at the address shown by `nodes`. A node that belongs to one cluster cannot join another.", failedExit},
	NotWritten: {"The register has never been written. If you queried a single node, other nodes may still store a value.",
		nothingDone, "Run `reg r N` to read from a quorum, or `reg who N` to list the register's replicas.", failedExit},
	NoSuchJob: {"No built-in job or uploaded module has this name.",
		nothingDone, "Run `job ls` to list the jobs, or `job add MODULE FILE` to add one.", failedExit},
	JobFailed: {"The job returned an error, or exceeded its time or memory limit.",
		"Possibly. Writes that the job made before it failed are not rolled back.", "Read the message, which comes from the job. Fix the module, or run the job with less input.", failedExit},
	Broken: {"A consistency check found a violation: a drill failed, or the owners of a company store different data.",
		"No. The check is read-only.", "Keep the data directory and the printed script, run `sysdump`, and report a bug. `verify` identifies the node that differs, and `revive ID --wipe` rebuilds that node from the other owners.", failedExit},
	Fenced: {"The request depended on a lease or a lock that has been released, has been revoked, or has expired.",
		"No. However, any cached writes that the holder had not yet written back are lost. The message identifies them.",
		"Run `lease` or `lock` to acquire it again, read the current data, and retry the command.", failedExit},
	Taken: {"The name is already in use, the allocation already has a different name, or another client holds the lock.",
		nothingDone,
		"Choose another name, or remove the existing name first. Run `name ls` to list the names. To wait for a lock, add --wait.", failedExit},
	Missing: {"The snapshot, table, key, namespace or document does not exist.",
		nothingDone, "List what exists with `snap ls`, `kv tables`, `kv ls TABLE`, `ns ls` or `doc ls`.", failedExit},
	Conflict: {"A precondition failed: another client changed data that the transaction read, a key does not have the expected version, or an HTTP condition such as If-Match is false or cannot be evaluated.",
		nothingDone, "Read the current data and retry in a new transaction. The Go client's `Atomically` does this automatically. Over HTTP, send the request without the condition, or use `POST /v1/memory/{addr}/cas` to update 8 bytes atomically.", failedExit},
	Lost: {"A page of a mapped allocation may have been modified on a host that is now down or unreachable, so the cluster's copy may be out of date.",
		nothingDone, "If the host is only unreachable, the page becomes available when the host reconnects. Otherwise, run `map accept NAME` to continue with the older contents.", failedExit},
	InUse:    {"The allocation cannot be freed or unmapped because running programs have it mapped.", nothingDone, "Run `maps` to list the programs, and stop them.", failedExit},
	Rejected: {"The program that serves the document's namespace (its custom pager) refused the request.", nothingDone, "The message begins with the pager's reason. Correct the request, and send it with a new idempotency key.", failedExit},
	PagerUnavailable: {"The program that serves the document's namespace (its custom pager) is not running, or reported a failure.",
		"Not by this attempt. If an earlier attempt had an unknown outcome, retry with the same idempotency key.", "Run `ns ls` to see whether the pager is running. Start or fix it, and try again. Cached documents can still be read.", failedExit},
}

// Explain returns the explanation of a code. A code from a newer version gets a generic one.
func Explain(c Code) Explanation {
	e := Explanation{Code: c.String(), HTTP: c.HTTPStatus(), Exit: failedExit, Means: "This code was introduced by a newer version of dmalloc.", Done: "See the message.", Do: "Use a client with the same version as the nodes."}
	if int(c) < len(explanations) {
		x := explanations[c]
		e.Exit, e.Means, e.Done, e.Do = x.exit, x.means, x.done, x.do
	}
	return e
}

// httpOnlyExplanations covers the errors that only the HTTP API returns. The wire protocol has no Code for them.
var httpOnlyExplanations = []Explanation{
	{Code: "not_found", HTTP: statusNotFound, Means: "The path does not exist.", Done: nothingDone, Do: "Request `GET /v1` to list all paths."},
	{Code: "method_not_allowed", HTTP: statusMethodNotAllowed, Means: "The path does not support this HTTP method.", Done: nothingDone, Do: "Use one of the methods listed in the `Allow` header."},
	{Code: "length_required", HTTP: statusLengthRequired, Means: "The request has a large body but no Content-Length header.", Done: nothingDone, Do: "Send a Content-Length header, so that the node can reject an oversized body before it writes anything."},
	{Code: "too_large", HTTP: statusRequestEntityTooLarge, Means: "The request body, or a part of it, is too large.", Done: nothingDone, Do: "Send less data per request. The message gives the limit."},
	{Code: "unauthorized", HTTP: statusUnauthorized, Means: "The node was started with --token-file, and the request does not include a valid token.", Done: nothingDone, Do: "Send the header `Authorization: Bearer TOKEN` with a token from that file."},
}

// Explanations returns the explanations of all protocol codes, followed by those of the HTTP-only codes.
func Explanations() []Explanation {
	var all []Explanation
	for _, c := range Codes() {
		all = append(all, Explain(c))
	}
	return append(all, httpOnlyExplanations...)
}

// FindExplanation returns the explanation of the code with the given name.
func FindExplanation(word string) (Explanation, bool) {
	for _, e := range Explanations() {
		if e.Code == word {
			return e, true
		}
	}
	return Explanation{}, false
}

// Page formats the explanation for the shell.
func (e Explanation) Page() string {
	exit := ""
	if e.Exit != "" {
		exit = ". Exit status: " + e.Exit
	}
	return fmt.Sprintf("%s\n\n  %s\n\n  Was anything changed? %s\n  What to do: %s\n  HTTP status: %d%s\n", e.Code, e.Means, e.Done, e.Do, e.HTTP, exit)
}

// ErrorsMarkdown generates docs/reference/errors.md, which has a section for each code.
func ErrorsMarkdown() string {
	var b strings.Builder
	b.WriteString(`# Error codes

Every error has a code and a message, which appear in JSON as ` + "`error.code`" + ` and ` + "`error.message`" + `. The message explains
what failed, why, and what to do next. Scripts should test the code: its meaning never changes, but messages may be
reworded in any release. A script exits with status 1 after a failed command; other exit statuses are listed with their codes.

In the shell, ` + "`h errors`" + ` lists the codes and ` + "`h CODE`" + ` explains one. This page is generated by ` + "`dmalloc docs errors`" + `.

| code | number | HTTP status |
| --- | --- | --- |
`)
	for i, e := range Explanations() {
		number := fmt.Sprint(i)
		if !Code(i).Valid() {
			number = "HTTP only"
		}
		fmt.Fprintf(&b, "| [%s](#%s) | %s | %d |\n", e.Code, e.Code, number, e.HTTP)
	}
	for _, e := range Explanations() {
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n* **Was anything changed?** %s\n* **What to do:** %s\n", e.Code, e.Means, strings.Replace(e.Done, nothingDone, "No.", 1), e.Do)
		if e.Exit != "" && e.Exit != failedExit {
			fmt.Fprintf(&b, "* **Exit status:** %s\n", e.Exit)
		}
	}
	return b.String()
}
