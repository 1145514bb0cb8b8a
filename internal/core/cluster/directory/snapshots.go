package directory

import (
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// This file has the list of heap snapshots, their schedule, and restores. It also has the choice of a master.
//
// A restore takes two steps:
//
//  1. One log entry (restore) starts a new generation of every company from the snapshot, and replaces the names and the tables.
//     It also lists the undo snapshot, which the client has taken of the heap just before.
//  2. The registers are not in any company, so the client then writes them separately. Directory.Restoring is set meanwhile.
//
// Clients may still have versions of keys from before the restore, so no version may be issued again. The high bits of a version,
// above message.IndexBits, are the generation that has issued it. Two fields of the directory keep the versions growing:
//
//	MinGeneration  the lowest generation that a restore or a recovery may start
//	VersionFloor   companies issue only versions above it
//
// For example, two companies are in the generations 1 and 4, and the snapshot is from an earlier one. The restore raises
// MinGeneration to 5, and VersionFloor to 5<<IndexBits. Both companies start generation 5, whose versions exceed all earlier
// ones.

const (
	idBytes = 32 // length of a snapshot ID
	// minScheduleMS is the shortest interval between scheduled snapshots.
	minScheduleMS = 1000
)

// FinishesRestores reports whether the nodes write the registers of a restore if its client dies. That is safe for plain
// registers, because a restore writes them with a fixed timestamp, so a repeated write cannot replace a newer value. Signed
// registers have no such timestamp, and a second writer could overwrite what was written after the restore.
func FinishesRestores(d *message.Directory) bool { return !d.Settings.Signed }

// KeepsLocks reports whether a restore can add the present locks to the restored heap.
func KeepsLocks(d *message.Directory) bool { return rulesFor(d).liveRestores }

// PausesRegisters reports whether a restore can pause the writes of registers, so that none is lost. That needs a timestamp which
// separates the writes before the restore from those after it, and signed registers have none.
func PausesRegisters(d *message.Directory) bool {
	return rulesFor(d).liveRestores && !d.Settings.Signed
}

// PauseToken returns the token with which a client that is about to restore asks the nodes to delay the operations of
// YieldsToRestore. The client repeats that request, in KEPT messages, for as long as it needs the pause.
//
// The token is derived from Directory.Fence, a number that every restore changes, so the pause ends when the restore commits. Its
// two lowest bits are 0, which distinguishes it from the token of a write freeze.
func PauseToken(d *message.Directory) uint64 { return d.Fence() << 2 }

// YieldsToRestore reports whether op is an application's change of the directory that should wait while a restore is being
// prepared. Otherwise it would raise the epoch, and so invalidate the restore's plan.
func YieldsToRestore(op message.Op) bool {
	switch op {
	case message.TABLEADD, message.TABLEDROP, message.TABLEMOVE, message.JOBADD, message.JOBDROP, message.NAME:
		return true
	}
	return false
}

// CheckBackupPath returns an error if path cannot be the directory of a schedule. A relative path would depend on each node's
// working directory.
func CheckBackupPath(path string) error {
	if why := checkBackupPath(path); why.Code != message.Done {
		return &message.Error{Code: why.Code, Text: refusal.Reword(why.Code, why.Text)}
	}
	return nil
}

func checkBackupPath(path string) company.Result {
	unprintable := func(r rune) bool { return unicode.IsControl(r) || r == unicode.ReplacementChar }
	switch {
	case len(path) > message.MaxBackupPath:
		return refuse(message.InvalidArgument, "the path of the backup directory is %d bytes long, but the limit is %d", len(path), message.MaxBackupPath)
	case strings.ContainsFunc(path, unprintable) || path != strings.TrimSpace(path):
		return refuse(message.InvalidArgument, "invalid backup directory %s: the path has a control character, invalid UTF-8, or a space at one end", message.Quote(path))
	case !strings.HasPrefix(path, "/"):
		return refuse(message.InvalidArgument, "invalid backup directory %s: every node writes to it on its own host, so give an absolute path, such as /var/backups/dmalloc", message.Quote(path))
	}
	return company.Result{}
}

// isID reports whether s is a well-formed snapshot ID or chunk tree name.
func isID(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == idBytes && hex.EncodeToString(b) == s
}

func findSnapshot(d *message.Directory, id string) int {
	return slices.IndexFunc(d.Snapshots, func(s message.Snapshot) bool { return s.ID == id })
}

// addSnapshot appends a snapshot to the list.
func addSnapshot(d *message.Directory, data []byte) company.Result {
	var s message.Snapshot
	if err := json.Unmarshal(data, &s); err != nil || !isID(s.ID) || len(s.Note) > message.MaxNote {
		return refuse(message.InvalidArgument, "the description of a snapshot is not JSON, has no id, or a note of more than %d bytes", message.MaxNote)
	}
	if !rulesFor(d).snapshots {
		return lacks(d, "snapshots")
	}
	if !rulesFor(d).snapshotRegisters {
		s.Registers = 0
	}

	if i := findSnapshot(d, s.ID); i >= 0 {
		// The snapshot is already listed, as when a user loads the same file again. Newer formats move it to the end of the list,
		// so that the name `last` refers to it.
		if listed := d.Snapshots[i]; rulesFor(d).relist {
			// Retention and backups rely on the order of the scheduled snapshots. So if this one moves past another scheduled
			// one, it no longer counts as scheduled.
			scheduled := func(x message.Snapshot) bool { return x.Scheduled }
			listed.Scheduled = listed.Scheduled && !slices.ContainsFunc(d.Snapshots[i+1:], scheduled)
			d.Snapshots = append(slices.Delete(d.Snapshots, i, i+1), listed)
		}
		return company.Result{}
	}

	if len(d.Snapshots) >= message.MaxSnapshots {
		return refuse(message.OutOfMemory, "the cluster has %d snapshots, as many as it can; remove one with snap rm ID", len(d.Snapshots))
	}
	d.Snapshots = append(d.Snapshots, s)
	return company.Result{}
}

func removeSnapshot(d *message.Directory, id string) company.Result {
	i := findSnapshot(d, id)
	if i < 0 {
		return refuse(message.Missing, "there is no snapshot %s; snap ls lists them", message.Quote(id))
	}
	d.Snapshots = slices.Delete(d.Snapshots, i, i+1)
	// Undo.Undoes is the snapshot that the restore in progress reads. Without it, that restore cannot finish.
	if d.Restoring != nil && d.Restoring.Undo.Undoes == id {
		d.Restoring = nil
	}
	return company.Result{}
}

// setSchedule applies SCHEDULE. A schedule takes a snapshot every EveryMS, or is off if that is 0, and keeps the last Keep of
// them. If To is set, it also writes them as files to that directory.
func setSchedule(d *message.Directory, data []byte) company.Result {
	var s message.Schedule
	if err := json.Unmarshal(data, &s); err != nil {
		return refuse(message.InvalidArgument, "the description of a schedule is not JSON")
	}
	if !rulesFor(d).schedules {
		return lacks(d, "snapshots")
	}
	if !rulesFor(d).backupPaths {
		s.To = ""
	}
	if why := checkBackupPath(s.To); s.To != "" && why.Code != message.Done {
		return why
	}

	switch {
	case s.EveryMS == 0:
		d.Schedule = nil
	case s.EveryMS < minScheduleMS:
		return refuse(message.InvalidArgument, "a snapshot every %d ms is not possible; take one a second at most", s.EveryMS)
	case s.Keep < 1 || s.Keep > message.MaxSnapshots/2:
		return refuse(message.InvalidArgument, "%d snapshots of a schedule cannot be kept; keep 1 to %d", s.Keep, message.MaxSnapshots/2)
	default:
		d.Schedule = &s
	}
	return company.Result{}
}

// restore restarts every company, from its part of the snapshot or empty (DIRECTORY14). It is a single log entry, so it is
// atomic.
func restore(d *message.Directory, data []byte) company.Result {
	var r message.Restore
	if err := json.Unmarshal(data, &r); err != nil {
		return refuse(message.InvalidArgument, "the description of a restore is not JSON")
	}
	if !rulesFor(d).restores {
		return lacks(d, "snapshots")
	}
	if r.Epoch != d.Epoch {
		return refuse(message.Stale, "the directory changed from epoch %d to %d after this restore was planned; plan it again", r.Epoch, d.Epoch) // DIRECTORY6
	}
	// r.Companies starts at company 1, because the directory is not restored. It may list more companies than the cluster has.
	if len(r.Companies) < len(d.Companies)-1 || len(r.Companies) > message.MaxCompany {
		return refuse(message.InvalidArgument, "the restore names %d companies, and there are %d; it has to name all", len(r.Companies), len(d.Companies)-1)
	}

	raiseMinGeneration(d, r.MinGeneration) // above the generations in the snapshot, which may be from another cluster
	// A restored key may be in another company than the key that it replaces. Its version must still be higher, so every company
	// starts a generation above those of all companies.
	for _, c := range d.Companies {
		raiseMinGeneration(d, c.Generation+1)
	}
	// NextGeneration depends on VersionFloor and on the companies' generations, and the following lines change both. It is
	// therefore called on old, a copy from before those changes. Otherwise each restored company could raise the generation of
	// the next.
	old := d.Clone()
	d.VersionFloor = max(d.VersionFloor, d.MinGeneration<<message.IndexBits) // above every version of an earlier generation
	for i, x := range r.Companies {
		id := message.CompanyID(i + 1)
		if why := restoreOne(d, id, old.NextGeneration(id), x); why.Code != message.Done {
			return why
		}
	}

	if r.Undo != nil { // a snapshot of the heap just before the restore
		if why := addSnapshot(d, message.JSON(r.Undo)); why.Code != message.Done {
			return why
		}
		// The registers are written after this entry, with the timestamp RegisterTS, which is 0 if the snapshot has no registers.
		// d.Restoring stays set until someone reports that they have been written, so set it only if such a report will come:
		//
		//   - For plain registers it always does, because the nodes finish the restore if the client does not (FinishesRestores).
		//   - For signed registers only the client can report. An old entry without a MinGeneration is from a client that
		//     did not.
		endIsReported := !d.Settings.Signed || r.MinGeneration != 0
		if r.RegisterTS != 0 && rulesFor(d).restoring && endIsReported {
			d.Restoring = &message.Restore{Undo: r.Undo, RegisterTS: r.RegisterTS}
		}
	}

	if PausesRegisters(d) {
		d.RegisterFloor = max(d.RegisterFloor, r.RegisterTS)
	}

	// Replace the names and the tables with those of the snapshot.
	before := d.Tables
	d.Names = r.Names
	d.MoreNames = false
	d.Tables = r.Tables
	for i, x := range r.Companies { // restoreOne has created those that the cluster lacked
		// If the request has only some of the names, the rest must be loaded from the companies that start from the snapshot.
		d.Companies[i+1].Unindexed = rulesFor(d).nameIndex && r.MoreNames && x.Image != ""
	}
	// A namespace that the restore removes counts as dropped: DIRECTORY16.
	for i := range before {
		if d.Table(before[i].Name) == nil {
			recordFormerNamespace(d, &before[i])
		}
	}
	ring.SetCapacities(d)
	return restorePlacements(d) // checks the slot maps of the restored tables
}

// restoreOne starts a new generation of one company, with new replicas on the founders that x names. It creates the company if
// the snapshot has more companies than the cluster.
func restoreOne(d *message.Directory, id message.CompanyID, generation uint64, x message.Restored) company.Result {
	validFounders := len(x.Founders) > 0 && len(x.Founders) <= message.MaxReplicas
	if x.Company != id || (x.Image != "" && !isID(x.Image)) || !validFounders {
		return refuse(message.InvalidArgument, "a restore names company %s where company %s belongs, or no image, or %d founders", x.Company, id, len(x.Founders))
	}
	if len(x.Tree) > company.MaxTree {
		return refuse(message.InvalidArgument, "the tree of company %s has %d bytes, and %d at most are possible", id, len(x.Tree), company.MaxTree)
	}

	// c starts as a new company, or as a copy of the existing one. Next is the ID that its next replica gets.
	c := message.Company{ID: id, Base: id.Base(), Limit: id.Limit(), Next: 1}
	if old := d.Company(id); old != nil {
		if generation > maxGeneration {
			return refuse(message.OutOfMemory, "company %s has begun anew %d times, as often as it can", id, old.Generation)
		}
		c = *old
	}
	if d.Company(id) != nil || rulesFor(d).newCompanyGeneration {
		c.Generation, c.Restored = generation, generation // Restored is the latest generation that a restore has started
	}
	if rulesFor(d).restoredNeeds {
		c.Need = x.Need // the memory that its restored data takes
	}
	if KeepsLocks(d) {
		c.Locks = x.Locks
	}
	c.Image = x.Image // names the company's part of the snapshot; empty if the company starts without data
	c.Tree = x.Tree   // the receipt tree that the new generation continues

	c.Owners = nil
	c.Founders = nil
	for _, n := range x.Founders {
		node := d.Node(n)
		if node == nil || node.Gone || slices.Contains(c.OwnerNodes(), n) {
			return refuse(message.InvalidArgument, "node %s cannot found company %s: it is not there, or is named twice", n, id)
		}
		c.Owners = append(c.Owners, message.Owner{Node: n, Replica: c.Next})
		c.Founders = append(c.Founders, message.Founder{Node: n, Replica: c.Next, Incarnation: node.Incarnation})
		c.Next++
	}

	if int(id) < len(d.Companies) {
		d.Companies[id] = c
	} else {
		d.Companies = append(d.Companies, c)
	}
	return company.Result{}
}

// setMaster sets or clears the node that leads all companies that it owns.
func setMaster(d *message.Directory, id uint64, nobody bool) company.Result {
	if !rulesFor(d).master {
		return lacks(d, "master")
	}
	if nobody {
		d.Master = nil
		return company.Result{}
	}
	n := node(d, id)
	if n == nil || n.Gone || n.Leaving {
		return refuse(message.NoSuchNode, "node %d is not there to lead; nodes lists those that are", id)
	}
	d.Master = &n.ID
	return company.Result{}
}
