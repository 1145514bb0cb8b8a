package message

import (
	"fmt"
	"math"
)

// Op is the operation of a message. The numbers are part of the wire format, so only append to the list. Each operation also
// needs a row in specs.
//
// In the comments on the constants, "directory:", "launcher:" and the like name the recipient, capitalized words are fields of
// Message, and sections are those of the package comment.
type Op uint8

const (
	NONE  Op = iota // no operation
	OK              // the reply to a request
	ALIVE           // liveness signal; also the early reply that NeedCallback requests
	TEST            // echo

	MALLOC // allocate Size bytes
	FREE   // free the allocation that starts at Address
	WRITE  // write Data at Address
	READ   // read Size bytes at Address
	DUMP   // describe the allocation that contains Address
	TABLE  // list at most Value allocations, starting at Address

	LEASE   // lease the pages of the Size bytes at Address to node Final, in its session Value: section 10
	RELEASE // release lease Token or, without a token, all leases of node Final in its sessions up to Value
	REVOKE  // lease holder: release lease Token
	SNAP    // freeze Company, capture its state for a snapshot, or unfreeze it: section 15

	LEADER      // transfer the leadership of Company to node Value
	WHOISLEADER // ask for the leader of Company
	LEADEROK    // reply: Final is the leader of Company in Term
	LEADERAGAIN // reply: no live leader is known; ask again

	DIE    // launcher: send SIGKILL to node Value; Size may have the bits DieMachine and DiePower
	REVIVE // launcher: restart node Value
	PAUSE  // launcher: send SIGSTOP to node Value and, if Size is 1, to its mapd
	RESUME // launcher: send SIGCONT to node Value

	RESERVE // RESERVE to FINISH: two-phase commit of an allocation that spans companies: section 5
	COMMIT
	CONFIRM
	ABORT
	OUTCOME
	DROP
	FINISH

	TERM // the first log entry of a new leader
	CAS  // if the 8 bytes at Address equal Size, replace them with Value
	ADD  // add Value to the 8 bytes at Address

	DIRECTORY // return the directory as JSON; Value 1 requests a linearizable read
	STATUS    // return the status of this node and its replicas as JSON
	STATS     // return this node's counters and latencies as JSON
	SQL       // run the read-only query in Data on this node's page table
	LOG       // return the last Value operations of Company that this node knows of
	ELECTIONS // return the elections that this node has observed
	BOOT      // directory: the node described in Data is starting
	REPLACE   // directory: the learner described in Data (Move) has become a voter
	RETIRE    // directory: the node in Data has lost its disk, and returns with the incarnation given there

	REGTAG // REGTAG to REGDIGEST: the quorum protocol of registers: section 6
	REGGET
	REGPUT
	REGCONF
	REGLIST
	REGDIGEST
	// REGCHANGE goes to the directory, and sets the registers' members to those in Data. With Value 1, a node planned the change
	// at directory epoch Size. With Value 0, a user chose it at register epoch Size (0: any).
	REGCHANGE
	REGDONE // directory: the registers' reconfiguration of epoch Value is complete
	GOSSIP  // a packet of the failure detector; it has no reply
	JOB     // run the job described in Data on the node that stores most of its input
	JOBRUN  // run the job on this node
	JOBADD  // directory: add the job module described in Data
	JOBDROP // directory: remove the job module named in Data
	FAULT   // launcher: inject the fault described in Data; the reply's Data has its ID
	HEAL    // launcher: end the faults that Data selects, or all faults; the reply's Data lists them
	FAULTS  // launcher: list the active faults
	CORRUPT // launcher: flip a bit in the memory of node Value, or bits in its files if it is down

	GOROUTINES // return this node's goroutine stacks, as at most MaxData bytes of text
	METRICS    // return the content of /metrics, as at most MaxData bytes of text
	JOURNAL    // return the last lines of this node's diagnostic log
	VERIFY     // return the checksums of this node's replica of Company: section 7

	EXPIRE // the leader of Term has decided that lease Token has expired: section 10
	SYNC   // lease holder: write back the dirty data in the Size bytes at Address, or all dirty data if Size is 0
	LEASES // list at most Value leases of Company, starting at Address

	CAPACITY   // set the capacity of Company to Value bytes
	ADMIT      // directory: add the node described in Data; the reply's Value is its ID
	DISMISS    // directory: start to remove node Value
	GONE       // directory: node Value stores nothing any more, and has left the cluster
	MOVE       // directory: start the membership change described in Data (Move)
	FOUND      // directory: create the company described in Data
	NODEADD    // launcher: start a new node, as described in Data (AddRequest)
	NODEREMOVE // launcher: drain and remove node Value
	RECOVER    // directory: restart a company from one surviving replica; Data (Move) names both
	MEMBER     // ask whether replica Value is in the Raft configuration of Company; only the leader replies, with JSON true or false

	RUN    // preallocate a run of Length blocks of Size bytes for node Final, in its session Value: section 11
	CLAIM  // report that the blocks of run Token below Size are allocated, and ask to allocate those below Length
	SETTLE // reclaim the unused blocks of run Token, or of node Final's sessions up to Value
	TAKE   // node: allocate Size bytes from your runs
	TELL   // node: report to the companies what you have allocated from your runs

	NAME    // directory: bind the name in Data (Name) to its address; Value 1 removes the name
	UPGRADE // directory: raise the cluster format to Value
	RAISE   // launcher: perform UPGRADE, and record the format in cluster.json

	CHRONICLE // launcher: return the event log, which covers nodes, links and the announcements of drills
	ANNOUNCE  // launcher: append the text in Data to the event log
	PULSE     // long poll for STATUS, which returns after an event or after Size milliseconds: section 14

	SPACE // return this replica's view of how full the address window of Company is (Layout, JSON)

	KEPT     // list the snapshots that this node stores, or return the result of capture Token of Company: section 15
	FETCH    // return the snapshot chunks whose hashes are in Data
	STORE    // store the snapshot chunks in Data
	KEEP     // directory: add the snapshot described in Data to the list of snapshots
	FORGET   // directory: remove the snapshot named in Data from the list
	RESTORE  // directory: restart the companies as Data (Restore) describes; Value 1 cancels all restores planned so far
	SCHEDULE // directory: set the snapshot schedule to Data (Schedule)
	MASTER   // directory: make node Value the preferred leader of all companies that it owns; Size 1 clears the preference

	APPLIED // reply when replica Value of Company has applied entry Index: section 16
	CHECK   // scrub this node's chunks of the snapshot named in Data, and repair the damaged ones

	MONKEY // launcher: start, stop or query the injection of random faults, as Data (MonkeyRequest) says

	CHANGE         // apply the items in Data atomically; with Txn, this is the commit decision and Blocks lists the participants: section 17
	PREPARE        // validate and lock the items in Data for Txn, whose coordinator is company Value
	COMMITPREPARED // commit the prepared items of Txn, which its coordinator has decided to commit
	LOOK           // validate the checks in Data without changing anything
	GET            // return the value of the key in Data
	SCAN           // list the keys in the range of the CheckKeys item in Data

	TABLEADD  // directory: create the table described in Data, or give its values a newer type
	TABLEDROP // directory: drop the table named in Data

	SIGN   // sign the root of the receipt tree of Company: section 18
	PROVE  // return an inclusion proof or a consistency proof for that tree
	LEAVES // return the leaves of that tree, starting at number Value

	FEED // change feed: wait up to Size milliseconds for changes to the keys of Company after cursor Value: section 19

	REFRESH // return the keys whose versions differ from those in Data: section 17

	PAGEOUT // write back the live documents in Data for the leader of Term, and reserve Size more versions for it: section 20

	SEEK // the documents in Data are being watched: fetch them from the service that their namespace mirrors

	MAP   // perform step Value on the mapping of the allocation at Address: section 21
	MAPS  // query the mappings of Company; Value selects the query
	RENEW // renew the lease of the member in Data on the mapping at Address
	MAPD  // return the status of this node's mapd; Value 1 starts it if it is not running

	REGSHOW   // return this replica's signed state of a signed register: section 22
	REGPERMIT // sign a permit for the write in Data to use its tag
	REGSTORE  // store the certified value in Data, and sign an acknowledgment
	REGKEY    // directory: perform step Value on the writer's key in Data
	REGLIARS  // perform step Value on this node's evidence against Byzantine replicas

	RECORD // directory: return the outcome stored under this client and seq or, if there is none, perform step Value: section 4

	TAG  // perform step Value on the tag that ties a name to the allocation at Address: section 23
	TAGS // read which of the names in Data still have their allocation

	FORMAT // value 0: the newest format that the node's program supports; otherwise: whether all members support format Value

	PEER // return this node's identity and the peer addresses that it knows, as JSON; a node sends its own table in Data

	REAP // remove the expired keys in Data, each only if it still has the version and deadline given there: section 17

	TABLEMOVE // directory: perform step Value of the slot move that Data describes

	PIN // perform step Value on a point-in-time view of a key range of Company: see PinOpen

	OUTBOUND // return the end of the next batch of a slot move or, with Txn, the keys that the batch has locked: section 17

	PAGER // perform step Value of the exchange with a custom pager: section 24

	BATCH  // apply the independent changes in Data, all of the kind Value: section 25
	GATHER // serve the independent reads in Data, all of the kind Value

	NAMES // read at most Value entries of the directory's name index, starting at the name in Data: section 23

	RESOURCES // directory: record the memory and the disk alarm of the node described in Data

	REGRECOVER // directory: move the registers to the nodes in Data, and abandon the other members; Value is the register epoch

	TRACE // return the events that this node has recorded after the cursor in Data, and keep recording for a few seconds

	WIDEN // directory: let one more company take new data in a packed cluster, by raising Directory.Widened to Value

	NEEDS // directory: set Company.Need of the companies in Data, and divide the nodes' memory accordingly

	COMPACT // release free pages of the arenas of values, or pack the values of the keys in Data: section 17

	REPLICAS  // directory: set Directory.Replicas to Value and RegisterReplicas to Size; Data is as in NEEDS
	REGLAYOUT // directory: move the registers to the RegisterLayout in Data, which was planned at directory epoch Value
	REGUSE    // directory: record that a user has written a register (Directory.RegistersUsed)

	STEP // deliver or drop a Raft message of a held company, or end a replica's timer, as Data says

	SPARSE // find, read or write bytes of a sparse mapping, at its home; Value is the step: section 21

	COMPARE     // a log entry that changes nothing; every owner takes the fingerprint of its state after it: section 7
	FINGERPRINT // return the fingerprint that a replica of Company had at entry Index, or have its leader log a COMPARE

	opEnd
)

func (o Op) String() string {
	if o < opEnd {
		return specs[o].Name
	}
	return fmt.Sprintf("OP(%d)", uint8(o))
}

// Valid reports whether this version of the protocol defines the operation.
func (o Op) Valid() bool { return o < opEnd }

// Spec returns the row that describes the operation. The caller must not modify it. An operation that is not Valid has
// the zero Spec.
func (o Op) Spec() *Spec { return &specs[o] }

// Logged reports whether the operation changes a company, and therefore goes through its Raft log.
func (o Op) Logged() bool { return specs[o].Logged }

// specs has one row for each operation, and an element for every value of Op, so that a lookup needs no bounds check. The rows are
// built by three functions in spec.go, where Spec explains each column:
//
//	logged(name, target, senders, role, text in `log`, may have a receipt, kept if its outcome is unknown, oldest format)
//	unlogged(name, target, senders, role, may be resent while it runs, refused if it would run late)
//	reply(name)
//
// Message.Needs has the exceptions to the column of roles. docs/design/adding-an-operation.md says what else a new operation needs.
var specs = [math.MaxUint8 + 1]Spec{
	// Bytes and allocations.
	MALLOC: logged("MALLOC", ToCompany, FromAnyone, ReadWrite, "allocate", withReceipt, keepInDoubt, anyFormat),
	FREE:   logged("FREE", ToCompany, FromAnyone, ReadWrite, "free", withReceipt, noDoubt, anyFormat),
	WRITE:  logged("WRITE", ToCompany, FromAnyone, ReadWrite, "write", withReceipt, noDoubt, anyFormat),
	CAS:    logged("CAS", ToCompany, FromAnyone, ReadWrite, "cas", withReceipt, keepInDoubt, anyFormat),
	ADD:    logged("ADD", ToCompany, FromAnyone, ReadWrite, "add", withReceipt, keepInDoubt, anyFormat),
	READ:   unlogged("READ", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	DUMP:   unlogged("DUMP", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	TABLE:  unlogged("TABLE", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),

	// Batches.
	BATCH:  logged("BATCH", ToCompany, FromAnyone, ReadWrite, "batch", noReceipt, noDoubt, anyFormat),
	GATHER: unlogged("GATHER", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),

	// Allocations that span companies (two-phase commit).
	RESERVE: logged("RESERVE", ToCompany, FromAnyone, ReadWrite, "reserve", noReceipt, noDoubt, anyFormat),
	COMMIT:  logged("COMMIT", ToCompany, FromAnyone, ReadWrite, "commit", withReceipt, keepInDoubt, anyFormat),
	CONFIRM: logged("CONFIRM", ToCompany, FromAnyone, ReadWrite, "confirm", noReceipt, noDoubt, anyFormat),
	ABORT:   logged("ABORT", ToCompany, FromAnyone, ReadWrite, "abort", noReceipt, noDoubt, anyFormat),
	OUTCOME: logged("OUTCOME", ToCompany, FromAnyone, ReadWrite, "abort", noReceipt, noDoubt, anyFormat), // the only change that it can make is an abort
	DROP:    logged("DROP", ToCompany, FromAnyone, ReadWrite, "drop", noReceipt, noDoubt, anyFormat),
	FINISH:  logged("FINISH", ToCompany, FromAnyone, ReadWrite, "finish", noReceipt, noDoubt, anyFormat),

	// Names of allocations.
	NAME:  logged("NAME", ToDirectory, FromAnyone, ReadWrite, "name an address", noReceipt, noDoubt, anyFormat),
	TAG:   logged("TAG", ToCompany, FromNodes, Admin, "tag", noReceipt, noDoubt, anyFormat),
	NAMES: unlogged("NAMES", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	TAGS:  unlogged("TAGS", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),

	// Transactions, keys, tables and documents. Two rows keep their released names, which statistics and stored refusals contain.
	CHANGE:         logged("CHANGE", ToCompany, FromAnyone, ReadWrite, "change", withReceipt, noDoubt, anyFormat),
	PREPARE:        logged("PLEDGE", ToCompany, FromAnyone, ReadWrite, "pledge", noReceipt, noDoubt, anyFormat),
	COMMITPREPARED: logged("FULFIL", ToCompany, FromAnyone, ReadWrite, "change", noReceipt, noDoubt, anyFormat),
	PAGEOUT:        logged("PAGEOUT", ToOwnLog, FromNobody, Admin, "write back", noReceipt, noDoubt, anyFormat),
	COMPACT:        logged("COMPACT", ToOwnLog, FromNobody, Admin, "compact values", noReceipt, noDoubt, anyFormat),
	REAP:           logged("REAP", ToOwnLog, FromNobody, Admin, "expire keys", noReceipt, noDoubt, anyFormat),
	TABLEADD:       logged("TABLEADD", ToDirectory, FromAnyone, ReadWrite, "make a table", noReceipt, noDoubt, anyFormat),
	TABLEDROP:      logged("TABLEDROP", ToDirectory, FromAnyone, ReadWrite, "drop a table", noReceipt, noDoubt, anyFormat),
	TABLEMOVE:      logged("TABLEMOVE", ToDirectory, FromAnyone, Admin, "move keys", noReceipt, noDoubt, anyFormat),
	LOOK:           unlogged("LOOK", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	GET:            unlogged("GET", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	SCAN:           unlogged("SCAN", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	OUTBOUND:       unlogged("OUTBOUND", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	REFRESH:        unlogged("REFRESH", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	FEED:           unlogged("FEED", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	PIN:            unlogged("PIN", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	PAGER:          unlogged("PAGER", ToNode, FromAnyone, ReadOnly, repeatable, refuseLate),
	SEEK:           unlogged("SEEK", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),

	// Receipts.
	SIGN:   unlogged("SIGN", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	PROVE:  unlogged("PROVE", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	LEAVES: unlogged("LEAVES", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),

	// Leases and runs. Runs are a setting, which format 3 refuses. The node restricts the senders further for
	// requests that a holder makes in its own name.
	LEASE:   logged("LEASE", ToCompany, FromAnyone, ReadWrite, "lease", noReceipt, noDoubt, anyFormat),
	RELEASE: logged("RELEASE", ToCompany, FromAnyone, ReadWrite, "release", noReceipt, noDoubt, anyFormat),
	EXPIRE:  logged("EXPIRE", ToOwnLog, FromNobody, Admin, "expire", noReceipt, noDoubt, anyFormat),
	RUN:     logged("RUN", ToCompany, FromNodes, Admin, "set aside", noReceipt, noDoubt, anyFormat),
	CLAIM:   logged("CLAIM", ToCompany, FromNodes, Admin, "claim", noReceipt, noDoubt, anyFormat),
	SETTLE:  logged("SETTLE", ToCompany, FromNodes, Admin, "settle", noReceipt, noDoubt, anyFormat),
	LEASES:  unlogged("LEASES", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	SYNC:    unlogged("SYNC", ToNode, FromAnyone, ReadWrite, sendOnce, allowLate),
	REVOKE:  unlogged("REVOKE", ToNode, FromNodes, Admin, sendOnce, allowLate),
	TAKE:    unlogged("TAKE", ToNode, FromAnyone, ReadWrite, sendOnce, allowLate),
	TELL:    unlogged("TELL", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),

	// Mapped allocations. The node restricts the senders further for the steps of MAP that members take.
	MAP:   logged("MAP", ToCompany, FromAnyone, ReadWrite, "map", noReceipt, noDoubt, anyFormat),
	MAPS:  unlogged("MAPS", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	RENEW: unlogged("RENEW", ToNode, FromJoinersOrNodes, Admin, sendOnce, allowLate),
	MAPD:  unlogged("MAPD", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),

	// The memory of programs that run with --threads. The mapping decides which callers it admits.
	SPARSE: unlogged("SPARSE", ToNode, FromAnyone, ReadOnly, sendOnce, refuseLate),

	// Snapshots.
	SNAP:     logged("SNAP", ToCompany, FromAnyone, Admin, "take a snapshot", noReceipt, noDoubt, anyFormat),
	KEEP:     logged("KEEP", ToDirectory, FromAnyone, Admin, "keep a snapshot", noReceipt, noDoubt, anyFormat),
	FORGET:   logged("FORGET", ToDirectory, FromAnyone, Admin, "forget a snapshot", noReceipt, noDoubt, anyFormat),
	RESTORE:  logged("RESTORE", ToDirectory, FromAnyone, Admin, "restore a snapshot", noReceipt, noDoubt, anyFormat),
	SCHEDULE: logged("SCHEDULE", ToDirectory, FromAnyone, Admin, "schedule snapshots", noReceipt, noDoubt, anyFormat),
	KEPT:     unlogged("KEPT", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	CHECK:    unlogged("CHECK", ToNode, FromAnyone, Admin, repeatable, allowLate),
	FETCH:    unlogged("FETCH", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	STORE:    unlogged("STORE", ToNode, FromAnyone, Admin, repeatable, allowLate),

	// Registers.
	REGKEY:     logged("REGKEY", ToDirectory, FromAnyone, ReadWrite, "change a writer", noReceipt, noDoubt, anyFormat),
	REGCHANGE:  logged("REGCHANGE", ToDirectory, FromAnyone, Admin, "spread registers", noReceipt, noDoubt, anyFormat),
	REGDONE:    logged("REGDONE", ToDirectory, FromNodes, Admin, "registers spread", noReceipt, noDoubt, anyFormat),
	REGRECOVER: logged("REGRECOVER", ToDirectory, FromAnyone, Admin, "recover registers", noReceipt, noDoubt, anyFormat),
	REGLAYOUT:  logged("REGLAYOUT", ToDirectory, FromNodes, Admin, "place registers", noReceipt, noDoubt, anyFormat),
	REGUSE:     logged("REGUSE", ToDirectory, FromNodes, Admin, "first register write", noReceipt, noDoubt, anyFormat),
	REGTAG:     unlogged("REGTAG", ToNode, FromAnyone, ReadWrite, sendOnce, allowLate),
	REGGET:     unlogged("REGGET", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	REGPUT:     unlogged("REGPUT", ToNode, FromAnyone, ReadWrite, sendOnce, refuseLate),
	REGCONF:    unlogged("REGCONF", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	REGLIST:    unlogged("REGLIST", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	REGDIGEST:  unlogged("REGDIGEST", ToNode, FromNodes, Admin, sendOnce, allowLate),
	REGSHOW:    unlogged("REGSHOW", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	REGPERMIT:  unlogged("REGPERMIT", ToNode, FromAnyone, ReadWrite, sendOnce, allowLate),
	REGSTORE:   unlogged("REGSTORE", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	REGLIARS:   unlogged("REGLIARS", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),

	// Jobs. Message.Repeatable makes an exception for a job that may not write yet.
	JOBADD:  logged("JOBADD", ToDirectory, FromAnyone, ReadWrite, "add a job", noReceipt, noDoubt, anyFormat),
	JOBDROP: logged("JOBDROP", ToDirectory, FromAnyone, ReadWrite, "drop a job", noReceipt, noDoubt, anyFormat),
	JOB:     unlogged("JOB", ToNode, FromAnyone, ReadWrite, sendOnce, refuseLate),
	JOBRUN:  unlogged("JOBRUN", ToNode, FromNodes, Admin, sendOnce, refuseLate),

	// Status and diagnostics.
	NONE:        unlogged("NONE", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	TEST:        unlogged("TEST", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	DIRECTORY:   unlogged("DIRECTORY", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	FORMAT:      unlogged("FORMAT", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	STATUS:      unlogged("STATUS", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	PULSE:       unlogged("PULSE", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	STATS:       unlogged("STATS", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	ELECTIONS:   unlogged("ELECTIONS", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	WHOISLEADER: unlogged("WHOISLEADER", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	SQL:         unlogged("SQL", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	LOG:         unlogged("LOG", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	VERIFY:      unlogged("VERIFY", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	SPACE:       unlogged("SPACE", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	GOROUTINES:  unlogged("GOROUTINES", ToNode, FromAnyone, Admin, repeatable, allowLate),
	METRICS:     unlogged("METRICS", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	TRACE:       unlogged("TRACE", ToNode, FromAnyone, Admin, repeatable, allowLate),
	STEP:        unlogged("STEP", ToNode, FromAnyone, Admin, sendOnce, allowLate),
	JOURNAL:     unlogged("JOURNAL", ToNode, FromAnyone, Admin, repeatable, allowLate),

	// Failure detection and replication.
	TERM:    logged("TERM", ToOwnLog, FromNobody, Admin, "lead", noReceipt, noDoubt, anyFormat),
	GOSSIP:  unlogged("GOSSIP", ToNode, FromNodes, Admin, sendOnce, allowLate),
	MEMBER:  unlogged("MEMBER", ToNode, FromNodes, Admin, sendOnce, allowLate),
	PEER:    unlogged("PEER", ToNode, FromJoinersOrNodes, Admin, repeatable, allowLate),
	APPLIED: unlogged("APPLIED", ToNode, FromNodes, Admin, sendOnce, allowLate),

	// The comparison of owners.
	COMPARE:     logged("COMPARE", ToOwnLog, FromNobody, Admin, "compare the owners", noReceipt, noDoubt, CompareFormat),
	FINGERPRINT: unlogged("FINGERPRINT", ToNode, FromNodes, Admin, sendOnce, allowLate),

	// Membership and placement. Anyone may ask for a change; only nodes plan one or report its progress.
	REPLICAS:  logged("REPLICAS", ToDirectory, FromAnyone, Admin, "set the replicas", noReceipt, noDoubt, anyFormat),
	MASTER:    logged("MASTER", ToDirectory, FromAnyone, Admin, "choose a master", noReceipt, noDoubt, anyFormat),
	RECOVER:   logged("RECOVER", ToDirectory, FromAnyone, Admin, "recover a company", noReceipt, noDoubt, anyFormat),
	UPGRADE:   logged("UPGRADE", ToDirectory, FromAnyone, Admin, "upgrade", noReceipt, noDoubt, anyFormat),
	RECORD:    logged("RECORD", ToDirectory, FromAnyone, ReadWrite, "RECORD", noReceipt, noDoubt, anyFormat),
	ADMIT:     logged("ADMIT", ToDirectory, FromJoinersOrNodes, Admin, "admit a node", noReceipt, noDoubt, anyFormat),
	RETIRE:    logged("RETIRE", ToDirectory, FromLauncherOrNodes, Admin, "retire", noReceipt, noDoubt, anyFormat),
	DISMISS:   logged("DISMISS", ToDirectory, FromLauncherOrNodes, Admin, "dismiss a node", noReceipt, noDoubt, anyFormat),
	GONE:      logged("GONE", ToDirectory, FromLauncherOrNodes, Admin, "a node is gone", noReceipt, noDoubt, anyFormat),
	BOOT:      logged("BOOT", ToDirectory, FromNodes, Admin, "boot", noReceipt, noDoubt, anyFormat),
	RESOURCES: logged("RESOURCES", ToDirectory, FromNodes, Admin, "change a node's resources", noReceipt, noDoubt, anyFormat),
	NEEDS:     logged("NEEDS", ToDirectory, FromLauncherOrNodes, Admin, "divide the memory", noReceipt, noDoubt, anyFormat),
	WIDEN:     logged("WIDEN", ToDirectory, FromNodes, Admin, "use more companies", noReceipt, noDoubt, anyFormat),
	MOVE:      logged("MOVE", ToDirectory, FromNodes, Admin, "move", noReceipt, noDoubt, anyFormat),
	REPLACE:   logged("REPLACE", ToDirectory, FromNodes, Admin, "replace", noReceipt, noDoubt, anyFormat),
	FOUND:     logged("FOUND", ToDirectory, FromNodes, Admin, "found a company", noReceipt, noDoubt, anyFormat),
	CAPACITY:  logged("CAPACITY", ToCompany, FromNodes, Admin, "set the capacity", noReceipt, noDoubt, anyFormat),
	LEADER:    unlogged("LEADER", ToNode, FromAnyone, Admin, sendOnce, refuseLate),

	// Orders for the launcher, which checks the sender itself.
	DIE:        unlogged("DIE", ToLauncher, FromAnyone, Admin, sendOnce, refuseLate),
	REVIVE:     unlogged("REVIVE", ToLauncher, FromAnyone, Admin, sendOnce, refuseLate),
	PAUSE:      unlogged("PAUSE", ToLauncher, FromAnyone, Admin, sendOnce, refuseLate),
	RESUME:     unlogged("RESUME", ToLauncher, FromAnyone, Admin, sendOnce, refuseLate),
	NODEADD:    unlogged("NODEADD", ToLauncher, FromAnyone, Admin, sendOnce, refuseLate),
	NODEREMOVE: unlogged("NODEREMOVE", ToLauncher, FromAnyone, Admin, sendOnce, refuseLate),
	FAULT:      unlogged("FAULT", ToLauncher, FromAnyone, Admin, sendOnce, refuseLate),
	HEAL:       unlogged("HEAL", ToLauncher, FromAnyone, Admin, sendOnce, refuseLate),
	FAULTS:     unlogged("FAULTS", ToLauncher, FromAnyone, ReadOnly, sendOnce, allowLate),
	CORRUPT:    unlogged("CORRUPT", ToLauncher, FromAnyone, Admin, sendOnce, refuseLate),
	RAISE:      unlogged("RAISE", ToLauncher, FromAnyone, Admin, sendOnce, allowLate),
	CHRONICLE:  unlogged("CHRONICLE", ToLauncher, FromAnyone, ReadOnly, sendOnce, allowLate),
	ANNOUNCE:   unlogged("ANNOUNCE", ToLauncher, FromAnyone, Admin, sendOnce, allowLate),
	MONKEY:     unlogged("MONKEY", ToLauncher, FromAnyone, Admin, sendOnce, allowLate),

	// Replies.
	OK:          reply("OK"),
	ALIVE:       reply("ALIVE"),
	LEADEROK:    reply("LEADER_OK"),
	LEADERAGAIN: reply("LEADER_AGAIN"),
}
