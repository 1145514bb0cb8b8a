package node_test

import (
	"strings"

	"dmalloc/message"
)

// This file states who may send which request. It follows the manual's tables of roles and scopes, and must not be derived from
// message.Spec or web.Route: access_test.go compares running nodes with it, so that a wrong row in those tables fails a test.

// rank orders the callers. Each may do what those before it may.
type rank int

const (
	outsider rank = iota // has no accepted credential
	scoped               // has a token with scopes
	reader
	writer
	admin
	joiner   // may become a node: with certificates, it needs that of a node, and otherwise it is any admin
	launcher // the process that starts the nodes
	member   // a node of the cluster
)

// operationsOf lists every operation under the lowest rank that may send it without arguments.
var operationsOf = map[rank]string{
	reader: `NONE TEST READ DUMP TABLE GATHER NAMES TAGS LOOK GET SCAN OUTBOUND REFRESH FEED PIN PAGER SEEK SIGN PROVE LEAVES
		LEASES TELL MAPS MAPD SPARSE KEPT FETCH REGGET REGCONF REGLIST REGSHOW REGSTORE REGLIARS
		DIRECTORY FORMAT STATUS PULSE STATS ELECTIONS WHOISLEADER SQL LOG VERIFY SPACE METRICS FAULTS CHRONICLE` +
		// A reader uses these for the locks of a consistent read, and for the write-back of a register.
		` CHANGE PLEDGE FULFIL ABORT OUTCOME FINISH REGPUT`,
	writer: `MALLOC FREE WRITE CAS ADD BATCH RESERVE COMMIT CONFIRM DROP NAME TABLEADD TABLEDROP LEASE RELEASE SYNC TAKE MAP
		REGKEY REGTAG REGPERMIT JOB JOBADD JOBDROP RECORD`,
	admin: `SNAP KEEP FORGET RESTORE SCHEDULE CHECK STORE TABLEMOVE REGCHANGE REGRECOVER REPLICAS MASTER LEADER RECOVER UPGRADE RAISE
		NODEADD NODEREMOVE DIE REVIVE PAUSE RESUME FAULT HEAL CORRUPT MONKEY ANNOUNCE STEP TRACE GOROUTINES JOURNAL`,
	joiner:   `ADMIT PEER RENEW`,
	launcher: `RETIRE DISMISS GONE NEEDS`,
	member: `TAG RUN CLAIM SETTLE REVOKE REGDONE REGLAYOUT REGUSE REGDIGEST JOBRUN GOSSIP MEMBER APPLIED BOOT RESOURCES WIDEN MOVE
		REPLACE FOUND CAPACITY FINGERPRINT`,
}

// notRequests are replies, and entries that only a leader appends to its own log. No caller may have them served.
var notRequests = strings.Fields(`OK ALIVE LEADER_OK LEADER_AGAIN TERM EXPIRE REAP PAGEOUT COMPACT COMPARE`)

// classifiedMessage is a request for the message port, with the lowest rank that may send it.
type classifiedMessage struct {
	name string
	need rank
	m    message.Message
}

var oneWrite = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: []byte("k"), Value: 1, Data: []byte("v")})

// messagesWithArguments are the requests whose arguments change who may send them.
var messagesWithArguments = []classifiedMessage{
	{"a transaction that writes", writer, message.Message{Op: message.CHANGE, Data: oneWrite}},
	{"preparing a write", writer, message.Message{Op: message.PREPARE, Data: oneWrite}},
	{"a read that pauses registers", admin, message.Message{Op: message.REGGET, Token: 1}},
	{"a listing that pauses registers", admin, message.Message{Op: message.REGLIST, Token: 1}},
	{"aborting an allocation", writer, message.Message{Op: message.ABORT, Address: message.HeapBase}},
	{"finishing a free", writer, message.Message{Op: message.FINISH, Address: message.HeapBase}},
	{"starting mapd", writer, message.Message{Op: message.MAPD, Value: message.MapdStart}},
	{"writing a sparse heap", writer, message.Message{Op: message.SPARSE, Value: message.SparseWrite}},
	{"writing through a pager", writer, message.Message{Op: message.PAGER, Value: message.PagerWrite}},
	{"removing a name", writer, message.Message{Op: message.NAME, Value: message.NameRemove}},
	{"a leader's step for a name", admin, message.Message{Op: message.NAME, Value: message.NameRemove + 1}},
	{"showing the monkey", reader, message.Message{Op: message.MONKEY, Data: []byte(`{}`)}},
	{"stopping the monkey", admin, message.Message{Op: message.MONKEY, Data: []byte(`{"do":"stop"}`)}},
	{"lifting a writer's ban", admin, message.Message{Op: message.REGKEY, Value: message.KeyUnban}},
	{"forgiving a liar", admin, message.Message{Op: message.REGLIARS, Value: message.LiarsForgive}},
	{"mirroring another cluster", admin, message.Message{Op: message.TABLEADD, Data: message.JSON(message.Table{Pager: &message.Pager{Kind: "remote"}})}},
	{"joining a mapping", joiner, message.Message{Op: message.MAP, Value: message.MapJoin}},
	{"expiring a mapping's member", member, message.Message{Op: message.MAP, Value: message.MapExpire}},
	{"a planned change of the registers", member, message.Message{Op: message.REGCHANGE, Value: 1}},
	{"releasing a node's lease", member, message.Message{Op: message.RELEASE, Token: 1}},
}

// routeClass is a set of HTTP routes with the same rule.
type routeClass struct {
	need rank
	// scopes are those of a token with scopes that admit it, if the route's namespace is todo.
	scopes []string
	routes string // one on each line
}

// The scopes of the tokens in access_test.go.
const (
	editsTodo  = "documents:todo"
	readsTodo  = "documents:todo:read"
	editsOther = "documents:other"
)

const (
	liveness = "GET /healthz"
	profiles = "GET /debug/pprof/cmdline" // is not among web.Operations
)

var routeClasses = []routeClass{
	{need: outsider, routes: liveness + `
		GET /
		GET /client.js
		GET /list
		GET /list-worker.js
		GET /list.css
		GET /page/page.css
		GET /page/page.js`},
	{need: reader, scopes: []string{editsTodo, readsTodo, editsOther}, routes: `
		GET /v1/origins
		POST /v1/document-tools/{tool}
		POST /v1/watch`},
	{need: reader, scopes: []string{editsTodo, readsTodo}, routes: `
		GET /v1/documents/{ns}
		GET /v1/documents/{ns}/{id}
		GET /v1/documents/{ns}/{id}/watch`},
	{need: writer, scopes: []string{editsTodo}, routes: `
		POST /v1/documents/{ns}
		PUT /v1/documents/{ns}/{id}
		PATCH /v1/documents/{ns}/{id}
		DELETE /v1/documents/{ns}/{id}`},
	{need: reader, routes: `
		GET /metrics
		GET /openapi.json
		GET /read/{addr}
		GET /readyz
		GET /registers/{addr}
		GET /status/
		GET /v1
		GET /v1/allocations
		GET /v1/allocations/{addr}
		POST /v1/batch/get
		POST /v1/batch/read
		GET /v1/companies
		GET /v1/export/{name}
		GET /v1/faults
		GET /v1/graph.dot
		GET /v1/jobs
		GET /v1/keys
		GET /v1/leaders
		GET /v1/leases
		GET /v1/locks
		GET /v1/locks/{lock}
		GET /v1/memory/{addr}
		GET /v1/monkey
		GET /v1/names
		GET /v1/namespaces
		GET /v1/nodes
		GET /v1/picture
		GET /v1/picture/watch
		GET /v1/receipts/{receipt}
		GET /v1/register-members
		GET /v1/registers
		GET /v1/registers/{addr}/place
		GET /v1/snapshots
		GET /v1/snapshots/{id}
		GET /v1/snapshots/{id}/file
		GET /v1/snapshots/{id}/memory/{addr}
		GET /v1/status
		GET /v1/tables
		GET /v1/tables/{name}
		GET /v1/tables/{name}/{key}`},
	{need: writer, routes: `
		DELETE /v1/allocations/{addr}
		PUT /v1/allocations/{addr}
		POST /v1/batch/free
		POST /v1/batch/malloc
		POST /v1/batch/put
		POST /v1/batch/write
		POST /v1/import/{name}
		POST /v1/jobs
		DELETE /v1/jobs/{name}
		PUT /v1/jobs/{name}
		POST /v1/leases
		DELETE /v1/leases/{addr}
		DELETE /v1/locks/{lock}
		POST /v1/locks/{lock}
		PUT /v1/locks/{lock}
		POST /v1/malloc
		PUT /v1/memory/{addr}
		POST /v1/memory/{addr}/add
		POST /v1/memory/{addr}/cas
		DELETE /v1/names/{name}
		PUT /v1/names/{name}
		DELETE /v1/namespaces/{ns}
		PUT /v1/namespaces/{ns}
		POST /v1/pagers/{ns}/calls
		PUT /v1/pagers/{ns}/calls/{handle}
		DELETE /v1/pagers/{ns}/documents/{id}
		PUT /v1/pagers/{ns}/documents/{id}
		POST /v1/sync
		DELETE /v1/tables/{name}
		POST /v1/tables/{name}
		PUT /v1/tables/{name}
		POST /v1/tables/{name}/remove
		DELETE /v1/tables/{name}/{key}
		PUT /v1/tables/{name}/{key}
		POST /v1/tables/{name}/{key}/increment
		DELETE /v1/tables/{name}/{key}/ttl
		PUT /v1/tables/{name}/{key}/ttl
		POST /v1/transactions
		POST /write`},
	{need: admin, routes: profiles + `
		POST /v1/companies/{id}/lead
		POST /v1/companies/{id}/recover
		DELETE /v1/faults
		POST /v1/faults
		DELETE /v1/faults/{id}
		DELETE /v1/master
		PUT /v1/master
		DELETE /v1/monkey
		POST /v1/monkey
		POST /v1/nodes
		DELETE /v1/nodes/{id}
		POST /v1/nodes/{id}/corrupt
		POST /v1/nodes/{id}/kill
		POST /v1/nodes/{id}/pause
		POST /v1/nodes/{id}/resume
		POST /v1/nodes/{id}/revive
		POST /v1/raft/step
		GET /v1/raft/watch
		PUT /v1/register-members
		PUT /v1/snapshot-schedule
		POST /v1/snapshots
		POST /v1/snapshots/file
		DELETE /v1/snapshots/{id}
		POST /v1/snapshots/{id}/restore`},
}
