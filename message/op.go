package message

import (
	"fmt"
	"math"
)

// Op is what a message asks. Numbers are part of the wire format: append only. Each operation also needs a row
// in specs, below.
type Op uint8

const (
	NONE  Op = iota // nothing
	OK              // the answer
	ALIVE           // proof of life; also the answer to NeedCallback
	TEST            // echo

	MALLOC // allocate Size bytes
	FREE   // free the allocation that starts at Address
	WRITE  // write Data at Address
	READ   // read Size bytes at Address
	DUMP   // describe the allocation that holds Address
	TABLE  // list allocations from Address on, at most Value of them

	LEASE   // grant node Final, in its session Value, the pages of Size bytes at Address: section 10
	RELEASE // the lease with Token is given back; without one all of node Final in its sessions up to Value
	REVOKE  // holder: give the lease with Token back
	SNAP    // hold Company, keep it as it is, let it go: section 15

	LEADER      // have node Value lead Company
	WHOISLEADER // who leads Company?
	LEADEROK    // the election of Company is over: Final leads in Term
	LEADERAGAIN // the leader you named is dead: ask again

	DIE    // end Final's process with SIGKILL; Size: DieMachine, DiePower
	REVIVE // start Final's process again
	PAUSE  // stop Final's process with SIGSTOP; Size 1: its mapd, too
	RESUME // continue Final's process with SIGCONT

	RESERVE // section 5
	COMMIT
	CONFIRM
	ABORT
	OUTCOME
	DROP
	FINISH

	TERM // the first entry of a new leader
	CAS  // compare the 8 bytes at Address with Size and replace them with Value
	ADD  // add Value to the 8 bytes at Address

	DIRECTORY // the directory, as JSON in the answer's Data; Value 1: as a majority of its owners has it
	STATUS    // what this node knows of itself and its companies, as JSON
	STATS     // counters and latencies of this node, as JSON
	SQL       // run the read-only query in Data on this node's page table
	LOG       // the last Value operations of Company as this node knows them
	ELECTIONS // what this node saw of elections
	BOOT      // directory: a node starts; Data describes it
	REPLACE   // directory: a joining replica, a Move in Data, votes now
	RETIRE    // directory: the node in Data lost its disk and comes back under the incarnation there

	REGTAG // section 6
	REGGET
	REGPUT
	REGCONF
	REGLIST
	REGDIGEST
	REGCHANGE // directory: the registers' members shall be those in Data; Value 1: as planned, by nobody's choice, for the directory of epoch Size; Value 0: as a user chose who saw the registers at epoch Size, 0 for any
	REGDONE   // directory: the change to epoch Value is done
	GOSSIP    // one packet of the failure detector; it gets no answer
	JOB       // do a job, described in Data, where most of its bytes are
	JOBRUN    // do it here
	JOBADD    // directory: a module of jobs, described in Data
	JOBDROP   // directory: the module named in Data is no more
	FAULT     // launcher: begin the fault described in Data; the answer's Data has its id
	HEAL      // launcher: end the faults that Data chooses, or all; the answer's Data lists them
	FAULTS    // launcher: list the faults that last
	CORRUPT   // launcher: flip bits in the kept files of node Value, which is down

	GOROUTINES // the stacks of this node's goroutines, as text of at most MaxData bytes
	METRICS    // what /metrics shows, as text of at most MaxData bytes
	JOURNAL    // the last lines that this node wrote to its log
	VERIFY     // sums of what this owner of Company holds: section 7

	EXPIRE // the lease with Token is over, as the leader of Term has decided: section 10
	SYNC   // holder: write back what is dirty of the Size bytes at Address; size 0 means all
	LEASES // list the leases of Company from Address on, at most Value of them

	CAPACITY   // Company may back Value bytes from now on
	ADMIT      // directory: the node described in Data comes in; the answer's Value is its id
	DISMISS    // directory: node Value is to leave
	GONE       // directory: node Value has left, it holds nothing any more
	MOVE       // directory: the change of a company's owners in Data (Move) begins
	FOUND      // directory: the company described in Data begins to exist
	NODEADD    // launcher: start another node, as Data says
	NODEREMOVE // launcher: drain node Value and let it go
	RECOVER    // directory: a company begins anew from what a survivor, both in Data (Move), holds
	MEMBER     // owners: does Raft count replica Value of Company? Only who leads it answers, with JSON: true or false

	RUN    // set Length blocks of Size bytes aside for node Final in its session Value: section 11
	CLAIM  // of run Token the blocks below Size are handed out, and those below Length may be
	SETTLE // what node Final did not hand out in its sessions up to Value, or of run Token, comes back
	TAKE   // node: hand out Size bytes of what is set aside for you
	TELL   // node: have the companies know what you handed out

	NAME    // directory: the name in Data (Name) stands for its address from now on; Value 1: no longer
	UPGRADE // directory: the cluster keeps format Value from now on
	RAISE   // launcher: see to UPGRADE, and have older programs refuse the files

	CHRONICLE // launcher: what has happened to nodes and links, and what drills said
	ANNOUNCE  // launcher: put the text in Data into the chronicle
	PULSE     // what STATUS says, as soon as there is news or in Size milliseconds: section 14

	SPACE // how full the addresses of Company are, as this owner knows it: a Layout, as JSON

	KEPT     // what this node has of snapshots, or what became of the cut Token of Company: section 15
	FETCH    // the pieces of snapshots that are named in Data
	STORE    // keep the pieces in Data
	KEEP     // directory: the snapshot described in Data is on the list
	FORGET   // directory: the snapshot named in Data is no longer
	RESTORE  // directory: the companies begin anew as Data (Restore) says; Value 1: what was planned before is given up
	SCHEDULE // directory: the cluster takes snapshots as Data (Schedule) says
	MASTER   // directory: node Value leads all companies that it owns, whenever it is there; Size 1: nobody does

	APPLIED // say when replica Value of Company has applied the entry Index: section 16
	CHECK   // read all that this node has of the snapshot named in Data, and mend what is damaged

	MONKEY // launcher: break nodes and links while people work, as Data says

	CHANGE // do what the items in Data check and change, or nothing; with a Txn this decides it, and Blocks names the other companies: section 17
	PLEDGE // check the items in Data and keep them for Txn, whose home is company Value
	FULFIL // do what Txn has pledged: its home has decided so
	LOOK   // check the items in Data, which change nothing
	GET    // the value of the key in Data
	SCAN   // the keys that the item in Data checks

	TABLEADD  // directory: there is the table described in Data, or its values have a newer type
	TABLEDROP // directory: the table named in Data is no more

	SIGN   // sign the root of the tree of Company: section 18
	PROVE  // the proof that a leaf is in it, or that it continues an earlier one
	LEAVES // the leaves of Company from number Value on

	FEED // what has become of the keys of Company since the cursor Value, as soon as there is something or in Size milliseconds: section 19

	REFRESH // what has become of the keys whose versions Data says: section 17

	PAGEOUT // what the leader of Term has answered from its memory, in Data, and Size versions for what it will answer: section 20

	SEEK // the documents in Data are watched here: ask the service that their namespace mirrors for them

	MAP   // do step Value with the mapping of the allocation at Address: section 21
	MAPS  // read what Value says of the mappings of Company
	RENEW // the member in Data still has the allocation at Address mapped
	MAPD  // what the mapd of this node has; Value 1: start it if it does not run

	REGSHOW   // sign what is here of a signed register: section 22
	REGPERMIT // sign that the write in Data may have its tag
	REGSTORE  // keep the certified value in Data, and sign that
	REGKEY    // do step Value with the key of a writer in Data
	REGLIARS  // do step Value with the evidence that this node keeps

	RECORD // directory: return the outcome stored under this client and seq; if there is none, do step Value: section 4

	TAG  // do step Value with the tag that ties a name to the allocation at Address: section 23
	TAGS // read which of the names in Data still have their allocation

	FORMAT // value 0: the newest format that the node's program supports; otherwise: whether all members support format Value

	PEER // who this node is, and where it knows the others to be, as JSON; a node sends its own table in Data

	REAP // remove the expired keys in Data, each only if it still has the version and deadline given there: section 17

	TABLEMOVE // directory: step Value of the move of a table's slots that Data describes

	PIN // do step Value with a point-in-time view of a range of the keys of Company: see PinOpen

	OUTBOUND // the end of the next batch of a move of slots or, with Txn, the keys that it has locked: section 17

	PAGER // do step Value of the exchange with a custom pager: section 24

	BATCH  // apply the independent changes in Data, all of the kind Value: section 25
	GATHER // serve the independent reads in Data, all of the kind Value

	NAMES // read at most Value entries of the directory's index of names, from the name in Data on: section 23

	opEnd
)

func (o Op) String() string {
	if o < opEnd {
		return specs[o].Name
	}
	return fmt.Sprintf("OP(%d)", uint8(o))
}

// Valid says whether the op has a meaning in this version.
func (o Op) Valid() bool { return o < opEnd }

// Spec returns the row that describes the operation. The caller must not modify it. An operation that is not Valid has
// the zero Spec.
func (o Op) Spec() *Spec { return &specs[o] }

// Logged says whether the op changes a company and therefore goes through its log.
func (o Op) Logged() bool { return specs[o].Logged }

// specs has one row for each operation, and an element for every value of Op, so that a lookup needs no bounds check.
// Message.Needs has the exceptions to the column of roles. CONTRIBUTING.md lists what else a new operation needs.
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
	BATCH:  logged("BATCH", ToCompany, FromAnyone, ReadWrite, "batch", noReceipt, noDoubt, since(6, "batches")),
	GATHER: unlogged("GATHER", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),

	// Allocations that span companies (two-phase commit).
	RESERVE: logged("RESERVE", ToCompany, FromAnyone, ReadWrite, "reserve", noReceipt, noDoubt, anyFormat),
	COMMIT:  logged("COMMIT", ToCompany, FromAnyone, ReadWrite, "commit", withReceipt, keepInDoubt, anyFormat),
	CONFIRM: logged("CONFIRM", ToCompany, FromAnyone, ReadWrite, "confirm", noReceipt, noDoubt, anyFormat),
	ABORT:   logged("ABORT", ToCompany, FromAnyone, ReadWrite, "abort", noReceipt, noDoubt, anyFormat),
	OUTCOME: logged("OUTCOME", ToCompany, FromAnyone, ReadWrite, "abort", noReceipt, noDoubt, anyFormat), // all that it can change is an abort
	DROP:    logged("DROP", ToCompany, FromAnyone, ReadWrite, "drop", noReceipt, noDoubt, anyFormat),
	FINISH:  logged("FINISH", ToCompany, FromAnyone, ReadWrite, "finish", noReceipt, noDoubt, anyFormat),

	// Names of allocations.
	NAME:  logged("NAME", ToDirectory, FromAnyone, ReadWrite, "name an address", noReceipt, noDoubt, checkedOnApply),
	TAG:   logged("TAG", ToCompany, FromNodes, Admin, "tag", noReceipt, noDoubt, since(6, "names that are tied to allocations")),
	NAMES: unlogged("NAMES", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	TAGS:  unlogged("TAGS", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),

	// Transactions, keys, tables and documents.
	CHANGE:    logged("CHANGE", ToCompany, FromAnyone, ReadWrite, "change", withReceipt, noDoubt, withTransactions),
	PLEDGE:    logged("PLEDGE", ToCompany, FromAnyone, ReadWrite, "pledge", noReceipt, noDoubt, withTransactions),
	FULFIL:    logged("FULFIL", ToCompany, FromAnyone, ReadWrite, "change", noReceipt, noDoubt, withTransactions),
	PAGEOUT:   logged("PAGEOUT", ToOwnLog, FromNobody, Admin, "write back", noReceipt, noDoubt, withTransactions),
	REAP:      logged("REAP", ToOwnLog, FromNobody, Admin, "expire keys", noReceipt, noDoubt, since(6, "expiring keys")),
	TABLEADD:  logged("TABLEADD", ToDirectory, FromAnyone, ReadWrite, "make a table", noReceipt, noDoubt, checkedOnApply),
	TABLEDROP: logged("TABLEDROP", ToDirectory, FromAnyone, ReadWrite, "drop a table", noReceipt, noDoubt, checkedOnApply),
	TABLEMOVE: logged("TABLEMOVE", ToDirectory, FromAnyone, Admin, "move keys", noReceipt, noDoubt, since(6, "moving keys between companies")),
	LOOK:      unlogged("LOOK", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	GET:       unlogged("GET", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	SCAN:      unlogged("SCAN", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	OUTBOUND:  unlogged("OUTBOUND", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	REFRESH:   unlogged("REFRESH", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	FEED:      unlogged("FEED", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	PIN:       unlogged("PIN", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	PAGER:     unlogged("PAGER", ToNode, FromAnyone, ReadOnly, repeatable, refuseLate),
	SEEK:      unlogged("SEEK", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),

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
	MAP:   logged("MAP", ToCompany, FromAnyone, ReadWrite, "map", noReceipt, noDoubt, since(5, "mapped memory")),
	MAPS:  unlogged("MAPS", ToCompany, FromAnyone, ReadOnly, sendOnce, allowLate),
	RENEW: unlogged("RENEW", ToNode, FromJoinersOrNodes, Admin, sendOnce, allowLate),
	MAPD:  unlogged("MAPD", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),

	// Snapshots.
	SNAP:     logged("SNAP", ToCompany, FromAnyone, Admin, "take a snapshot", noReceipt, noDoubt, since(5, "snapshots")),
	KEEP:     logged("KEEP", ToDirectory, FromAnyone, Admin, "keep a snapshot", noReceipt, noDoubt, checkedOnApply),
	FORGET:   logged("FORGET", ToDirectory, FromAnyone, Admin, "forget a snapshot", noReceipt, noDoubt, checkedOnApply),
	RESTORE:  logged("RESTORE", ToDirectory, FromAnyone, Admin, "restore a snapshot", noReceipt, noDoubt, checkedOnApply),
	SCHEDULE: logged("SCHEDULE", ToDirectory, FromAnyone, Admin, "schedule snapshots", noReceipt, noDoubt, checkedOnApply),
	KEPT:     unlogged("KEPT", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	CHECK:    unlogged("CHECK", ToNode, FromAnyone, Admin, repeatable, allowLate),
	FETCH:    unlogged("FETCH", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	STORE:    unlogged("STORE", ToNode, FromAnyone, Admin, repeatable, allowLate),

	// Registers.
	REGKEY:    logged("REGKEY", ToDirectory, FromAnyone, ReadWrite, "change a writer", noReceipt, noDoubt, anyFormat),
	REGCHANGE: logged("REGCHANGE", ToDirectory, FromAnyone, Admin, "spread registers", noReceipt, noDoubt, anyFormat),
	REGDONE:   logged("REGDONE", ToDirectory, FromNodes, Admin, "registers spread", noReceipt, noDoubt, anyFormat),
	REGTAG:    unlogged("REGTAG", ToNode, FromAnyone, ReadWrite, sendOnce, allowLate),
	REGGET:    unlogged("REGGET", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	REGPUT:    unlogged("REGPUT", ToNode, FromAnyone, ReadWrite, sendOnce, refuseLate),
	REGCONF:   unlogged("REGCONF", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	REGLIST:   unlogged("REGLIST", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	REGDIGEST: unlogged("REGDIGEST", ToNode, FromNodes, Admin, sendOnce, allowLate),
	REGSHOW:   unlogged("REGSHOW", ToNode, FromAnyone, ReadOnly, repeatable, allowLate),
	REGPERMIT: unlogged("REGPERMIT", ToNode, FromAnyone, ReadWrite, sendOnce, allowLate),
	REGSTORE:  unlogged("REGSTORE", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),
	REGLIARS:  unlogged("REGLIARS", ToNode, FromAnyone, ReadOnly, sendOnce, allowLate),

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
	JOURNAL:     unlogged("JOURNAL", ToNode, FromAnyone, Admin, repeatable, allowLate),

	// Failure detection and replication.
	TERM:    logged("TERM", ToOwnLog, FromNobody, Admin, "lead", noReceipt, noDoubt, anyFormat),
	GOSSIP:  unlogged("GOSSIP", ToNode, FromNodes, Admin, sendOnce, allowLate),
	MEMBER:  unlogged("MEMBER", ToNode, FromNodes, Admin, sendOnce, allowLate),
	PEER:    unlogged("PEER", ToNode, FromJoinersOrNodes, Admin, repeatable, allowLate),
	APPLIED: unlogged("APPLIED", ToNode, FromNodes, Admin, sendOnce, allowLate),

	// Membership and placement. Anyone may ask for a change; only nodes plan one or report its progress.
	MASTER:   logged("MASTER", ToDirectory, FromAnyone, Admin, "choose a master", noReceipt, noDoubt, checkedOnApply),
	RECOVER:  logged("RECOVER", ToDirectory, FromAnyone, Admin, "recover a company", noReceipt, noDoubt, anyFormat),
	UPGRADE:  logged("UPGRADE", ToDirectory, FromAnyone, Admin, "upgrade", noReceipt, noDoubt, anyFormat),
	RECORD:   logged("RECORD", ToDirectory, FromAnyone, ReadWrite, "RECORD", noReceipt, noDoubt, since(6, "deduplication in the directory")),
	ADMIT:    logged("ADMIT", ToDirectory, FromJoinersOrNodes, Admin, "admit a node", noReceipt, noDoubt, anyFormat),
	RETIRE:   logged("RETIRE", ToDirectory, FromLauncherOrNodes, Admin, "retire", noReceipt, noDoubt, anyFormat),
	DISMISS:  logged("DISMISS", ToDirectory, FromLauncherOrNodes, Admin, "dismiss a node", noReceipt, noDoubt, anyFormat),
	GONE:     logged("GONE", ToDirectory, FromLauncherOrNodes, Admin, "a node is gone", noReceipt, noDoubt, anyFormat),
	BOOT:     logged("BOOT", ToDirectory, FromNodes, Admin, "boot", noReceipt, noDoubt, anyFormat),
	MOVE:     logged("MOVE", ToDirectory, FromNodes, Admin, "move", noReceipt, noDoubt, anyFormat),
	REPLACE:  logged("REPLACE", ToDirectory, FromNodes, Admin, "replace", noReceipt, noDoubt, anyFormat),
	FOUND:    logged("FOUND", ToDirectory, FromNodes, Admin, "found a company", noReceipt, noDoubt, anyFormat),
	CAPACITY: logged("CAPACITY", ToCompany, FromNodes, Admin, "set the capacity", noReceipt, noDoubt, anyFormat),
	LEADER:   unlogged("LEADER", ToNode, FromAnyone, Admin, sendOnce, refuseLate),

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
