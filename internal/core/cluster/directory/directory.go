package directory

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"maps"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// State is the directory's state machine.
type State struct {
	d     *message.Directory // copy-on-write, because readers and snapshots retain it
	index uint64             // of the last applied entry
	dedup dedup              // the stored replies
	names nameIndex          // all names, from format 6 on
	sums  sums               // guard.go
}

// New returns the state for the cluster's initial directory, which all owners compute identically.
func New(initial *message.Directory) *State {
	s := &State{d: initial.Clone(), names: newNameIndex(initial.Names)}
	s.seal()
	return s
}

// Index returns the index of the last applied entry.
func (s *State) Index() uint64 { return s.index }

// Current returns the current directory, which is immutable. It reads all of it, to check it.
func (s *State) Current() *message.Directory {
	checkValue(s.d, s.sums.value)
	return s.d
}

// Apply applies one Raft entry.
func (s *State) Apply(index uint64, b *message.Batch) company.Applied {
	s.checkSums()
	before := s.d

	out := company.Applied{Results: make([]company.Result, len(b.Messages))}
	// Prepare the deduplication (dedup.go). The entry advances the clock by which stored replies expire. An UPGRADE changes how
	// evictions are recorded only from the next entry on.
	if rules := rulesFor(s.d); rules.dedup {
		s.dedup.extended = rules.recordEvictions
		s.dedup.byClient = rules.clientTombstones
		s.dedup.advance(b.Elapsed)
	}

	for i, m := range b.Messages {
		if m.Op == message.COMPARE { // it only marks a place in the log
			out.Compare = true
			out.Results[i].Index = index
			continue
		}
		out.Results[i] = s.applyOnce(index, m, func() company.Result { // a retry gets its stored reply, without this call
			result := s.execute(m)
			result.Index = index
			if result.Code == message.Done || m.Op == message.TERM { // the log shown to users has the changes, and each new leader
				out.Log = append(out.Log, message.LogLine{Index: index, Actor: b.Node, Operation: m.Op.Spec().LogText})
			}
			return result
		})
	}
	s.index = index

	if s.d != before {
		s.seal()
	} else {
		s.sums.counters = s.sumCounters()
	}
	return out
}

// execute applies one message. A refusal leaves the directory unchanged.
func (s *State) execute(m *message.Message) company.Result {
	if m.Op == message.NAME && rulesFor(s.d).nameIndex { // the names are in the index, and need no copy of the directory value
		return s.nameStep(m)
	}

	before, d := s.d, s.d.Clone()
	result := change(d, m)
	if result.Code != message.Done || m.Op == message.TERM { // TERM only marks a new leader, and changes nothing
		return result
	}

	d.Epoch++ // DIRECTORY1
	if d.Settings.Signed {
		recordMembers(d) // signed registers need to know in which epochs each node was a member
	}
	if why := tooLarge(s.d, d, m.Op); why.Code != message.Done {
		return why
	}

	s.d = d
	s.reindex(before, m) // an upgrade, a restore or a recovery also changes the name index
	return result
}

// refuse makes a refusal. Unless the code is Busy, Stale or Retry, the text is stored for deduplication. A text that format 9 or an
// older one can produce must never change. Package refusal says why, and rewords it for display.
func refuse(c message.Code, format string, args ...any) company.Result {
	return company.Result{Code: c, Text: fmt.Sprintf(format, args...)}
}

// change applies m to d, which is a private copy. The meaning of m's generic fields depends on the operation; the parameter
// names of each function below say what they are.
func change(d *message.Directory, m *message.Message) company.Result {
	// Up to format 9, refuse the snapshots and restores of clients that would have lost data.
	if why := dropsSlotMaps(d, m); why.Code != message.Done {
		return why
	}
	if why := dropsNames(d, m); why.Code != message.Done {
		return why
	}

	switch m.Op {
	case message.TERM:
		return company.Result{}
	case message.REGCHANGE:
		q := m.RegChangeRequest()
		// The planner's request carries the directory's epoch, whereas a user's carries the register epoch.
		if q.Planned && q.Epoch != d.Epoch {
			return refuse(message.Stale, "the directory changed from epoch %d to %d after this register move was planned; plan it again", q.Epoch, d.Epoch) // DIRECTORY6
		}
		if q.Planned {
			return beginRegisterChange(d, m.Data, q.Planned, anyRegisterEpoch) // its epoch has been checked above
		}
		return beginRegisterChange(d, m.Data, q.Planned, q.Epoch)
	case message.REGRECOVER:
		return recoverRegisters(d, m.Data, m.Value)
	case message.REGLAYOUT:
		return beginLayoutChange(d, m.Data, m.Value)
	case message.REGUSE:
		return useRegisters(d)
	case message.REPLICAS:
		companyReplicas, registerReplicas := m.Value, m.Size
		return setReplicas(d, companyReplicas, registerReplicas, m.Data)
	case message.REGDONE:
		return finishRegisterChange(d, m.Value)
	case message.REGKEY:
		return changeWriter(d, m.Value, m.Data)
	case message.JOBADD:
		return addJob(d, m.Data)
	case message.JOBDROP:
		return dropJob(d, string(m.Data))
	case message.ADMIT:
		return admit(d, m.Data)
	case message.DISMISS:
		return beginRemoval(d, m.Value)
	case message.GONE:
		return finishRemoval(d, m.Value)
	case message.MOVE:
		return beginOwnerChange(d, m.Data)
	case message.FOUND:
		return addCompany(d, m.Data)
	case message.NEEDS:
		return setNeeds(d, m.Data)
	case message.WIDEN:
		return widen(d, m.Value)
	case message.RECOVER:
		return recoverFrom(d, m.Data)
	case message.NAME:
		return changeName(d, m)
	case message.UPGRADE:
		return upgrade(d, m.Value)
	case message.KEEP:
		return addSnapshot(d, m.Data)
	case message.FORGET:
		return removeSnapshot(d, string(m.Data))
	case message.RESTORE:
		if m.Value == message.RestoreCancel {
			// Despite its name, RestoreCancel has two uses:
			//
			//   - Before a restore is applied, it cancels that restore. This needs no code: any success raises the epoch, which
			//     invalidates every restore that was planned earlier.
			//   - After a restore was applied, it reports that the restore's registers have been written, which ends d.Restoring
			//     (snapshots.go). The request identifies the restore by its undo snapshot, which was taken just before it.
			minGeneration, undoID := m.Length, string(m.Data)
			raiseMinGeneration(d, minGeneration)
			if d.Restoring != nil && d.Restoring.Undo.ID == undoID {
				d.Restoring = nil
			}
			return company.Result{}
		}
		return restore(d, m.Data)
	case message.SCHEDULE:
		return setSchedule(d, m.Data)
	case message.MASTER:
		return setMaster(d, m.MasterRequest().Node, m.MasterRequest().Clear)
	case message.TABLEADD:
		return addTable(d, m.Data)
	case message.TABLEDROP:
		versionFloor := m.Length
		return dropTable(d, m.Data, versionFloor)
	case message.TABLEMOVE:
		return moveSlots(d, m.Value, m.Data)
	case message.REPLACE:
		var move message.Move
		if err := json.Unmarshal(m.Data, &move); err != nil {
			return refuse(message.InvalidArgument, "the description of a move is not JSON")
		}
		return finishOwnerChange(d, move)
	case message.BOOT, message.RETIRE, message.RESOURCES:
		return changeNode(d, m)
	}
	return refuse(message.Unsupported, "the directory does not know %s", m.Op)
}

// changeNode applies BOOT, RETIRE or RESOURCES to the node that m describes.
func changeNode(d *message.Directory, m *message.Message) company.Result {
	var req message.Node
	if err := json.Unmarshal(m.Data, &req); err != nil {
		return refuse(message.InvalidArgument, "the description of a node is not JSON")
	}
	n := d.Node(req.ID)
	if n == nil {
		return refuse(message.NoSuchNode, "node %s is not in the directory; it has %d nodes", req.ID, len(d.Nodes))
	}

	if m.Op == message.RESOURCES {
		return setResources(d, n, req)
	}
	if m.Op == message.BOOT {
		r := boot(n, req)
		if r.Code == message.Done {
			if rulesFor(d).nodeKeys {
				n.Signs = req.Signs
			}
			setZone(d, n, req.Zone)
			setMachine(d, n, req.Machine)
		}
		if r.Code == message.Done && d.Settings.Signed {
			return recordKey(d, n) // DIRECTORY17
		}
		return r
	}
	return retire(d, n, req.Incarnation)
}

// boot records a node's start, and refuses a node whose files are stale (DIRECTORY3). n is the node as the directory has it, and
// req is what the node says about itself. Boot counts the starts of the node's present incarnation.
func boot(n *message.Node, req message.Node) company.Result {
	if n.Gone {
		return nodeRemoved(n)
	}
	if why := tooLong(req); why.Code != message.Done {
		return why
	}
	if req.Incarnation != n.Incarnation {
		return refuse(message.Corrupt, "the files of node %s are out of date: they are of incarnation %d, and the directory has incarnation %d; start it with revive %s --wipe", n.ID, req.Incarnation, n.Incarnation, n.ID)
	}
	duplicate := req.Boot == n.Boot && req.Address == n.Address // a retry of the BOOT that was recorded last
	if req.Boot <= n.Boot && !duplicate {
		return refuse(message.Corrupt, "the files of node %s are an older copy: they count %d starts, and the directory has seen %d; start the node with revive %s --wipe", n.ID, req.Boot, n.Boot, n.ID)
	}

	n.Lost = n.Lost && duplicate // Lost marks a node that a user has given up; a new start shows that it is back
	n.Boot = req.Boot
	n.Address = req.Address
	n.HTTP = req.HTTP
	if req.Host != "" {
		n.Host = req.Host
	}
	return company.Result{}
}

// Read answers DIRECTORY and NAMES.
func (s *State) Read(m *message.Message) *message.Message {
	if m.Op == message.NAMES {
		return s.readNames(m)
	}
	if m.Op != message.DIRECTORY {
		return m.Answer(message.Unsupported, fmt.Sprintf("the directory does not support %s as a read operation", m.Op))
	}
	answer := m.Answer(message.Done, "")
	d := s.Current()
	answer.Epoch = d.Epoch
	answer.Data = message.JSON(d)
	return answer
}

// Snapshot is an immutable view of the state, for a Raft snapshot.
type Snapshot struct {
	stored stored
	index  uint64
	names  ordered.Tree[message.Name] // the name index; nil if the directory value lists all names

	valueSum uint64 // the checksum of stored.Directory
}

// stored is the JSON part of a snapshot: the directory's fields and, from format 6 on, a few more.
type stored struct {
	*message.Directory
	Dedup  *window                                `json:"dedup,omitempty"`  // the stored replies
	Fences map[message.CompanyID]message.TagFence `json:"fences,omitempty"` // which tags may still claim a name: DIRECTORY23
	// Indexed is the number of names that follow the JSON.
	Indexed int `json:"indexed,omitempty"`
}

// Snapshot returns a view of the current state that later entries do not change.
func (s *State) Snapshot() *Snapshot {
	s.checkSums()
	x := &Snapshot{stored: stored{Directory: s.d}, index: s.index, valueSum: s.sums.value}
	x.names, x.stored.Fences = s.names.snapshot(s.d)
	if x.names != nil {
		x.stored.Indexed = x.names.Len()
	}
	if rulesFor(s.d).dedup {
		x.stored.Dedup = &window{Clock: s.dedup.Clock, Answers: s.dedup.Answers}
		if len(s.dedup.Answers) == 0 { // equal states must have equal bytes, and JSON tells nil from empty
			x.stored.Dedup.Answers = nil
		}
		if s.dedup.evicted.Replies != 0 { // some reply has been evicted
			x.stored.Dedup.Evicted = s.dedup.evicted.Append(nil)
		}
	}
	return x
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

const (
	magic           = "DMD1"
	maxSnapshotSize = 96 << 20 // bytes: above the largest directory with a full deduplication window
)

// WriteTo writes the snapshot in this layout, with numbers in little-endian order:
//
//	4 bytes  magic
//	8 bytes  index of the last applied entry
//	4 bytes  length of the JSON
//	         JSON of the type stored
//	4 bytes  CRC-32C of all the above
//	         the name index (see writeIndex), if the JSON does not list all names
//
// It calls integrity.Fail instead of writing a damaged part.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	s.check()
	return s.write(w)
}

func (s *Snapshot) write(w io.Writer) (int64, error) {
	body := message.JSON(s.stored)
	b := append([]byte(magic), make([]byte, 12)...)
	binary.LittleEndian.PutUint64(b[4:], s.index)
	binary.LittleEndian.PutUint32(b[12:], uint32(len(body)))
	b = append(b, body...)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	n, err := w.Write(b)
	if err != nil || s.names == nil {
		return int64(n), err
	}
	more, err := writeIndex(w, s.names)
	return int64(n) + more, err
}

// Checksum returns the hash by which owners are compared. It covers what WriteTo writes, except the local texts (DIRECTORY25).
func (s *Snapshot) Checksum() [sha256.Size]byte {
	s.check()
	replicated := *s
	if s.stored.Dedup != nil {
		replicated.stored.Dedup = s.stored.Dedup.withoutLocalTexts()
	}
	h := sha256.New()
	_, _ = replicated.write(h) // writing to a hash cannot fail
	return [sha256.Size]byte(h.Sum(nil))
}

// Load reads a snapshot that WriteTo wrote, and rejects any other input.
func Load(r io.Reader) (*State, error) {
	head := make([]byte, 16)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, fmt.Errorf("read the directory's Raft snapshot: %w", err)
	}
	size := binary.LittleEndian.Uint32(head[12:])
	if string(head[:4]) != magic || size > maxSnapshotSize {
		return nil, message.Errorf(message.Corrupt, "the directory's Raft snapshot is corrupt: invalid header")
	}

	rest, err := io.ReadAll(io.LimitReader(r, int64(size)+4))
	if err != nil {
		return nil, fmt.Errorf("read the directory's Raft snapshot: %w", err)
	}
	if len(rest) != int(size)+4 {
		return nil, message.Errorf(message.Corrupt, "the directory's Raft snapshot is truncated")
	}
	sum := crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, rest[:size])
	if sum != binary.LittleEndian.Uint32(rest[size:]) {
		return nil, message.Errorf(message.Corrupt, "the directory's Raft snapshot is corrupt: checksum mismatch")
	}

	body := stored{Directory: new(message.Directory)}
	if err := json.Unmarshal(rest[:size], &body); err != nil {
		return nil, message.Errorf(message.Corrupt, "the directory's Raft snapshot is not valid JSON: %v", err)
	}
	s := &State{d: body.Directory, index: binary.LittleEndian.Uint64(head[4:]), names: newNameIndex(body.Names)}
	maps.Copy(s.names.fences, body.Fences)
	if s.d.MoreNames { // the JSON lists only some names, so the index follows it
		if err := s.names.load(r, body.Indexed); err != nil {
			return nil, err
		}
	}
	if body.Dedup != nil {
		if err := s.dedup.load(body.Dedup); err != nil {
			return nil, err
		}
	}

	if err := s.Check(); err != nil {
		return nil, err
	}
	s.seal()
	return s, nil
}

// Check verifies the invariants.
func (s *State) Check() error {
	for i, c := range s.d.Companies {
		if int(c.ID) != i {
			return message.Errorf(message.Corrupt, "the directory is corrupt: company %s is listed at position %d", c.ID, i)
		}
		if err := s.checkOwners(c); err != nil {
			return err
		}
	}

	for i, n := range s.d.Nodes {
		if int(n.ID) != i {
			return message.Errorf(message.Corrupt, "the directory is corrupt: node %s is listed at position %d", n.ID, i)
		}
	}
	return s.checkRegisters()
}

// checkOwners verifies the list of a company's owners.
func (s *State) checkOwners(c message.Company) error {
	type role struct {
		node    message.NodeID
		joining bool
	}
	seen := map[role]bool{}
	for _, o := range c.Owners {
		key := role{o.Node, o.Joining}
		if seen[key] {
			return message.Errorf(message.Corrupt, "the directory is corrupt: company %s lists node %s as an owner twice", c.ID, o.Node) // DIRECTORY4
		}
		seen[key] = true

		if o.Replica >= c.Next {
			return message.Errorf(message.Corrupt, "the directory is corrupt: company %s has replica %d, but its next replica ID is %d", c.ID, o.Replica, c.Next) // DIRECTORY2
		}
		if s.d.Node(o.Node) == nil {
			return message.Errorf(message.Corrupt, "the directory is corrupt: company %s is owned by node %s, which does not exist", c.ID, o.Node)
		}
		if s.d.Node(o.Node).Gone {
			return message.Errorf(message.Corrupt, "the directory is corrupt: company %s is owned by node %s, which has been removed", c.ID, o.Node) // DIRECTORY7
		}
	}
	return nil
}
