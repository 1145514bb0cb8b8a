package message

import (
	"fmt"
	"net/http"
	"strings"
)

// Explanation is what a person needs to know of a code: what it means, whether anything was done, and what to
// do now.
type Explanation struct {
	Code  string `json:"code"`
	HTTP  int    `json:"http_status"`
	Exit  string `json:"exit_status"` // of a script, a subcommand or a node's process
	Means string `json:"means"`
	Done  string `json:"done"` // whether anything was done
	Do    string `json:"do"`
}

// nothingDone is what most refusals leave behind.
const nothingDone = "No. The request was refused before it changed anything."

// repeating is how to repeat what must not be done twice.
const repeating = "If it is not known whether an `m`, `add` or `cas` happened, `again` asks for the same request, so that it is done once. Over HTTP, send an Idempotency-Key, and repeat the request with the same one."

// failedExit is the exit status that a failed command gives to its script.
const failedExit = "1 for a script in which a command failed"

// passing is for codes that the client deals with: only a program that talks to a node without package client sees them.
const passing = "Use the shell, HTTP or package client: they handle this by themselves. If one of them shows it to you, that is a bug: take a `sysdump` and report it."

// explanations has a row for each code; its test holds it against the table of codes.
var explanations = [...]struct{ means, done, do, exit string }{
	Done: {"The request succeeded.", "Yes, all of it.", "Nothing.", "0"},
	InvalidArgument: {"A word, a number, a size or a file is not what the command takes. The message names it, and says what is allowed.",
		nothingDone, "Correct what the message names. `h COMMAND` shows how to use a command.", failedExit + "; 2 if the command line itself is wrong"},
	NotAllocated: {"The address is in no allocation, and no allocation ever began there.",
		nothingDone, "`t` lists the allocations. `f` takes the first address of an allocation; all other commands take any address inside it.", failedExit},
	AlreadyFree: {"The allocation was freed before.",
		"No. It stays free.", "Nothing, if you wanted it to be free. Otherwise another client has freed it; `log` shows the last operations.", failedExit},
	OutOfMemory: {"No company has enough free space, and all of them together do not have enough either.",
		"No. Nothing is allocated.", "Free something, ask for less, or add a node. The message names the largest free piece. `companies` shows how much is used; in JSON, `room` is the largest free piece of a company. Companies count whole pages, so one small allocation takes a whole page.", failedExit},
	OutOfBounds: {"The read or write goes past the end of the allocation.",
		nothingDone, "`who ADDRESS` shows the allocation and its size.", failedExit},
	NoSuchNode: {"The cluster has no node with this number.",
		nothingDone, "`nodes` lists the nodes.", failedExit},
	AlreadyDead: {"The node's process is not running.",
		nothingDone, "`revive ID` starts it.", failedExit},
	AlreadyAlive: {"The node's process is already running, or it is not frozen.",
		nothingDone, "Nothing. `nodes` shows the state of each process.", failedExit},
	Unavailable: {"Too few nodes answer. A company has no leader or no majority of its owners, a register has no quorum of its replicas, or no node answers at all.",
		"The message tells: either nothing was changed, or this cannot be known yet. In the second case, the change may still appear.",
		"`status` says what is missing, what was broken on purpose, and what would restore it: `revive ID` starts a dead node, `resume ID` continues a frozen one, and `heal` ends other faults. Then repeat the command. " + repeating,
		failedExit + "; 3 if no cluster could be started or reached"},
	Timeout: {"The cluster received the request, but did not answer within the command's time.",
		"Perhaps. It may be done already, or may be done later. The message says what is known.",
		repeating + " `set timeout 30s` or `--timeout` gives commands more time. If this happens often, `stats` shows where the time goes, and `doctor` shows how fast the disk is.", failedExit},
	Unsupported: {"This node, shell or cluster cannot do that. It has no launcher, or it runs another version.",
		nothingDone, "To kill, revive, pause or resume a node, use a cluster that `dmalloc up` started. `doctor --connect` compares the versions of the nodes.", failedExit},
	NotLeader: {"The node owns the company, but another node leads it. The answer names the leader, if it is known.",
		nothingDone, passing, failedExit},
	Stale: {"The sender uses an older directory than the node, or an older configuration of the registers.",
		nothingDone, passing, failedExit},
	Retry: {"The node lost the leadership while it worked on the request, and does not know how the request ended.",
		"Perhaps.", "Send the request again with the same client id and sequence number; it is then done only once. Package client does this by itself.", failedExit},
	TooOld: {"The request's sequence number is lower than the oldest one that its client still waits for. The company no longer knows whether it was done. Or a request with an idempotency key was repeated after a restore or a recovery, so what it had looked up is out of date.",
		"Not this time. An earlier copy of the same request may have been done.",
		"The client reuses sequence numbers, or was silent for longer than the cluster remembers clients. Start a new client. After a restore or a recovery, check the data and use a new key.", failedExit},
	Elsewhere: {"The allocation spans several companies, and another company has the bytes at this address. The answer says which.",
		nothingDone, passing, failedExit},
	Leased: {"A node holds a lease that forbids this. It was asked to give the lease back, but did not do so within the command's time.",
		nothingDone, "`leases` shows who holds the lease, and for how long at most. Repeat the command after that.", failedExit},
	Busy: {"A queue is full.",
		nothingDone, "Try again in a moment. If there are many clients, let each send fewer requests at a time.", failedExit},
	Internal: {"This is a bug in dmalloc.",
		"The code alone does not tell. Before you repeat a change, check whether it was done.",
		"Take a `sysdump FILE` while the cluster is still in this state, and report it together with the message.", failedExit},
	Corrupt: {"The files of a node were altered, or are an older copy: their checksums or numbers do not match.",
		"No. The node does not use these files, and the other owners continue without it.",
		"`doctor --data DIR` checks the disk. If a majority of the other owners is alive, `revive ID --wipe` deletes the node's files and copies the data from them.",
		"1 for the node's process; 3 if a cluster cannot start because of it"},
	Canceled: {"The caller gave up: with Ctrl-C, by closing the connection, or by answering no to a question.",
		"No, if the request had not left yet. Otherwise it may have been done; the message tells.", "Check before you repeat it.", failedExit},
	Aborted: {"An allocation or transaction over several companies was not completed, because its client was silent for too long. Or a command failed within a transaction of a script.",
		"No. Nothing was changed, and reserved space is free again.", "Ask again; that makes a new allocation or transaction.", failedExit},
	Forbidden: {"The caller may not do this. Either its token is limited to some documents, or a web page of another site sent the request, or the caller belongs to another cluster, or only nodes and the launcher may ask for this.",
		nothingDone, "The message says which scope a token needs. Send requests directly to the node, at the address that `nodes` shows. Nodes of another cluster cannot join this one.", failedExit},
	NotWritten: {"The register was never written. If you asked a single node, it may be that only this node stores nothing of the register.",
		nothingDone, "`reg r N` asks a quorum of the replicas; `reg who N` shows which nodes keep the register.", failedExit},
	NoSuchJob: {"There is no built-in job and no module with this name.",
		nothingDone, "`job ls` lists the jobs; `job add MODULE FILE` adds one.", failedExit},
	JobFailed: {"The job itself failed: its module returned an error, or used up its time or memory.",
		"Partly, perhaps. What the job wrote before it failed stays written.", "The message comes from the job. Run it again with less input, or correct the module.", failedExit},
	Broken: {"A check found a broken promise: a drill failed, or the owners of a company do not hold the same data.",
		"No. The check only looked.", "Keep the data and the script that was printed, take a `sysdump`, and report it. `verify` names the node that is wrong; `revive ID --wipe` lets it start again with the data of the others.", failedExit},
	Fenced: {"The lease that the request relied on has ended: it was given back, revoked, or expired.",
		"No. But if the holder had cached writes that it had not written back yet, they are lost; the message says which.",
		"Take the lease again with `lease`, read what is there now, and repeat the command.", failedExit},
	Taken: {"The name that was to be given stands for something else, or what it was to be given to has another name.",
		"No, nothing was changed.",
		"Choose another name, or take the old one away first: `name ls` lists the names.", failedExit},
	Missing: {"Nothing has the name that was given: no snapshot begins with these digits, there is no such table, namespace or document, or the table has no such key.",
		nothingDone, "`snap ls` lists the snapshots, `kv tables` the tables, `kv ls TABLE` the keys of one, `ns ls` the namespaces, and `doc ls` the documents.", failedExit},
	Conflict: {"A condition does not hold: somebody else has changed what the transaction has read, a key has another version than the one that was asked for, or an HTTP request has a condition, such as If-Match, that does not hold or that the node cannot judge.",
		nothingDone, "Read again what is there now, in a new transaction. `Atomically` of package client does this by itself. Over HTTP, send the request without the condition, or change 8 bytes with `POST /v1/memory/{addr}/cas`.", failedExit},
	Lost: {"Programs may have written a page of a mapped allocation on a machine that has died or is cut off. What the cluster has of the page may be older.",
		nothingDone, "If the machine is only cut off, the page is back when the machine is. Otherwise `map accept NAME` goes on with the older bytes.", failedExit},
	InUse: {"Programs have the allocation mapped, so it cannot be freed or unmapped.", nothingDone, "End the programs; `maps` lists them.", failedExit},
}

// Explain says what a code means. A code of a later version has an explanation, too.
func Explain(c Code) Explanation {
	e := Explanation{Code: c.String(), HTTP: c.HTTPStatus(), Exit: failedExit, Means: "This code belongs to a later version.", Done: "The message says so.", Do: "Use a client of the same version as the nodes."}
	if int(c) < len(explanations) {
		x := explanations[c]
		e.Exit, e.Means, e.Done, e.Do = x.exit, x.means, x.done, x.do
	}
	return e
}

// onlyHTTP are the codes of refusals that only HTTP has. The cluster itself never answers with them.
var onlyHTTP = []Explanation{
	{Code: "not_found", HTTP: http.StatusNotFound, Means: "There is nothing at this path.", Done: nothingDone, Do: "`GET /v1` lists all paths."},
	{Code: "method_not_allowed", HTTP: http.StatusMethodNotAllowed, Means: "The path exists, but not with this method.", Done: nothingDone, Do: "Use a method that the header `Allow` lists."},
	{Code: "length_required", HTTP: http.StatusLengthRequired, Means: "The body is long, and the request has no Content-Length.", Done: nothingDone, Do: "Send a Content-Length. Then a body that does not fit is refused before anything is written."},
	{Code: "too_large", HTTP: http.StatusRequestEntityTooLarge, Means: "The body, or a part of it, is too long for this request.", Done: nothingDone, Do: "Send less at a time; the message says how much is allowed."},
	{Code: "unauthorized", HTTP: http.StatusUnauthorized, Means: "The node was started with --token-file, and the request has none of its tokens.", Done: nothingDone, Do: "Send the header `Authorization: Bearer TOKEN`, with a token from that file."},
}

// Explanations lists all codes: those of the cluster, then those that only HTTP has.
func Explanations() []Explanation {
	var all []Explanation
	for _, c := range Codes() {
		all = append(all, Explain(c))
	}
	return append(all, onlyHTTP...)
}

// FindExplanation finds the explanation of a code.
func FindExplanation(word string) (Explanation, bool) {
	for _, e := range Explanations() {
		if e.Code == word {
			return e, true
		}
	}
	return Explanation{}, false
}

// Page is the explanation as the shell prints it.
func (e Explanation) Page() string {
	exit := ""
	if e.Exit != "" {
		exit = ". Exit status: " + e.Exit
	}
	return fmt.Sprintf("%s\n\n  %s\n\n  Was anything done? %s\n  What to do: %s\n  HTTP status: %d%s\n", e.Code, e.Means, e.Done, e.Do, e.HTTP, exit)
}

// ErrorsMarkdown is docs/errors.md: a section for each code.
func ErrorsMarkdown() string {
	var b strings.Builder
	b.WriteString(`# Errors

Written by ` + "`dmalloc docs errors`" + `; ` + "`h errors`" + ` and ` + "`h CODE`" + ` show the same in the shell.

Each error has a code and a message: ` + "`error.code`" + ` and ` + "`error.message`" + ` in JSON. The message says what was asked, what is true, and what to do next.
The meaning of a code never changes; the wording of a message may.

| code | number | HTTP | means |
| --- | --- | --- | --- |
`)
	for i, e := range Explanations() {
		number := fmt.Sprint(i)
		if !Code(i).Valid() {
			number = "only HTTP"
		}
		fmt.Fprintf(&b, "| [%s](#%s) | %s | %d | %s |\n", e.Code, e.Code, number, e.HTTP, e.Means)
	}
	for _, e := range Explanations() {
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n* **Was anything done?** %s\n* **What to do:** %s\n* **HTTP status:** %d\n", e.Code, e.Means, e.Done, e.Do, e.HTTP)
		if e.Exit != "" {
			fmt.Fprintf(&b, "* **Exit status:** %s\n", e.Exit)
		}
	}
	return b.String()
}
