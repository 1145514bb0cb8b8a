package web

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/health"
	"dmalloc/message"
)

// route is one thing that can be asked. Dispatch, the index, /openapi.json and the metrics read it here (WEB4).
type route struct {
	method    string // GET serves HEAD too
	path      string // with {addr}, {id} and {name} for one segment each
	name      string // the operation's id
	scope     scope  // who may use it
	about     string
	query     []param
	body      []field // a JSON object of these
	bytes     bool    // the body is bytes
	most      int64   // of the body, if not what Limits say
	status    int     // of success
	kind      string  // content type of success; "" is JSON
	answer    any     // a value of the type that success answers; nil is no body, or what kind says
	codes     []message.Code
	keyed     bool          // takes an Idempotency-Key
	catalog   bool          // the directory remembers its key, which needs format 6
	unkeyed   string        // why not, for a method other than GET
	provable  bool          // its change can have a receipt, as can every change of what is versioned
	ranged    bool          // of its bytes, a part can be asked for with Range, or sent with Content-Range
	versioned bool          // what it is about has an ETag, and heeds If-Match and If-None-Match
	patience  time.Duration // what it gives the heap unless ?timeout= says otherwise; 0 is 5 s
	always    bool          // also while too many requests are under way
	streams   bool          // it goes on for long, and has a bound of its own
	handle    func(*call) error

	segments []string // of path
}

// param is a parameter of the query.
type param struct{ name, about string }

var (
	memoryCodes   = []message.Code{message.NotAllocated, message.OutOfBounds, message.Leased, message.Lost}
	registerCodes = []message.Code{message.NotWritten}
	snapshotCodes = []message.Code{message.Missing, message.OutOfMemory, message.Lost, message.InUse}
	tableCodes    = []message.Code{message.Missing, message.Unsupported}
	documentCodes = []message.Code{message.Missing, message.Conflict, message.OutOfMemory}
	valueCodes    = []message.Code{message.Missing, message.Conflict, message.OutOfMemory}
	jobCodes      = []message.Code{message.NoSuchJob}
	faultCodes    = []message.Code{message.Unsupported}
	memberCodes   = []message.Code{message.NoSuchNode, message.Unsupported}
	nodeCodes     = []message.Code{message.NoSuchNode, message.AlreadyDead, message.AlreadyAlive, message.Unsupported}
)

// routes is the table. It is a function, because the index walks the table that holds it.
func routes() []route {
	all := []route{
		{method: "POST", path: "/v1/malloc", name: "malloc", scope: full, provable: true, about: "allocate memory; it reads as zero", keyed: true,
			body: []field{{"size", count, must, "the number of bytes, at least 1"}, {"name", text, may, "a name, which can then stand in place of the address in paths"},
				{"acks", text, may, "majority or all: how many owners must have each change of this allocation before it is acknowledged; by default as the cluster is set"}}, status: http.StatusCreated, answer: allocated{},
			codes: []message.Code{message.OutOfMemory, message.Taken, message.Unsupported}, handle: (*call).malloc},
		{method: "GET", path: "/v1/allocations", name: "listAllocations", scope: full, about: "list the allocations, ordered by address, one page at a time",
			query: []param{{"from", "the first address to list, or the name of an allocation"}, {"limit", "the most to list, 1 to 1000; 100 by default"},
				{"company", "only allocations with a block in this company"}, {"node", "only allocations with a block on this node"},
				{"state", "only allocations in this state: allocated, reserved, part or freeing"}},
			status: http.StatusOK, answer: page{}, handle: (*call).list},
		{method: "GET", path: "/v1/allocations/{addr}", name: "getAllocation", scope: full, about: "show the allocation that holds an address, with its companies, their owners and leaders",
			status: http.StatusOK, answer: described{}, codes: memoryCodes[:1], handle: (*call).describe},
		{method: "DELETE", path: "/v1/allocations/{addr}", name: "free", scope: full, provable: true, about: "free the allocation that starts at the address", keyed: true,
			status: http.StatusNoContent, codes: []message.Code{message.NotAllocated, message.AlreadyFree, message.Leased, message.InUse}, handle: (*call).free},
		{method: "GET", path: "/v1/memory/{addr}", name: "read", scope: full, about: "read bytes; each piece of 1 MiB is linearizable. With Range, the answer is 206 and that part", ranged: true,
			query:  []param{{"size", "the number of bytes: 100, 4k, 1MiB; by default, up to the end of the allocation"}},
			status: http.StatusOK, kind: "application/octet-stream", codes: memoryCodes, handle: (*call).read},
		{method: "PUT", path: "/v1/memory/{addr}", name: "write", scope: full, provable: true, about: "write the bytes of the body; each piece of 1 MiB is linearizable. A body over 1 MiB needs a Content-Length. With Content-Range, the bytes go that far behind the address", keyed: true, ranged: true,
			bytes: true, status: http.StatusOK, answer: written{}, codes: memoryCodes, handle: (*call).write},
		{method: "POST", path: "/v1/memory/{addr}/cas", name: "compareAndSwap", scope: full, provable: true, about: "compare and swap: set 8 bytes to new if they are old. They are one little-endian number, at an address that is a multiple of 8", keyed: true,
			body:   []field{{"old", word, must, "the value that must be there now"}, {"new", word, must, "the value to write"}},
			status: http.StatusOK, answer: swapped{}, codes: memoryCodes, handle: (*call).compareAndSwap},
		{method: "POST", path: "/v1/memory/{addr}/add", name: "fetchAdd", scope: full, provable: true, about: "add a number to 8 bytes, atomically. They are one little-endian number, which wraps around, at an address that is a multiple of 8", keyed: true,
			body:   []field{{"delta", delta, must, "the number to add; it may be negative"}},
			status: http.StatusOK, answer: added{}, codes: memoryCodes, handle: (*call).fetchAdd},
		{method: "POST", path: "/v1/transactions", name: "transact", scope: full, provable: true, about: "make several changes at one instant, in all companies, if all checks hold then; otherwise none. Up to 4096 pieces and 1 MiB in each company", keyed: true, most: maxWrite,
			body:   []field{{"if", several, may, "what has to hold: each element names bytes, or a key and its version"}, {"do", several, may, "what to change, in this order: each element has one member"}},
			status: http.StatusOK, answer: transacted{}, codes: append([]message.Code{message.Conflict, message.Missing, message.OutOfMemory, message.AlreadyFree, message.InUse}, memoryCodes...), handle: (*call).transact},
		{method: "GET", path: "/v1/names", name: "listNames", scope: full, about: "list the names of allocations",
			status: http.StatusOK, answer: nameList{}, handle: (*call).names},
		{method: "PUT", path: "/v1/names/{name}", name: "setName", scope: full, keyed: true, catalog: true, about: "name the allocation that starts at an address. The name ends with the allocation",
			body:   []field{{"address", spot, must, "the allocation's first address, or its present name"}},
			status: http.StatusOK, answer: message.Name{}, codes: []message.Code{message.NotAllocated, message.Taken, message.Unsupported}, handle: (*call).setName},
		{method: "DELETE", path: "/v1/names/{name}", name: "dropName", scope: full, keyed: true, catalog: true, about: "take a name away; the allocation stays",
			status: http.StatusNoContent, codes: memoryCodes[:1], handle: (*call).dropName},
		{method: "GET", path: "/v1/snapshots", name: "listSnapshots", scope: full, about: "list the snapshots of the heap, the oldest first, and how many copies there are of each",
			status: http.StatusOK, answer: snapshotList{}, handle: (*call).snapshots},
		{method: "POST", path: "/v1/snapshots", name: "snap", scope: full, keyed: true, catalog: true, about: "take a snapshot: the whole heap as it is at one instant",
			body:   []field{{"note", text, may, "what it is for: up to 200 bytes"}},
			status: http.StatusCreated, answer: snapped{}, codes: snapshotCodes[1:], patience: snapTime, handle: (*call).snap},
		{method: "PUT", path: "/v1/snapshot-schedule", name: "scheduleSnapshots", scope: full, keyed: true, catalog: true, about: "have the cluster take snapshots by itself, and remove the oldest of those",
			body:   []field{{"every_ms", count, must, "the time between two of them, in milliseconds; 0 takes no more"}, {"keep", count, must, "how many of them to keep"}},
			status: http.StatusOK, answer: message.Schedule{}, handle: (*call).schedule},
		{method: "GET", path: "/v1/snapshots/{id}", name: "getSnapshot", scope: full, about: "show one snapshot",
			status: http.StatusOK, answer: client.KeptSnapshot{}, codes: snapshotCodes[:1], handle: (*call).snapshot},
		{method: "DELETE", path: "/v1/snapshots/{id}", name: "dropSnapshot", scope: full, keyed: true, catalog: true, about: "remove a snapshot",
			status: http.StatusNoContent, codes: snapshotCodes[:1], handle: (*call).dropSnapshot},
		{method: "GET", path: "/v1/snapshots/{id}/memory/{addr}", name: "readSnapshot", scope: full, about: "read the bytes that were at an address. With Range, the answer is 206 and that part", ranged: true,
			query:  []param{{"size", "the number of bytes: 100, 4k, 1MiB; by default, up to the end of the allocation"}},
			status: http.StatusOK, kind: "application/octet-stream", codes: []message.Code{message.Missing, message.NotAllocated, message.OutOfBounds}, patience: snapTime, handle: (*call).readSnapshot},
		{method: "GET", path: "/v1/snapshots/{id}/file", name: "saveSnapshot", scope: full, about: "get a snapshot as a file, which another cluster can load",
			query:  []param{{"since", "leave out what this snapshot has; the file can only be loaded where that is"}},
			status: http.StatusOK, kind: "application/octet-stream", codes: snapshotCodes[:1], patience: fileTime, handle: (*call).saveSnapshot},
		{method: "POST", path: "/v1/snapshots/file", name: "loadSnapshot", scope: full, keyed: true, catalog: true, about: "put a snapshot on the list that comes as a file", bytes: true, most: mostFile,
			status: http.StatusCreated, answer: loadedSnapshot{}, codes: snapshotCodes, patience: fileTime, handle: (*call).loadSnapshot},
		{method: "POST", path: "/v1/snapshots/{id}/restore", name: "restoreSnapshot", scope: full, keyed: true, catalog: true, about: "make the whole heap what it was then. What it is until now becomes a snapshot, which undoes this",
			status: http.StatusOK, answer: restored{}, codes: snapshotCodes, patience: snapTime, handle: (*call).restore},
		{method: "GET", path: "/v1/leases", name: "listLeases", scope: full, about: "list the leases of all nodes, ordered by address",
			status: http.StatusOK, answer: leaseList{}, handle: (*call).leases},
		{method: "POST", path: "/v1/leases", name: "lease", scope: full, unkeyed: nodeLeases, about: "let this node cache the block that holds an address: r to read it, as other nodes still may; w to write it, exclusively",
			body:   []field{{"address", spot, must, "an address in the heap, or the name of an allocation"}, {"mode", text, must, "r or w"}, {"length_ms", count, may, "how long the lease lasts, in milliseconds: up to 30000; 10000 by default"}},
			status: http.StatusCreated, answer: message.Lease{}, codes: []message.Code{message.NotAllocated, message.Leased, message.Fenced, message.Lost}, handle: (*call).lease},
		{method: "DELETE", path: "/v1/leases/{addr}", name: "release", scope: full, unkeyed: nodeLeases, about: "give back this node's lease on the page at the address",
			status: http.StatusOK, answer: message.Lease{}, codes: []message.Code{message.Fenced}, handle: (*call).release},
		{method: "POST", path: "/v1/sync", name: "sync", scope: full, unkeyed: nodeLeases, about: "write back what this node has cached under its leases",
			body:   []field{{"address", spot, may, "write back only the block that holds this address, which may be the name of an allocation"}},
			status: http.StatusOK, answer: synced{}, codes: []message.Code{message.NotAllocated, message.Fenced}, handle: (*call).sync},
		{method: "GET", path: "/read/{addr}", name: "readRegister", scope: full, about: "read a register's value and tag. If the value is not UTF-8, it is in data, as base64",
			status: http.StatusOK, answer: register{}, codes: registerCodes, handle: (*call).readRegister},
		{method: "POST", path: "/write", name: "writeRegister", scope: full, keyed: true, catalog: true, about: "write a register; this is linearizable", most: maxWrite,
			body:   []field{{"addr", word, must, "the register's number"}, {"value", text, may, "the value: text in UTF-8, up to 1 MiB"}, {"data", coded, may, "use this instead of value for bytes that are not text"}},
			status: http.StatusOK, answer: tagged{}, handle: (*call).writeRegister},
		{method: "GET", path: "/registers/{addr}", name: "storedRegister", scope: full, about: "show what this node itself stores of a register",
			status: http.StatusOK, answer: register{}, codes: registerCodes, handle: (*call).storedRegister},
		{method: "GET", path: "/v1/registers", name: "listRegisters", scope: full, about: "list the registers that one node stores, ordered by number, one page at a time",
			query:  []param{{"from", "the first register to list"}, {"limit", "the most to list, 1 to 1000; 100 by default"}, {"node", "the node to ask about; by default, the one that gets the request"}},
			status: http.StatusOK, answer: registerPage{}, codes: []message.Code{message.NoSuchNode}, handle: (*call).listRegisters},
		{method: "GET", path: "/v1/registers/{addr}/place", name: "registerPlace", scope: full, about: "show which nodes keep a register",
			status: http.StatusOK, answer: registerPlace{}, handle: (*call).registerPlace},
		{method: "GET", path: "/v1/register-members", name: "registerMembers", scope: full, about: "list the nodes that keep registers",
			status: http.StatusOK, answer: message.Registers{}, handle: (*call).registerMembers},
		{method: "PUT", path: "/v1/register-members", name: "spreadRegisters", scope: full, keyed: true, catalog: true, about: "move all registers to exactly these nodes, and wait until they are there",
			body:   []field{{"nodes", nodeIDs, must, "the nodes that are to keep the registers"}},
			status: http.StatusOK, answer: spread{}, codes: []message.Code{message.NoSuchNode}, patience: spreadTime, handle: (*call).spreadRegisters},
		{method: "GET", path: "/v1/namespaces", name: "listNamespaces", scope: full, about: "list the namespaces, which documents are in",
			status: http.StatusOK, answer: namespaceList{}, handle: (*call).namespaces},
		{method: "PUT", path: "/v1/namespaces/{ns}", name: "makeNamespace", scope: full, keyed: true, catalog: true, about: "make a namespace, or give one another pager",
			body:   []field{{"pager", text, may, "what reading and writing a document mean; cluster by default"}, {"options", anything, may, "an object for the pager"}},
			status: http.StatusOK, answer: namespace{}, codes: []message.Code{message.Taken, message.OutOfMemory, message.Unsupported}, handle: (*call).makeNamespace},
		{method: "DELETE", path: "/v1/namespaces/{ns}", name: "dropNamespace", scope: full, keyed: true, catalog: true, about: "remove a namespace with all its documents",
			status: http.StatusNoContent, codes: documentCodes[:1], patience: maxTimeout, handle: (*call).dropNamespace},
		{method: "GET", path: "/v1/documents/{ns}", name: "listDocuments", scope: reader, about: "list the documents of a namespace, ordered by id, one page at a time",
			query:  []param{{"from", "the first id to list, or how it begins"}, {"limit", "the most to list, 1 to 1000; 100 by default"}},
			status: http.StatusOK, answer: documentPage{}, codes: documentCodes[:1], handle: (*call).listDocuments},
		{method: "POST", path: "/v1/documents/{ns}", name: "postDocument", scope: editor, provable: true, about: "make a document under an id that the node draws; the answer and its header Location have it", keyed: true, most: mostDocument,
			body: documentFields, status: http.StatusCreated, answer: created{}, codes: documentCodes, handle: (*call).postDocument},
		{method: "GET", path: "/v1/documents/{ns}/{id}", name: "getDocument", scope: reader, about: "read a document. Its ETag consists of its hash and its version; the header Rev has the version alone", versioned: true,
			status: http.StatusOK, answer: client.Document{}, codes: documentCodes[:2], handle: (*call).getDocument},
		{method: "PUT", path: "/v1/documents/{ns}/{id}", name: "putDocument", scope: editor, about: "make or replace a document. Entries without _id or _sig get them", versioned: true, keyed: true, most: mostDocument,
			body: documentFields, status: http.StatusOK, answer: client.Edited{}, codes: documentCodes, handle: (*call).putDocument},
		{method: "PATCH", path: "/v1/documents/{ns}/{id}", name: "patchDocument", scope: editor, about: "merge changes into a document, which is made if there is none and rev is missing. met in the answer has what they came upon that their writer had not seen, and dropped the changes that could not be made", versioned: true, keyed: true, most: mostDocument,
			body: []field{{"changes", anything, must, "a list of changes: [\"+\",at,entry], [\"-\",id], [\"M\",entry], [\">\",at,id], [\"HEAD_M\",id] or [\"NEXT_M\",id]"}, {"rev", word, may, "the version on which they were made"},
				{"changes_id", text, may, "a random word of up to 64 bytes. If you repeat the request with the same one, it is done only once"}},
			status: http.StatusOK, answer: client.Edited{}, codes: documentCodes, handle: (*call).patchDocument},
		{method: "DELETE", path: "/v1/documents/{ns}/{id}", name: "dropDocument", scope: editor, about: "remove a document", versioned: true, keyed: true,
			status: http.StatusNoContent, codes: documentCodes[:2], handle: (*call).dropDocument},
		{method: "GET", path: "/v1/documents/{ns}/{id}/watch", name: "watchDocument", scope: reader, about: "watch a document as server-sent events: first a document, and then changes whenever it changes, or gone. The data of an event is a JSON object with the document's rev and hash. With a timeout, the stream ends after that time",
			query:  []param{{"rev", "the version that you have; if it is the newest, the first event is current"}, {"hash", "the hash of the document that you have"}, {"sync", "true: nothing that may be old is told, and if there is no document the answer is 404"}},
			status: http.StatusOK, kind: eventStream, codes: []message.Code{message.Missing, message.Busy}, patience: watchTime, streams: true, handle: (*call).watchDocument},
		{method: "POST", path: "/v1/watch", name: "watchDocuments", scope: bearer, unkeyed: changesNothing, about: "watch many documents in one stream, whose events are those of GET /v1/documents/{ns}/{id}/watch. Each has the name of its document", most: mostWatched,
			query: []param{{"sync", "true: nothing that may be old is told"}}, body: []field{watchedField},
			status: http.StatusOK, kind: eventStream, codes: []message.Code{message.Missing, message.Busy}, patience: watchTime, streams: true, handle: (*call).watchDocuments},
		{method: "POST", path: "/v1/document-tools/{tool}", name: "documentTool", scope: bearer, unkeyed: changesNothing, about: "hash, compare or change documents that you send: tool is hash, index, diff, annotate, replay, commit, rebase or synced. Nothing is stored", most: maxWrite,
			body: toolFields, status: http.StatusOK, answer: toolAnswer{}, codes: []message.Code{message.Missing}, handle: (*call).documentTool},
		{method: "GET", path: "/v1/tables", name: "listTables", scope: full, about: "list the tables of keys with values",
			status: http.StatusOK, answer: tableList{}, handle: (*call).tables},
		{method: "PUT", path: "/v1/tables/{name}", name: "makeTable", scope: full, keyed: true, catalog: true, about: "make a table, or give the values of one a newer type, which may only add fields that may be absent",
			body:   []field{{"keys", text, must, "the kind of the keys: text, int, bytes, several such as name:text,revision:int, or content, the SHA-256 of the value"}, {"type", anything, must, "the type of the values, such as {\"balance\":\"int\",\"note\":\"text?\"}"}},
			status: http.StatusOK, answer: message.Table{}, codes: []message.Code{message.Taken, message.Missing, message.OutOfMemory, message.Unsupported}, handle: (*call).makeTable},
		{method: "GET", path: "/v1/tables/{name}", name: "listKeys", scope: full, about: "list the keys of a table in their order, one page at a time",
			query:  []param{{"from", "the first key to list, or how it begins"}, {"limit", "the most to list, 1 to 1000; 100 by default"}},
			status: http.StatusOK, answer: tablePage{}, codes: tableCodes[:1], handle: (*call).listKeys},
		{method: "POST", path: "/v1/tables/{name}", name: "putContent", scope: full, keyed: true, about: "store a value in a table with keys by content; the answer has its key. The body is bytes if that is the type of the table's values, otherwise JSON", bytes: true,
			status: http.StatusCreated, answer: client.TableRow{}, codes: valueCodes, patience: fileTime, handle: (*call).putValue},
		{method: "DELETE", path: "/v1/tables/{name}", name: "dropTable", scope: full, keyed: true, catalog: true, about: "remove a table with all its keys",
			status: http.StatusNoContent, codes: tableCodes[:1], patience: maxTimeout, handle: (*call).dropTable},
		{method: "GET", path: "/v1/tables/{name}/{key}", name: "getValue", scope: full, about: "read a value: bytes if that is the type of the table's values, otherwise JSON. The ETag is its version", versioned: true,
			status: http.StatusOK, kind: "*/*", codes: valueCodes[:2], patience: fileTime, handle: (*call).getValue},
		{method: "PUT", path: "/v1/tables/{name}/{key}", name: "putValue", scope: full, keyed: true, about: "set a key to the value in the body. With If-Match: ETAG it is done only if the key still has that version, and with If-None-Match: * only if it is not there", versioned: true, bytes: true,
			status: http.StatusOK, answer: client.TableRow{}, codes: valueCodes, handle: (*call).putValue},
		{method: "DELETE", path: "/v1/tables/{name}/{key}", name: "removeKey", scope: full, keyed: true, about: "remove a key; with If-Match, only if it still has that version", versioned: true,
			status: http.StatusNoContent, codes: valueCodes[:2], handle: (*call).removeKey},
		{method: "GET", path: "/v1/receipts/{receipt}", name: "receipt", scope: full, about: "prove a change to anybody: a file in the format c2sp.org/tlog-proof, which `dmalloc verify` checks without the cluster. A change that is asked for with Receipt: yes names its receipt in the header Receipt",
			status: http.StatusOK, kind: "text/plain; charset=utf-8", codes: []message.Code{message.Missing}, handle: (*call).receipt},
		{method: "GET", path: "/v1/keys", name: "keys", scope: full, about: "get the public keys with which nodes sign receipts, as a file for `dmalloc verify --keys`",
			status: http.StatusOK, kind: "text/plain; charset=utf-8", codes: []message.Code{message.Unsupported}, handle: (*call).keys},
		{method: "GET", path: "/v1/jobs", name: "listJobs", scope: full, about: "list the jobs: the built-in ones and the modules",
			status: http.StatusOK, answer: jobList{}, handle: (*call).listJobs},
		{method: "POST", path: "/v1/jobs", name: "runJob", scope: full, unkeyed: jobRun, about: "run a job on the node that holds most of its input", most: maxJob,
			body:   []field{{"job", text, must, "a job that GET /v1/jobs lists"}, {"addresses", addresses, must, "the job's input: registers, heap addresses and names of allocations. It can use no others"}, {"args", anything, may, "arguments for the job, up to 64 KiB; their meaning is up to the job"}},
			status: http.StatusOK, answer: message.JobResult{}, codes: append(jobCodes, message.JobFailed), patience: jobTime, handle: (*call).runJob},
		{method: "PUT", path: "/v1/jobs/{name}", name: "addJob", scope: full, keyed: true, catalog: true, about: "add or replace a job; the body is a WebAssembly module", bytes: true, most: message.MaxJobModule,
			status: http.StatusOK, answer: message.Job{}, patience: maxTimeout, handle: (*call).addJob},
		{method: "DELETE", path: "/v1/jobs/{name}", name: "dropJob", scope: full, keyed: true, catalog: true, about: "remove a job that was added",
			status: http.StatusNoContent, codes: jobCodes, handle: (*call).dropJob},
		{method: "GET", path: "/v1/nodes", name: "listNodes", scope: full, about: "list the nodes, and whether they are alive",
			status: http.StatusOK, answer: nodeList{}, handle: (*call).nodes},
		{method: "GET", path: "/v1/status", name: "clusterStatus", scope: full, about: "say whether the cluster is healthy, what is missing, and which nodes would restore it. This needs no quorum",
			status: http.StatusOK, answer: health.Report{}, always: true, handle: (*call).clusterStatus},
		{method: "GET", path: "/v1/picture", name: "picture", scope: full, about: "show all that is drawn of the cluster, at one moment: verdict, nodes, companies, links, faults and the last events. This needs no quorum",
			status: http.StatusOK, answer: client.Picture{}, always: true, handle: (*call).picture},
		{method: "GET", path: "/v1/picture/watch", name: "watchPicture", scope: full, about: "watch the picture as server-sent events: first a state, which is the answer of GET /v1/picture, then a change whenever something changes. A change is a JSON merge patch (RFC 7386), but nodes, companies and events change by id. After a gap comes another state. With a timeout, the stream ends after that time",
			status: http.StatusOK, kind: eventStream, codes: []message.Code{message.Busy}, patience: watchTime, always: true, handle: (*call).viewPicture},
		{method: "POST", path: "/v1/nodes", name: "addNode", scope: full, unkeyed: launcherState, about: "start a new node, and wait until it has joined. Companies move to it afterwards",
			body:   []field{{"host", text, may, "the host to start it on; by default, one with a free slot"}},
			status: http.StatusCreated, answer: client.Node{}, codes: memberCodes, patience: memberTime, handle: (*call).addNode},
		{method: "DELETE", path: "/v1/nodes/{id}", name: "removeNode", scope: full, unkeyed: launcherState, about: "move the data of a node to the others, end the node, and wait for that. If the request ends early, the node still leaves",
			status: http.StatusOK, answer: client.Removal{}, codes: memberCodes, patience: memberTime, handle: (*call).removeNode},
		{method: "POST", path: "/v1/nodes/{id}/kill", name: "kill", scope: full, unkeyed: launcherState, about: "kill a node's process with SIGKILL, and say which nodes lead now what it led",
			body:   []field{backAfter, byPower},
			status: http.StatusOK, answer: downed{}, codes: nodeCodes, handle: (*call).kill},
		{method: "POST", path: "/v1/nodes/{id}/revive", name: "revive", scope: full, unkeyed: launcherState, about: "start a dead node, and wait until it has caught up",
			status: http.StatusOK, answer: ordered{}, codes: nodeCodes, patience: maxTimeout, handle: (*call).revive},
		{method: "POST", path: "/v1/nodes/{id}/pause", name: "pause", scope: full, unkeyed: launcherState, about: "freeze a node's process with SIGSTOP, and say which nodes lead now what it led",
			body:   []field{backAfter},
			status: http.StatusOK, answer: downed{}, codes: nodeCodes, handle: (*call).pause},
		{method: "POST", path: "/v1/nodes/{id}/resume", name: "resume", scope: full, unkeyed: launcherState, about: "continue a frozen process with SIGCONT",
			status: http.StatusOK, answer: ordered{}, codes: nodeCodes, handle: (*call).resume},
		{method: "POST", path: "/v1/nodes/{id}/corrupt", name: "corrupt", scope: full, unkeyed: launcherState, about: "flip bits in the files of a dead node",
			body:   []field{{"seed", word, may, "the same seed flips the same bits of the same files; random by default"}},
			status: http.StatusOK, answer: damaged{}, codes: nodeCodes, handle: (*call).corrupt},
		{method: "GET", path: "/v1/faults", name: "listFaults", scope: full, about: "list the active faults",
			status: http.StatusOK, answer: faultList{}, codes: faultCodes, handle: (*call).faults},
		{method: "POST", path: "/v1/faults", name: "beginFault", scope: full, unkeyed: launcherState, about: "start a fault, and wait until the nodes apply it",
			body:   []field{{"fault", text, must, "a fault as the shell takes it, such as slow 0 1 50ms, partition 0,1|2,3 or disk full 2; `h` in the shell lists them"}, {"for", text, may, "end the fault after this time, such as 5s"}},
			status: http.StatusCreated, answer: client.Fault{}, codes: append(faultCodes, message.NoSuchNode), handle: (*call).beginFault},
		{method: "DELETE", path: "/v1/faults", name: "healAll", scope: full, unkeyed: launcherState, about: "end all faults",
			status: http.StatusOK, answer: healedList{}, codes: faultCodes, handle: (*call).heal},
		{method: "DELETE", path: "/v1/faults/{id}", name: "heal", scope: full, unkeyed: launcherState, about: "end one fault",
			status: http.StatusOK, answer: healedList{}, codes: faultCodes, handle: (*call).heal},
		{method: "GET", path: "/v1/monkey", name: "monkey", scope: full, about: "say what the monkey does, or did last, with a script that does the same again",
			status: http.StatusOK, answer: message.Monkey{}, codes: faultCodes, handle: (*call).monkey},
		{method: "POST", path: "/v1/monkey", name: "startMonkey", scope: full, unkeyed: launcherState, about: "start the monkey: it breaks nodes and links at irregular moments while people work, heals each fault, and never takes a majority",
			body: []field{{"every", text, may, "the mean time between the beginnings of faults, such as 30s, which is the default"}, {"faults", text, may, "kinds of faults with commas: kill, pause, partition, oneway, slow, drop, disk-slow; all but the last by default"},
				{"at", text, may, "leaders or backups: break only nodes that lead companies, or only others"}, {"seed", count, may, "the seed of the faults; random by default"}, {"for", text, may, "stop after this time; by default, it goes on until it is stopped"}},
			status: http.StatusCreated, answer: message.Monkey{}, codes: faultCodes, handle: (*call).startMonkey},
		{method: "DELETE", path: "/v1/monkey", name: "stopMonkey", scope: full, unkeyed: launcherState, about: "stop the monkey, and wait until it has healed what it broke and compared the owners",
			status: http.StatusOK, answer: message.Monkey{}, codes: faultCodes, patience: memberTime, handle: (*call).stopMonkey},
		{method: "GET", path: "/v1/companies", name: "listCompanies", scope: full, about: "list the companies: addresses, owners, leader, term, use",
			status: http.StatusOK, answer: companyList{}, handle: (*call).companies},
		{method: "POST", path: "/v1/companies/{id}/recover", name: "recover", scope: full, unkeyed: recovery, about: "restore a company that has lost the majority of its owners for good, from what survives. Without yes, the request is refused, and the message says what may be lost",
			body:   []field{{"yes", flag, may, "accept the loss that the refusal names"}},
			status: http.StatusOK, answer: client.Recovery{}, codes: faultCodes, patience: maxTimeout, handle: (*call).recover},
		{method: "POST", path: "/v1/companies/{id}/lead", name: "lead", scope: full, unkeyed: leadership, about: "make a node the leader of a company that it owns",
			body:   []field{{"node", count, must, "the id of the node"}},
			status: http.StatusOK, answer: leading{}, codes: memberCodes[:1], handle: (*call).lead},
		{method: "PUT", path: "/v1/master", name: "setMaster", scope: full, keyed: true, catalog: true, about: "choose a master: it leads all companies that it owns, and does so again whenever it is back",
			body:   []field{{"node", count, must, "the id of the node"}},
			status: http.StatusOK, answer: client.Mastery{}, codes: memberCodes, handle: (*call).setMaster},
		{method: "DELETE", path: "/v1/master", name: "dropMaster", scope: full, keyed: true, catalog: true, about: "end the choice of a master; leaders stay until an election",
			status: http.StatusNoContent, codes: memberCodes[1:], handle: (*call).dropMaster},
		{method: "GET", path: "/v1/leaders", name: "listLeaders", scope: full, about: "list the elections so far: who led which company, and when",
			status: http.StatusOK, answer: leaderList{}, handle: (*call).leaders},
		{method: "GET", path: "/v1/graph.dot", name: "graph", scope: full, about: "draw the heap or the cluster in the DOT language",
			query:  []param{{"what", "allocations (the default), cluster or elections"}},
			status: http.StatusOK, kind: "text/vnd.graphviz; charset=utf-8", handle: (*call).graph},
		{method: "GET", path: "/", name: "page", scope: public, about: "the page that shows the cluster in a browser, and breaks it", status: http.StatusOK, kind: "text/html; charset=utf-8", always: true, handle: (*call).page},
		{method: "GET", path: "/page/page.css", name: "pageStyle", scope: public, about: "the page's style", status: http.StatusOK, kind: "text/css; charset=utf-8", always: true, handle: (*call).page},
		{method: "GET", path: "/page/page.js", name: "pageScript", scope: public, about: "the page's script", status: http.StatusOK, kind: "text/javascript; charset=utf-8", always: true, handle: (*call).page},
		{method: "GET", path: "/client.js", name: "client", scope: shared, about: "a JavaScript module with which a page uses documents, also offline", status: http.StatusOK, kind: "text/javascript; charset=utf-8", always: true, handle: (*call).page},
		{method: "GET", path: "/list", name: "list", scope: public, about: "a shared list: an example of what /client.js does", status: http.StatusOK, kind: "text/html; charset=utf-8", always: true, handle: (*call).page},
		{method: "GET", path: "/list.css", name: "listStyle", scope: public, about: "the example's style", status: http.StatusOK, kind: "text/css; charset=utf-8", always: true, handle: (*call).page},
		{method: "GET", path: "/list-worker.js", name: "listWorker", scope: public, about: "what opens the example without a connection", status: http.StatusOK, kind: "text/javascript; charset=utf-8", always: true, handle: (*call).page},
		{method: "GET", path: "/v1/origins", name: "origins", scope: bearer, about: "list the addresses of the nodes as a page finds them, which goes on at another if its own dies", status: http.StatusOK, answer: nodeOrigins{}, always: true, handle: (*call).origins},
		{method: "GET", path: "/v1", name: "index", scope: full, about: "list all paths", status: http.StatusOK, answer: index{}, handle: (*call).index},
		{method: "GET", path: "/metrics", name: "metrics", scope: full, about: "this node's metrics in the Prometheus text format",
			status: http.StatusOK, kind: "text/plain; version=0.0.4; charset=utf-8", always: true, handle: (*call).metrics},
		{method: "GET", path: openPath, name: "healthz", scope: public, about: "say that the process is alive", status: http.StatusOK, answer: vital{}, always: true, handle: (*call).healthz},
		{method: "GET", path: "/status/", name: "status", scope: full, about: "say that the process is alive, in one word", status: http.StatusOK, kind: "text/plain; charset=utf-8", always: true, handle: (*call).pong},
		{method: "GET", path: "/readyz", name: "readyz", scope: full, about: "say whether each company of this node has a leader; the status is 503 if not. Companies with too few live owners are named, but still count as ready", status: http.StatusOK, answer: vital{}, always: true, handle: (*call).readyz},
		{method: "GET", path: "/openapi.json", name: "openapi", scope: full, about: "this description of the API", status: http.StatusOK, kind: "application/json", always: true, handle: (*call).openapi},
	}
	for i := range all {
		all[i].segments = strings.Split(all[i].path, "/")
	}
	return all
}

func (rt *route) variable(segment string) bool { return strings.HasPrefix(segment, "{") }

// match says whether the path is the route's, and what stands for its braces.
func (rt *route) match(segments []string) (vars []string, ok bool) {
	if len(segments) != len(rt.segments) {
		return nil, false
	}
	for i, s := range rt.segments {
		switch {
		case rt.variable(s) && segments[i] != "":
			vars = append(vars, segments[i])
		case s != segments[i]:
			return nil, false
		}
	}
	return vars, true
}

// longest is what ?timeout= may ask for.
func (rt *route) longest() time.Duration { return max(maxTimeout, rt.patience) }

func (rt *route) parameters() string {
	names := "timeout"
	for _, p := range rt.query {
		names += ", " + p.name
	}
	return names
}

// find picks the route of a request. Without one, allowed are the methods that the path takes.
func (s *Server) find(method string, u *url.URL) (rt *route, vars, allowed []string) {
	segments := strings.Split(u.EscapedPath(), "/")
	for i, s := range segments { // a key may have a /, which is %2F then
		if plain, err := url.PathUnescape(s); err == nil {
			segments[i] = plain
		}
	}
	if method == http.MethodHead {
		method = http.MethodGet
	}
	for i := range s.routes {
		rt := &s.routes[i]
		vars, ok := rt.match(segments)
		if ok && rt.method == method {
			return rt, vars, nil
		}
		if ok {
			allowed = append(allowed, rt.method)
			if rt.method == http.MethodGet {
				allowed = append(allowed, http.MethodHead)
			}
		}
	}
	return nil, nil, allowed
}

// missing refuses a request that has no route.
func missing(a *answer, r *http.Request, allowed []string) error {
	if len(allowed) == 0 {
		return &failure{http.StatusNotFound, "not_found", "there is nothing at " + message.Quote(r.URL.Path) + "; GET /v1 lists all paths"}
	}
	slices.Sort(allowed)
	allow := strings.Join(allowed, ", ")
	a.Header().Set("Allow", allow)
	return &failure{http.StatusMethodNotAllowed, "method_not_allowed", message.Quote(r.URL.Path) + " does not take " + message.Quote(r.Method) + "; use " + allow}
}
