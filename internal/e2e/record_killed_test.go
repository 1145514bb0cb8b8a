//go:build long

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/message"
)

// crashes spreads the kinds of unfinished work over the formats that have them. Add a row for each release.
var crashes = map[int]struct {
	flags []string
	crash func(*recording) // stores the data that it needs, reads everything back, and kills the cluster
}{
	3: {crash: crashWhileIdle},
	4: {crash: crashInMembershipChange, flags: []string{"--runs", "16"}},
	5: {crash: crashWithFullCompany},
	6: {crash: crashInMove},
	7: {crash: crashInRestore},
	8: {crash: crashInRestore},
	9: {crash: crashInTransactions},
}

// recordKilled records a cluster whose processes were all killed. It has too little data for a Raft snapshot to be due.
func recordKilled(t *testing.T, format int) {
	plan, ok := crashes[format]
	if !ok {
		t.Fatalf("format %d has no row in crashes; add one", format)
	}
	r := startRecording(t, format, append([]string{"--memory", "12MiB"}, plan.flags...)...)

	r.storeMemory()
	if format < firstFormatWithTables {
		r.storeSpanningAllocation()
	} else {
		r.storeNamedData()
		r.takeSnapshot()
		r.run(`w config 5 later; f spare; kv put stock later 1; kv rm stock pears; doc add todo/groceries {"text":"later"}`)
	}

	plan.crash(r)
	r.save(killedFixture(format))
}

// storeMemory stores what every format has.
func (r *recording) storeMemory() {
	r.run("m 100; w _ 11 hello world; m 64; f _; m 33; w _ 6 second; m 8; add _ 41; add _ 1; cas _ 42 43")
	for _, register := range recordedRegisters {
		r.run("reg w %s overwritten; reg w %[1]s register %[1]s", register)
	}
}

// storeSpanningAllocation makes an allocation that is larger than a company.
func (r *recording) storeSpanningAllocation() {
	r.run("m 5MiB; w _ 8 spanning")
}

// storeNamedData stores names, a table and a document.
func (r *recording) storeNamedData() {
	r.run("m 100 as config; w config 5 first; m 8 as spare; m 8 as freed; f freed; m 8; name _ wallet")
	r.run("kv table stock text int; kv put stock apples 3; kv put stock pears 4; kv put stock apples 5")
	r.run("begin; w wallet 4 paid; kv put stock plums 6; commit")
	r.run(`ns add todo; doc add todo/groceries {"text":"milk"}`)
}

func crashWhileIdle(r *recording) {
	r.readBack()
	r.killAll(r.pids())
}

// crashWithFullCompany stores 900 keys, of which company 1 accepts some only because keys do not count against its capacity before
// format 6. A replay by the later rule would refuse them. It then leaves two transactions prepared.
func crashWithFullCompany(r *recording) {
	const (
		keys      = 900
		keyBytes  = 1000
		roomBytes = 200 << 10 // enough for the values of company 1, but not for its third of the keys
	)
	r.allocateIn(1, r.company(1).Room-roomBytes)
	r.run("kv table wide text int")
	stored := 0 // bytes of keys in company 1
	for i := range keys {
		key := fmt.Sprintf("k%0*d", keyBytes-1, i)
		r.run("kv put wide %s %d", key, i)
		if result[struct{ Company int }](r.live, "kv inspect wide "+key).Company == 1 {
			stored += keyBytes
		}
	}
	if stored <= roomBytes {
		r.t.Fatalf("company 1 has %d bytes of keys, want more than the %d that were free", stored, roomBytes)
	}
	crashInTransactions(r)
}

// crashInTransactions leaves two transactions prepared in company 3. Their home, company 2, has committed one, and never heard of
// the other.
func crashInTransactions(r *recording) {
	const home, other = 2, 3
	checked := r.allocateIn(home, 1)
	undecided, committed := r.allocateIn(other, 4), r.allocateIn(other, 4)

	// A read would complete the committed transaction. So the release reads the final value first, and the transaction writes it again.
	r.run("w %s 4 kept; w %s 4 done", undecided, committed)
	r.readBack()
	r.run("w %s 4 lost", committed)

	prepare := func(seq uint64, address message.Addr, value string) message.Txn {
		txn := message.Txn{Client: message.ClientID{1}, Seq: seq}
		write := message.AppendItem(nil, &message.Item{Kind: message.SetBytes, Address: address, Data: []byte(value)})
		r.toLeader(other, message.Message{Op: message.PREPARE, Txn: txn, Value: home, Data: write})
		return txn
	}
	pids, began := r.pids(), time.Now()
	prepare(1, undecided, "lost")
	txn := prepare(2, committed, "done")
	check := message.AppendItem(nil, &message.Item{Kind: message.CheckBytes, Address: checked, Size: 1, Data: []byte{0}})
	r.toLeader(home, message.Message{Op: message.CHANGE, Txn: txn, Index: 1, Blocks: []message.Block{{Company: other}}, Data: check})
	signalAll(pids, syscall.SIGSTOP)
	prepared := time.Since(began)
	r.killAll(pids)

	if prepared > time.Second {
		r.t.Fatalf("the transactions were prepared for %v, and a leader resolves them after 2s; record again", prepared)
	}
}

// crashInMembershipChange kills the cluster while node 2 replaces the replicas of a disk that it has lost.
func crashInMembershipChange(r *recording) {
	r.readBack()
	r.run("kill 2")
	killWhen := r.slowDown()
	r.begin("revive 2 --wipe")
	killWhen("a joining replica", func(d *message.Directory) bool {
		changing := slices.ContainsFunc(d.Companies, func(c message.Company) bool { return c.Changing() })
		return changing && d.Nodes[2].Incarnation == 1 && d.Nodes[2].Boot == 1
	})
}

// crashInMove kills the cluster when a slot move has transferred some of its keys.
func crashInMove(r *recording) {
	const keys, valueBytes = 150, 20 << 10 // a move of half of a company's keys needs several batches
	r.run("kv table large text text")
	for i := range keys {
		r.run(`kv put large k%d "%s%d"`, i, strings.Repeat("v", valueBytes), i)
	}
	r.readBack()
	usedByOthers := func() uint64 { return r.company(2).Used + r.company(3).Used }
	before := usedByOthers()
	killWhen := r.slowDown()

	// Keys leave a company that is three quarters full.
	size := r.company(1).Room - 256<<10
	filler := r.allocateIn(1, size)
	r.readback.AtEnd = append(r.readback.AtEnd, allocationFact(filler.String(), make([]byte, size)))

	r.until("the first batch", func() bool { return usedByOthers() > before })
	killWhen("a move", func(d *message.Directory) bool { return d.Table("large").Move != nil })
}

// crashInRestore kills the cluster when the directory has committed a restore, whose companies have not started yet.
func crashInRestore(r *recording) {
	// From this format on, the cluster also completes the restore of the registers by itself.
	const firstFormatWithRestoring = 8
	restoresRegisters := r.format >= firstFormatWithRestoring
	if restoresRegisters {
		r.run("reg w 2 later")
	}
	r.readback.AtEnd = r.readback.AtSnapshot

	killWhen := r.slowDown()
	r.begin("snap restore " + r.readback.Snapshot + " --yes")
	killWhen("a restore", func(d *message.Directory) bool {
		return d.Company(1).Generation > 0 && (d.Restoring != nil) == restoresRegisters
	})
}

// slowDown delays all links, so that each step of the cluster's work takes long enough to be interrupted. The returned function
// kills the cluster as soon as its directory is in some state.
func (r *recording) slowDown() (killWhen func(what string, reached func(*message.Directory) bool)) {
	r.run("lead 0 0") // node 0 thus has the newest directory
	type node struct{ PID int }
	leader := result[struct{ Nodes []node }](r.live, "nodes").Nodes[0].PID
	for _, link := range [][2]int{{0, 1}, {0, 2}, {1, 2}} {
		r.must(fmt.Sprintf("slow %d %d 80ms", link[0], link[1]))
	}

	return func(what string, reached func(*message.Directory) bool) {
		r.until(what, func() bool { return reached(r.directory()) })
		pids := r.pids()
		others := slices.DeleteFunc(slices.Clone(pids), func(pid int) bool { return pid == leader })
		signalAll(others, syscall.SIGSTOP)
		interrupted := reached(r.directory())
		r.killAll(pids)
		if !interrupted {
			r.t.Fatalf("%s ended before the cluster was killed; record again", what)
		}
	}
}
