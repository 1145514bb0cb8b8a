package limits

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// areas lists every limit that a user can meet. docs/reference/limits.md is generated from it, and TestLimits tries it.
func areas() []area {
	return []area{
		clusterLimits(), faultLimits(), heapLimits(), snapshotLimits(), transactionLimits(), tableLimits(), lockLimits(), pagerLimits(), documentLimits(),
		registerLimits(), signedLimits(), jobLimits(), programLimits(), httpLimits(), batchLimits(), shellLimits(),
	}
}

const (
	invalid  = "invalid_argument"
	noSpace  = "out_of_memory"
	tooLarge = "413 too_large"
)

func clusterLimits() area {
	flag := func(name string) func(*user, int) refusal {
		return func(u *user, n int) refusal { return u.up("-n", "1", name, strconv.Itoa(n)) }
	}
	network := func(u *user, dot string) refusal { return u.up(u.file("net.dot", dot)) }
	return area{name: "cluster", limits: []limit{
		{what: "number of nodes, including removed nodes", source: "message MaxNodes", beyond: "exit status 3", onlyBeyond: true, try: flag("-n")},
		{what: "connections of Go clients and shells to one node; at most half of its limit on open files", source: "internal/transport MaxClientConnections",
			beyond: "the longest idle one is closed; if none is idle, `busy`", provedBy: "internal/transport TestLongestIdleClientMakesSpace"},
		{what: "number of companies", source: "message MaxCompany", beyond: notStarted, onlyBeyond: true, try: flag("--companies")},
		{what: "blocks preallocated by `--runs`", source: "message MaxRun", beyond: notStarted, try: flag("--runs")},
		{what: "capacity of a company", source: "internal/core/cluster/ring MaxCapacity+message.PageSize", unit: inBytes,
			beyond: "the excess `--memory` is unused", provedBy: "internal/core/cluster/ring TestPlanTakesNonsense"},
		{what: "length of a hostfile line", source: "internal/launcher maxHostLine", unit: inBytes, beyond: notStarted, try: func(u *user, n int) refusal {
			return u.up("-n", "1", "--hostfile", u.file("hostfile", padded("localhost slots=1", n)+"\n"))
		}},
		{what: "hosts in a hostfile", source: "internal/launcher maxHosts", beyond: notStarted, try: func(u *user, n int) refusal {
			return u.up("-n", "1", "--hostfile", u.file("hostfile", fmt.Sprintf("localhost\nunused[2-%d]\n", n)))
		}},
		{what: "size of a network topology (DOT) file", source: "internal/launcher maxDot", unit: inBytes, beyond: notStarted, try: func(u *user, n int) refusal {
			if n > 64<<20 {
				return u.up("/dev/zero") // which has no size, and no end
			}
			return network(u, padded("graph net { 0 }", n))
		}},
		{what: "subgraphs in a topology file", source: "internal/launcher maxSubgraphs", beyond: notStarted, try: func(u *user, n int) refusal {
			return network(u, "graph net {"+nested("{", "0", "}", n)+"}")
		}},
		{what: "edge operators (`--`) in a topology file", source: "internal/launcher maxEdges", beyond: notStarted, onlyBeyond: true, try: func(u *user, n int) refusal {
			return network(u, "graph net {"+strings.Repeat("0--1 ", min(n, 4<<20))+"}")
		}},
		{what: "link latency in a topology file", source: "internal/launcher maxLatency", unit: inNanoseconds, beyond: notStarted, onlyBeyond: true, try: func(u *user, n int) refusal {
			return network(u, fmt.Sprintf(`graph net { 0 -- 1 [latency="%dms"] }`, n))
		}},
		{what: "number of access tokens", source: "internal/server/web maxTokens", beyond: notStarted, try: func(u *user, n int) refusal {
			return u.up("-n", "1", "--token-file", u.file("tokens", listOf("secret-token-#", "\n", n)))
		}},
		{what: "size of the token file", source: "internal/server/web maxTokenFile", unit: inBytes, beyond: notStarted, try: func(u *user, n int) refusal {
			return u.up("-n", "1", "--token-file", u.file("tokens", padded("secret-token\n", n)))
		}},
	}}
}

func faultLimits() area {
	healed := func(format string) func(*user, int) refusal {
		return func(u *user, n int) refusal {
			defer u.must("heal")
			return u.shell(format, n)
		}
	}
	return area{name: "faults", flags: []string{"-n", "2", "--replicas", "1"}, limits: []limit{
		{what: "injected link or disk delay", source: "internal/core/faults MaxDelay", unit: inNanoseconds, beyond: invalid, try: healed("slow 0 1 %dms")},
		{what: "injected clock offset", source: "internal/core/faults MaxClock", unit: inNanoseconds, beyond: invalid, try: healed("clock 1 +%dms")},
		{what: "number of active faults", source: "internal/core/faults MaxFaults", beyond: "busy", try: func(u *user, n int) refusal {
			return u.upTo("faults", n, func(i int) refusal { return u.shell("slow 0 1 %dus", i+1) })
		}},
	}}
}

func heapLimits() area {
	return area{name: "heap", setup: []string{"m 8 as first"}, limits: []limit{
		{what: "lease duration", source: "message MaxLease", unit: inMilliseconds, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("lease first r %dms", n)
		}},
		{what: "size of an atomic write", source: "message MaxAtomic", unit: inBytes, beyond: "it is written in pieces", provedBy: "internal/integration TestTransfersAreNotTorn"},
		{what: "leases per company", source: "internal/core/leases MaxLeases", beyond: "`busy`", provedBy: "internal/core/leases TestFullTable"},
		{what: "length of an allocation, table or namespace name", source: "message MaxNameLen", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("m 8 as %s", letters(n))
		}},
		{what: "number of named allocations", source: "message MaxNames", beyond: "`out_of_memory`", provedBy: "internal/core/cluster/directory TestAllNamesInUse"},
	}}
}

func snapshotLimits() area {
	return area{name: "snapshots", limits: []limit{
		{what: "scheduled snapshots retained (`--keep`)", source: "message MaxSnapshots/2", beyond: invalid, try: func(u *user, n int) refusal {
			defer u.must("snap every off")
			return u.shell("snap every 24h --keep %d", n)
		}},
		{what: "length of the path of a backup directory", source: "message MaxBackupPath", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			defer u.must("snap every off")
			return u.shell("snap every 24h --to /dev/null/%s", letters(n-len("/dev/null/"))) // nothing can be created there
		}},
		{what: "size of the list of locks that are held during a restore", source: "message MaxHeldLocksBytes", unit: inBytes, beyond: "`out_of_memory`", provedBy: "internal/integration TestRestoreOfManyLocks"},
		{what: "length of a note", source: "message MaxNote", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("snap as %s", letters(n))
		}},
		{what: "number of snapshots", source: "message MaxSnapshots", beyond: noSpace, try: func(u *user, n int) refusal {
			if u.made["snapshots"] == 0 {
				u.made["snapshots"] = u.count("snap ls", "snapshots")
			}
			return u.upTo("snapshots", n, func(i int) refusal {
				u.must("m 8") // equal heaps would share an id
				return u.shell("snap")
			})
		}},
		{what: "size of a snapshot file uploaded over HTTP", source: "internal/server/web/snapshots maxFile", unit: inBytes, beyond: tooLarge, onlyBeyond: true, try: func(u *user, n int) refusal {
			return u.upload("POST", "/v1/snapshots/file", n)
		}},
	}}
}

func transactionLimits() area {
	setup := []string{"m 1MiB as one"}
	return area{name: "transactions", flags: []string{"--companies", "2", "--memory", "256MiB"}, setup: setup, limits: []limit{
		{what: "checks and changes, [guaranteed](../transactions.md#limits)", source: "message MaxTxItems", beyond: invalid, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/transactions?timeout=30s", `{"do":[`+listOf(`{"write":{"address":"one+#0","value":"x"}}`, ",", n)+`]}`)
		}},
		{what: "keys, addresses and written data, guaranteed", source: "message MaxTxBytes", unit: inBytes, spare: 8 * 64, beyond: invalid, try: func(u *user, n int) refusal {
			write := `{"write":{"address":"one","value":"` + letters(min(n/8, 1<<20)) + `"}}`
			return u.http("POST", "/v1/transactions?timeout=30s", `{"do":[`+listOf(write, ",", 8)+`]}`)
		}},
		{what: "data read and written between `begin` and `commit`", source: "client maxSessionBytes", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			size := min(n, 100<<20)
			u.must(fmt.Sprintf("m %d as large", size), "begin")
			defer u.must("abort", "f large")
			return u.shell("r large copy")
		}},
	}}
}

func tableLimits() area {
	setup := []string{"kv table anything text any", "kv table files text bytes", "kv table photos content bytes"}
	return area{name: "tables", setup: setup, limits: []limit{
		{what: "key size, including 2 bytes of overhead per text column", source: "message MaxKey-9", unit: inBytes, spare: 2, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("kv put anything %s 1", letters(n))
		}},
		{what: "time to live of a key", source: "message MaxTTL", unit: inNanoseconds, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("kv put anything expiring 1 --ttl %dms", n)
		}},
		{what: "columns per key", source: "internal/core/tables maxColumns", beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("kv table columns%d %s int", n, listOf("c#:int", ",", n))
		}},
		{what: "value size, both as sent and as stored", source: "message MaxValue", unit: inBytes, spare: 16, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("kv put files k %s", u.sparse("value", n))
		}},
		{what: "file size in a table with `content` keys", source: "client MaxContentSize", unit: inBytes, beyond: invalid, onlyBeyond: true, try: func(u *user, n int) refusal {
			return u.shell("kv put photos %s", u.sparse("photo", n))
		}},
		{what: "nesting depth of a value", source: "internal/core/tables maxNest", beyond: invalid, try: func(u *user, n int) refusal {
			return u.http("PUT", "/v1/tables/anything/k", nested("[", "1", "]", n))
		}},
		{what: "nesting depth of a type", source: "internal/core/tables maxDepth", beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("kv table deep%d text %s", n, nested("[", `"int"`, "]", n))
		}},
		{what: "size of a row in an imported file", source: "internal/core/tables/tablefile MaxRow", unit: inBytes, beyond: invalid, onlyBeyond: true, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/import/anything", "key,value\n"+letters(n))
		}},
		{what: "size of a file imported over HTTP", source: "internal/server/web/tables maxImport", unit: inBytes, beyond: tooLarge, onlyBeyond: true, try: func(u *user, n int) refusal {
			return u.upload("POST", "/v1/import/anything", n)
		}},
		{what: "type versions per table", source: "message MaxTableTypes", beyond: noSpace, try: func(u *user, n int) refusal {
			return u.upTo("types", n, func(i int) refusal { return u.shell("kv table grown text {%s}", listOf(`"f#":"int?"`, ",", i+1)) })
		}},
		{what: "total size of a table's type versions", source: "message MaxTableText", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell(`kv table wide%d text {"%s":"int"}`, n, letters(n-len(`{"":"int"}`)))
		}},
		{what: "number of tables and namespaces", source: "message MaxTables", beyond: noSpace, try: func(u *user, n int) refusal {
			if u.made["tables"] == 0 {
				u.made["tables"] = u.count("kv tables", "tables")
			}
			return u.upTo("tables", n, func(i int) refusal { return u.shell("kv table t%d text int", i) })
		}},
	}}
}

func documentLimits() area {
	put := func(u *user, entries string) refusal { return u.http("PUT", "/v1/documents/d/put", "["+entries+"]") }
	return area{name: "documents", setup: []string{"ns add d"}, limits: []limit{
		{what: "entries per document", source: "internal/core/documents/document MaxEntries", beyond: invalid, try: func(u *user, n int) refusal {
			return put(u, listOf("{}", ",", n))
		}},
		{what: "stored size of a document", source: "internal/core/documents/document MaxContent", unit: inBytes, spare: 128, beyond: invalid, try: func(u *user, n int) refusal {
			return put(u, `{"t":"`+letters(n)+`"}`)
		}},
		{what: "nesting depth of an entry", source: "internal/core/documents/document MaxDepth", beyond: invalid, try: func(u *user, n int) refusal {
			return put(u, nested(`{"a":`, "1", "}", n))
		}},
		{what: "length of a document or entry ID", source: "internal/core/documents/document MaxID", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return put(u, `{"_id":"`+letters(n)+`"}`)
		}},
		{what: "changes per edit", source: "internal/core/documents/document MaxChanges", beyond: invalid, try: func(u *user, n int) refusal {
			return u.http("PATCH", "/v1/documents/d/edited", `{"changes":[`+listOf(`["+",0,{"n":#}]`, ",", n)+`]}`)
		}},
		{what: "encoded size of an edit", source: "internal/core/documents/document MaxEditSize", unit: inBytes, onlyBeyond: true, beyond: invalid, try: func(u *user, n int) refusal {
			// A document is smaller, so only an edit that removes entries again could be this large and succeed.
			return u.http("PATCH", "/v1/documents/d/large", `{"changes":[`+listOf(`["+",0,{"t":"`+letters(n/2)+`"}]`, ",", 2)+`]}`)
		}},
		{what: "changes passed to a document tool", source: "internal/core/documents/document MaxChangeList", beyond: invalid, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/document-tools/replay?timeout=30s", `{"document":[],"changes":[`+listOf(`["-","a"]`, ",", min(n, 100_000))+`]}`)
		}},
		{what: "length of an edit ID", source: "internal/core/documents/document MaxEditID", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.http("PATCH", "/v1/documents/d/named", `{"changes_id":"`+letters(n)+`","changes":[["+",0,{}]]}`)
		}},
		{what: "JSON size of a document or edit in a request", source: "internal/server/web/documents maxDocumentBody", unit: inBytes, beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("PUT", "/v1/documents/d/put", padded("[]", n))
		}},
		{what: "size of pager options", source: "message MaxOptions", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell(`ns add paged%d sim --options {"delay":"%s1ms"}`, n, strings.Repeat("0", n-len(`{"delay":"1ms"}`)))
		}},
		{what: "documents per stream", source: "client MaxWatched", beyond: invalid, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/watch", `{"documents":[`+listOf(`"d/w#"`, ",", n)+`]}`)
		}},
	}}
}

func writeRegister(u *user, n int) refusal { return u.shell("reg w 1 %s", letters(min(n, 4<<20))) }

func registerLimits() area {
	return area{name: "registers", limits: []limit{
		{what: "value size", source: "message MaxData", unit: inBytes, beyond: invalid, try: writeRegister},
		{what: "replicas per register", source: "message MaxReplicas", beyond: "exit status 3", try: func(u *user, n int) refusal {
			return u.up("-n", "1", "--register-replicas", strconv.Itoa(n))
		}},
	}}
}

func signedLimits() area {
	return area{name: "signed registers", flags: []string{"-n", "4", "--companies", "1", "--registers", "signed"}, limits: []limit{
		{what: "value size", source: "message MaxSigned", unit: inBytes, beyond: invalid, try: writeRegister},
	}}
}

// module is a WebAssembly module whose function run does nothing. It has the given memory, and is padded to size if that is not 0.
func module(pages, size int) string {
	section := func(id byte, content string) string {
		return string(binary.AppendUvarint([]byte{id}, uint64(len(content)))) + content
	}
	m := "\x00asm\x01\x00\x00\x00" + section(1, "\x01\x60\x00\x00") + section(3, "\x01\x00") +
		section(5, string(binary.AppendUvarint([]byte{1, 0}, uint64(pages)))) + section(7, "\x01\x03run\x00\x00") + section(10, "\x01\x02\x00\x0b")
	if size > 0 {
		m += section(0, "\x01p"+letters(size-len(m)-7)) // with a length of four bytes
	}
	return m
}

func jobLimits() area {
	return area{name: "jobs", setup: []string{"reg w 1 text"}, limits: []limit{
		{what: "inputs per job", source: "message MaxJobAddresses", beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("job count %s", listOf("1", " ", n))
		}},
		{what: "JSON size of the arguments", source: "message MaxJobArgs", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("job count 1 --args %s}", padded("{", n-1))
		}},
		{what: "length of a `grep` pattern", source: "internal/server/programs/job maxPattern", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell(`job grep 1 --args {"pattern":"%s"}`, letters(n))
		}},
		{what: "result size", source: "message MaxJobResult", unit: inBytes, beyond: "`job_failed`", provedBy: "internal/server/programs/job TestHostile"},
		{what: "run time", source: "internal/server/programs/job DefaultTime", unit: inNanoseconds, beyond: "`job_failed`", provedBy: "internal/server/programs/job TestHostile"},
		{what: "memory per module", source: "internal/server/programs/job DefaultMemory", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			if r := u.http("PUT", "/v1/jobs/m0", module((n+0xffff)>>16, 0)); r.code != "" {
				return r
			}
			return u.shell("job m0 1")
		}},
		{what: "module size", source: "message MaxJobModule", unit: inBytes, beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("PUT", "/v1/jobs/m0", module(1, n))
		}},
		{what: "length of a module name", source: "message MaxJobName", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.http("PUT", "/v1/jobs/"+letters(n), module(1, 0))
		}},
		{what: "number of modules", source: "internal/core/cluster/directory maxJobs", beyond: noSpace, try: func(u *user, n int) refusal {
			return u.upTo("modules", n-1, func(i int) refusal { return u.http("PUT", fmt.Sprintf("/v1/jobs/m%d", i), module(1, 0)) }) // one has a long name
		}},
	}}
}

func programLimits() area {
	return area{name: "programs", limits: []limit{
		{what: "heap size of a program", source: "message PrivateSize", unit: inBytes, beyond: "`malloc` returns NULL", provedBy: "internal/e2e TestPrivatePagesSurvive"},
		{what: "nodes that map a shared region concurrently", source: "message MaxMappers", beyond: "`out_of_memory`", provedBy: "internal/core/programs/coherence TestTooManyMappers"},
		{
			what: "one read or write in the heap of `--threads`", source: "message MaxSparseRange", unit: inBytes,
			beyond: "`out_of_bounds`", provedBy: "internal/server/programs/mapd TestSparseRequestsAreBounded",
		},
		{what: "ranks of `dmalloc run -n`", source: "internal/launcher/ranks MaxRanks", beyond: "exit status 2", provedBy: "internal/e2e TestRanks"},
		{what: "shared regions per company", source: "message MaxMappings", beyond: noSpace, try: func(u *user, n int) refusal {
			return u.upTo("mappings", n, func(int) refusal {
				u.must("m 4KiB")
				return u.shell("map _")
			})
		}},
	}}
}

func httpLimits() area {
	return area{name: "HTTP", setup: []string{"m 65MiB as large", "ns add d"}, limits: []limit{
		{what: "size of the request line and headers", source: "internal/server/web maxHeader", unit: inBytes, spare: 128, beyond: "431 too_large", try: func(u *user, n int) refusal {
			return u.http("GET", "/v1/nodes", "", "Padding: "+letters(n))
		}},
		{what: "JSON body size, unless listed separately", source: "internal/server/web defaultJSON", unit: inBytes, beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/malloc", padded(`{"size":1}`, n))
		}},
		{what: "size of a write", source: "internal/server/web defaultBody", unit: inBytes, beyond: tooLarge, try: func(u *user, n int) refusal {
			return u.upload("PUT", "/v1/memory/large?timeout=30s", n)
		}},
		{what: "length of `Idempotency-Key`", source: "internal/server/web maxKey", unit: inBytes, beyond: "400 " + invalid, try: func(u *user, n int) refusal {
			return u.http("POST", "/v1/malloc", `{"size":1}`, "Idempotency-Key: "+letters(n))
		}},
		{what: "`?timeout=`, except for table values, snapshots and other long operations", source: "internal/server/web MaxTimeout", unit: inNanoseconds, beyond: "400 " + invalid, try: func(u *user, n int) refusal {
			return u.http("GET", fmt.Sprintf("/v1/nodes?timeout=%dms", n), "")
		}},
		{what: "rows per page of a listing", source: "internal/server/web MaxPage", beyond: "400 " + invalid, try: func(u *user, n int) refusal {
			return u.http("GET", fmt.Sprintf("/v1/allocations?limit=%d", n), "")
		}},
		{what: "time to transfer each 64 KiB of a request or response body", source: "internal/server/web defaultStall", unit: inNanoseconds, beyond: "408 `timeout`, or the connection is closed", provedBy: "internal/server/web TestBodiesOfAllSpeeds"},
		{what: "concurrent requests per caller", source: "internal/server/web defaultOpen", beyond: "503 `busy`, or a stalled request is evicted", provedBy: "internal/server/web TestStalledRequestsLeaveRoom"},
		{what: "transfer buffers per caller", source: "internal/server/web defaultTransfers", unit: inMiB, beyond: "the request waits, or a stalled transfer is evicted", provedBy: "internal/server/web TestOnlySlowTransfersAreEvicted"},
		{what: "number of connections", source: "internal/server/web defaultConnections", beyond: "the oldest idle connection is closed", provedBy: "internal/server/web TestOldestIdleConnectionIsClosed"},
		{what: "memory for watch lists per caller", source: "internal/server/web maxWatchBytes", unit: inBytes, beyond: "503 `busy`", provedBy: "internal/server/web TestWatchedDocumentsAreBounded"},
		{what: "memory for large unread events per caller", source: "internal/server/web maxEventBytes", unit: inBytes, beyond: "the stream is closed", provedBy: "internal/server/web TestStalledStreamsHoldBoundedEvents"},
		{what: "cluster state streams (`/v1/picture/watch`) per caller", source: "internal/server/web/status maxViewers", beyond: "503 busy", try: func(u *user, n int) refusal {
			return u.upTo("viewers", n, func(int) refusal { return u.stream("/v1/picture/watch") })
		}},
		{what: "Raft streams (`/v1/raft/watch`) per caller", source: "internal/server/web/raft maxStreams", beyond: "503 busy", try: func(u *user, n int) refusal {
			return u.upTo("viewers of Raft", n, func(int) refusal { return u.stream("/v1/raft/watch") })
		}},
		{what: "event streams and waiting lock requests per caller", source: "internal/server/web defaultStreams", beyond: "503 busy", try: func(u *user, n int) refusal {
			return u.upTo("streams", n, func(int) refusal { return u.stream("/v1/documents/d/a/watch") })
		}},
	}}
}

func shellLimits() area {
	return area{name: "shell", setup: []string{"ns add d"}, limits: []limit{
		{what: "length of a command line", source: "repl maxLine", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("%s", padded("t", n))
		}},
		{what: "command timeout", source: "repl maxTimeout", unit: inNanoseconds, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("set timeout %dms", n)
		}},
		{what: "length of an `sql` query", source: "internal/server/company/sqlview maxValue", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("sql %s1", padded("select", min(n, 4<<20)-1))
		}},
		{what: "file size for `doc load`", source: "repl/documents maxDocumentFile", unit: inBytes, beyond: invalid, try: func(u *user, n int) refusal {
			return u.shell("doc load d/a %s", u.file("document.json", padded("[]", n)))
		}},
		{what: "documents watched in the background by `doc watch`", source: "repl MaxWatched", beyond: "`busy`", provedBy: "repl TestTooManyWatchesAtThePrompt"},
		{what: "files updated by `graph --follow`", source: "repl/admin maxFollowed", beyond: "busy", try: func(u *user, n int) refusal {
			return u.upTo("graphs", n, func(i int) refusal { return u.shell("graph g%d.dot --follow", i) })
		}},
	}}
}
