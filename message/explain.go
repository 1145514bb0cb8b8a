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
	Done: {
		means: "The request succeeded.",
		done:  "Yes, if the request was a change. It was applied in full.",
		do:    "No action is needed.",
		exit:  "0",
	},
	InvalidArgument: {
		means: "An argument, such as a name, number, size or file, is not valid. The message identifies the argument and the allowed values.",
		done:  nothingDone,
		do:    "Correct the argument. Run `h COMMAND` to see a command's usage.",
		exit:  failedExit + "; 2 for an invalid command line",
	},
	NotAllocated: {
		means: "The address is not inside any allocation. Freeing an address twice returns `already_free` instead.",
		done:  nothingDone,
		do:    "Run `t` to list the allocations. `f` requires the first address of an allocation; other commands accept any address inside it.",
		exit:  failedExit,
	},
	AlreadyFree: {
		means: "The allocation has already been freed.",
		done:  "No. The memory remains free.",
		do:    "No action is needed if you meant to free it. If the error is unexpected, another client may have freed it; run `log` to see recent operations.",
		exit:  failedExit,
	},
	OutOfMemory: {
		means: "There is not enough free space in any one company (shard), or in all companies combined. This code is also used when a fixed limit, such as the number of tables, is reached.",
		done:  "No. Nothing was allocated. An import that stops halfway keeps the rows that it has written, and its message says so.",
		do:    "Free some memory, request less, or add a node. If the message names a node's disk, machine or cgroup, enlarge that instead. The message reports the largest free range. `companies` shows each company's usage, and the JSON field `room` is its largest free range. Capacity is counted in whole pages, so a single small allocation occupies a full page.",
		exit:  failedExit,
	},
	OutOfBounds: {
		means: "The read or write extends past the end of the allocation.",
		done:  nothingDone,
		do:    "Run `who ADDRESS` to see the allocation and its size.",
		exit:  failedExit,
	},
	NoSuchNode: {
		means: "The cluster has no node with this ID.",
		done:  nothingDone,
		do:    "Run `nodes` to list the nodes.",
		exit:  failedExit,
	},
	AlreadyDead: {
		means: "The node's process is not running.",
		done:  nothingDone,
		do:    "Run `revive ID` to start the node.",
		exit:  failedExit,
	},
	AlreadyAlive: {
		means: "The node is already running, or is not paused.",
		done:  nothingDone,
		do:    "No action is needed. `nodes` shows the state of each node.",
		exit:  failedExit,
	},
	Unavailable: {
		means: "Too few nodes are reachable: a company has no leader or has lost its majority, a register has no quorum, or the client cannot reach any node.",
		done:  "See the message, which reports either that nothing was changed or that the outcome is unknown. If the outcome is unknown, the change may still take effect.",
		do:    "Run `status` to see which nodes are down, which faults were injected, and how to recover. `revive ID` restarts a node, `resume ID` resumes a paused node, and `heal` removes other faults. If nodes are permanently lost, run `recover`, or `dmalloc snap salvage` if the directory has lost its majority. Then retry the command. " + retryAdvice,
		exit:  failedExit + "; 3 if the cluster could not be started or reached",
	},
	Timeout: {
		means: "The cluster received the request, but did not reply before the timeout.",
		done:  "Possibly. The request may have been applied, or may be applied later. The message reports what is known.",
		do:    retryAdvice + " To allow more time, use `set timeout 30s` or `--timeout`. If timeouts are frequent, run `stats` to see where the time is spent, and `doctor` to measure the disk.",
		exit:  failedExit,
	},
	Unsupported: {
		means: "The node, shell or cluster does not support the operation. For example, the cluster has no launcher, runs a different version of dmalloc, or has not finished a rolling upgrade.",
		done:  nothingDone,
		do:    "Killing, reviving, pausing and resuming nodes require a cluster started by `dmalloc up`. Run `doctor --connect` to compare the nodes' versions, or `upgrade` to raise the data format.",
		exit:  failedExit,
	},
	NotLeader: {
		means: "The node is an owner (replica) of the company, but not its leader. The reply identifies the leader, if it is known.",
		done:  nothingDone,
		do:    handledByClients,
		exit:  failedExit,
	},
	Stale: {
		means: "The request was based on an outdated version of the directory (the cluster's metadata) or of the register configuration.",
		done:  nothingDone,
		do:    handledByClients,
		exit:  failedExit,
	},
	Retry: {
		means: "The node lost leadership while it was processing the request.",
		done:  "Possibly. The outcome is unknown.",
		do:    "Resend the request with the same client ID and sequence number, so that it is deduplicated. The Go client does this automatically.",
		exit:  failedExit,
	},
	TooOld: {
		means: "The request can no longer be deduplicated. Its stored result may have been evicted, or a restore or recovery has invalidated the first attempt's lookups, or its sequence number is below the client's oldest outstanding request. A request of many steps, such as an import, also fails with this code if a restore or recovery interrupts it.",
		done:  "Possibly, by an earlier attempt at the same request, or by the steps before the interruption.",
		do:    "Check the data. If the change is missing, send it as a new request, with a new idempotency key.",
		exit:  failedExit,
	},
	Elsewhere: {
		means: "A different company stores this address or key, because the allocation spans several companies or the key has moved. The reply identifies that company.",
		done:  nothingDone,
		do:    handledByClients,
		exit:  failedExit,
	},
	Leased: {
		means: "A node holds a conflicting lease, and did not release it before the timeout.",
		done:  nothingDone,
		do:    "Run `leases` to see the holder and the time remaining. Retry after the lease has ended.",
		exit:  failedExit,
	},
	Busy: {
		means: "The request was rejected because a queue is full or another temporary limit was reached.",
		done:  nothingDone,
		do:    "Retry after a short delay. If there are many clients, reduce the number of concurrent requests from each.",
		exit:  failedExit,
	},
	Internal: {
		means: "An internal error occurred. This is a bug in dmalloc.",
		done:  "Possibly. Check whether a change was applied before you retry it.",
		do:    "Run `sysdump FILE` while the cluster is still in this state, and report the bug with that file and the error message.",
		exit:  failedExit,
	},
	Corrupt: {
		means: "A node's files are corrupt or out of date: a checksum or a counter does not match.",
		done:  "No. The node refuses to use the files, and the other owners continue without it.",
		do:    "Run `doctor --data DIR` to check the disk. If the other owners form a majority, run `revive ID --wipe` to start the node empty and copy the data from them.",
		exit:  "1 for the node's process; 3 if the error prevents the cluster from starting",
	},
	Canceled: {
		means: "The caller canceled the request by pressing Ctrl-C, closing the connection, or declining a confirmation prompt.",
		done:  "No, if the request had not been sent yet. Otherwise the outcome is unknown. The message reports which case applies.",
		do:    "Check whether a change was applied before you retry it.",
		exit:  failedExit,
	},
	Aborted: {
		means: "An allocation or transaction that spans several companies was aborted because its client stopped responding, or a command failed inside a script's transaction.",
		done:  "No. Nothing was changed, and any reserved space was released.",
		do:    "Start a new allocation or transaction.",
		exit:  failedExit,
	},
	Forbidden: {
		means: "The caller is not allowed to make this request. Possible causes are a token or certificate whose role does not permit it, a token that is limited to certain documents, a cross-site request from a browser, a caller from a different cluster, and an operation that is reserved for nodes and the launcher.",
		done:  nothingDone,
		do:    "Use a token or certificate with the role or scope given in the message. Send requests directly to a node, at the address shown by `nodes`. A node that belongs to one cluster cannot join another.",
		exit:  failedExit,
	},
	NotWritten: {
		means: "The register has never been written, or a restore has undone all its writes. If you queried a single node, other nodes may still store a value.",
		done:  nothingDone,
		do:    "Run `reg r N` to read from a quorum, or `reg who N` to list the register's replicas.",
		exit:  failedExit,
	},
	NoSuchJob: {
		means: "No built-in job or uploaded module has this name.",
		done:  nothingDone,
		do:    "Run `job ls` to list the jobs, or `job add MODULE FILE` to add one.",
		exit:  failedExit,
	},
	JobFailed: {
		means: "The job returned an error, or exceeded its time or memory limit.",
		done:  "Possibly. Writes that the job made before it failed are not rolled back.",
		do:    "Read the message, which comes from the job. Fix the module, or run the job with less input.",
		exit:  failedExit,
	},
	Broken: {
		means: "A consistency check found a violation: a drill failed, or the owners of a company store different data.",
		done:  "No. The check is read-only.",
		do:    "Keep the data directory and the printed script, run `sysdump`, and report a bug. `verify` identifies the node that differs. If a majority of the owners agrees, they repair that replica by themselves; otherwise `status` says what to do.",
		exit:  failedExit,
	},
	Fenced: {
		means: "The request depended on a lease or a lock that has been released, has been revoked, or has expired.",
		done:  "No. However, any cached writes that the holder had not yet written back are lost. The message identifies them.",
		do:    "Run `lease` or `lock` to acquire it again, read the current data, and retry the command.",
		exit:  failedExit,
	},
	Taken: {
		means: "The name is already in use, the allocation already has a different name, or another client holds the lock.",
		done:  nothingDone,
		do:    "Choose another name, or remove the existing name first. Run `name ls` to list the names. To wait for a lock, add --wait.",
		exit:  failedExit,
	},
	Missing: {
		means: "The snapshot, table, key, namespace or document does not exist.",
		done:  nothingDone,
		do:    "List what exists with `snap ls`, `kv tables`, `kv ls TABLE`, `ns ls` or `doc ls`.",
		exit:  failedExit,
	},
	Conflict: {
		means: "A precondition failed: another client changed data that the transaction read, a key does not have the expected version, or an HTTP condition such as If-Match is false or cannot be evaluated.",
		done:  nothingDone,
		do:    "Read the current data and retry in a new transaction. The Go client's `Atomically` does this automatically. Over HTTP, send the request without the condition, or use `POST /v1/memory/{addr}/cas` to update 8 bytes atomically.",
		exit:  failedExit,
	},
	Lost: {
		means: "A page of a mapped allocation may have been modified on a host that is now down or unreachable, so the cluster's copy may be out of date.",
		done:  nothingDone,
		do:    "If the host is only unreachable, the page becomes available when the host reconnects. Otherwise, run `map accept NAME` to continue with the older contents.",
		exit:  failedExit,
	},
	InUse: {
		means: "The allocation cannot be freed or unmapped because running programs have it mapped.",
		done:  nothingDone,
		do:    "Run `maps` to list the programs, and stop them.",
		exit:  failedExit,
	},
	Rejected: {
		means: "The program that serves the document's namespace (its custom pager) refused the request.",
		done:  nothingDone,
		do:    "The message begins with the pager's reason. Correct the request, and send it with a new idempotency key.",
		exit:  failedExit,
	},
	PagerUnavailable: {
		means: "The program that serves the document's namespace (its custom pager) is not running, or reported a failure.",
		done:  "Not by this attempt. If an earlier attempt had an unknown outcome, retry with the same idempotency key.",
		do:    "Run `ns ls` to see whether the pager is running. Start or fix it, and try again. Cached documents can still be read.",
		exit:  failedExit,
	},
}

// Explain returns the explanation of a code. A code from a newer version gets a generic one.
func Explain(c Code) Explanation {
	e := Explanation{
		Code:  c.String(),
		HTTP:  c.HTTPStatus(),
		Exit:  failedExit,
		Means: "This code was introduced by a newer version of dmalloc.",
		Done:  "See the message.",
		Do:    "Use a client with the same version as the nodes.",
	}
	if int(c) < len(explanations) {
		x := explanations[c]
		e.Exit = x.exit
		e.Means = x.means
		e.Done = x.done
		e.Do = x.do
	}
	return e
}

// httpOnlyExplanations covers the errors that only the HTTP API returns. The wire protocol has no Code for them.
var httpOnlyExplanations = []Explanation{
	{
		Code:  "not_found",
		HTTP:  statusNotFound,
		Means: "The path does not exist.",
		Done:  nothingDone,
		Do:    "Request `GET /v1` to list all paths.",
	},
	{
		Code:  "method_not_allowed",
		HTTP:  statusMethodNotAllowed,
		Means: "The path does not support this HTTP method.",
		Done:  nothingDone,
		Do:    "Use one of the methods listed in the `Allow` header.",
	},
	{
		Code:  "length_required",
		HTTP:  statusLengthRequired,
		Means: "The request has a large body but no Content-Length header.",
		Done:  nothingDone,
		Do:    "Send a Content-Length header, so that the node can reject an oversized body before it writes anything.",
	},
	{
		Code:  "too_large",
		HTTP:  statusRequestEntityTooLarge,
		Means: "The request body, or a part of it, is too large.",
		Done:  nothingDone,
		Do:    "Send less data per request. The message gives the limit.",
	},
	{
		Code:  "unauthorized",
		HTTP:  statusUnauthorized,
		Means: "The node was started with --token-file, and the request does not include a valid token.",
		Done:  nothingDone,
		Do:    "Send the header `Authorization: Bearer TOKEN` with a token from that file.",
	},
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
	return fmt.Sprintf("%s\n\n  %s\n\n  Was anything changed? %s\n  What to do: %s\n  HTTP status: %d%s\n",
		e.Code, e.Means, e.Done, e.Do, e.HTTP, exit)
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
		done := strings.Replace(e.Done, nothingDone, "No.", 1)
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n* **Was anything changed?** %s\n* **What to do:** %s\n", e.Code, e.Means, done, e.Do)
		if e.Exit != "" && e.Exit != failedExit {
			fmt.Fprintf(&b, "* **Exit status:** %s\n", e.Exit)
		}
	}
	return b.String()
}
