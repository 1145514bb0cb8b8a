package directory

import (
	"bufio"
	"encoding/binary"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strings"

	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// nameIndex maps every name to its address and tag, from format 6 on (see namesteps.go). It is not part of the directory value,
// because every node and client copies that value, and there can be very many names. The value lists only some of them, in
// Directory.Names, and sets MoreNames if that is not all of them (DIRECTORY22).
type nameIndex struct {
	entries ordered.Tree[message.Name]
	fences  map[message.CompanyID]message.TagFence // which of each company's tags may still claim a name (DIRECTORY23)
	changed []string                               // the names that put and remove have changed, until publish takes them
}

func newNameIndex(all []message.Name) nameIndex {
	byName := func(a, b message.Name) bool { return a.Name < b.Name }
	x := nameIndex{
		entries: ordered.NewChecked("the index of names", byName, sumName),
		fences:  map[message.CompanyID]message.TagFence{},
	}
	for _, n := range all {
		x.entries.ReplaceOrInsert(n)
	}
	return x
}

func (x *nameIndex) get(name string) (message.Name, bool) {
	return x.entries.Get(message.Name{Name: name})
}

func (x *nameIndex) put(n message.Name) {
	x.entries.ReplaceOrInsert(n)
	x.changed = append(x.changed, n.Name)
}

// remove removes exactly this entry, and not a later use of its name.
func (x *nameIndex) remove(n message.Name) {
	if old, ok := x.get(n.Name); ok && old == n {
		x.entries.Delete(n)
		x.changed = append(x.changed, n.Name)
	}
}

// list returns at most limit entries, from a name on.
func (x *nameIndex) list(from string, limit int) (all []message.Name) {
	ordered.AscendFrom(x.entries, message.Name{Name: from}, func(n message.Name) bool {
		all = append(all, n)
		return len(all) < limit
	})
	return all
}

// publish updates Directory.Names, the short list of names, after a change of the index. It reports whether it has replaced the
// directory value (DIRECTORY22).
//
// While all names fit, the list is a copy of the index. Once they do not, it gains no entries, and only follows the changes of
// those that it has. So the cost is bounded by message.MaxListedNames, and most changes of a large index leave the value alone.
func (s *State) publish() bool {
	x := &s.names
	d := *s.d // a copy, because the current value is immutable
	count := x.entries.Len()
	changed := x.changed
	x.changed = nil
	if len(changed) == 0 {
		return false
	}

	listed := func(name string) bool {
		_, ok := findName(d.Names, name)
		return ok
	}
	overflowing := count > message.MaxListedNames && d.MoreNames // there are too many names, and the value already says so
	if overflowing && !slices.ContainsFunc(changed, listed) {
		return false
	}

	// List all names if they fit. Otherwise keep only those that are listed already.
	fits := count <= message.MaxListedNames
	if fits {
		d.Names = x.list("", count)
		fits = len(d.Names) <= len(s.d.Names) || hasSpace(d) // a list that does not grow needs no check
	}
	if !fits {
		d.Names = nil
		for _, old := range s.d.Names {
			if n, ok := x.get(old.Name); ok {
				d.Names = append(d.Names, n)
			}
		}
	}
	d.MoreNames = len(d.Names) < count
	s.d = &d
	return true
}

// findName returns the position of name in a sorted list, or the position at which it would be inserted.
func findName(names []message.Name, name string) (at int, found bool) {
	return slices.BinarySearchFunc(names, name, func(n message.Name, name string) int {
		return strings.Compare(n.Name, name)
	})
}

// hasSpace reports whether the directory value stays small enough with its list of names (DIRECTORY10). It estimates the size of the list,
// because encoding it would cost more than the rest of a change.
func hasSpace(d message.Directory) bool {
	const entryOverhead = len(`{"name":"","address":"0x0123456789abcdef","tag":18446744073709551615},`)
	size := 0
	for _, n := range d.Names {
		size += entryOverhead + len(n.Name)
	}
	d.Names = nil
	return size+len(message.JSON(&d)) <= maxUserSize
}

// reindex updates the index after m has raised the format, or has started new generations. before is the directory value as it
// was before m. Only RECOVER keeps the present index; an upgrade and a restore start again from the short list. The step
// RestoreCancel of RESTORE restores nothing, so it leaves the index alone.
func (s *State) reindex(before *message.Directory, m *message.Message) {
	switch {
	case !rulesFor(s.d).nameIndex: // this format has no index
	case !rulesFor(before).nameIndex, m.Op == message.RESTORE && m.Value != message.RestoreCancel: // an upgrade to tags, or a restore
		s.names = newNameIndex(s.d.Names) // after a restore, the companies' leaders load the names that this list lacks
	case m.Op == message.RECOVER:
		// The surviving replica may have lost the latest changes of names. Remove the tagged entries of the recovered company;
		// its leader loads them again with NameLoad. Untagged entries stay, because only the directory has them.
		var lost []message.Name
		for i, c := range s.d.Companies {
			if c.Generation == before.Companies[i].Generation { // not the recovered company
				continue
			}
			delete(s.names.fences, c.ID) // it may describe a part of the company's log that was lost
			ordered.Ascend(s.names.entries, func(n message.Name) bool {
				if home, _ := n.Address.Company(); home == c.ID && n.Tag != 0 {
					lost = append(lost, n)
				}
				return true
			})
		}
		for _, n := range lost {
			s.names.remove(n)
		}
		s.publish()
	}
}

// readNames answers NAMES, which lists the entries from a name on. The reply also lets the client judge the list: it has the sum
// of the companies' generations, and says whether names are still being loaded after a restore or a recovery.
func (s *State) readNames(m *message.Message) *message.Message {
	from, limit := string(m.Data), m.Value
	if limit == 0 || limit > message.MaxNameBatch {
		return m.Fail(message.Errorf(message.InvalidArgument, "NAMES requested %d entries, but the number must be between 1 and %d", limit, message.MaxNameBatch))
	}
	a := m.Answer(message.Done, "")
	a.Data = message.EncodeNames(s.names.list(from, int(limit)))
	message.Set(a, s.checkedNamesReply())
	return a
}

// bytesPerName is roughly the memory of one entry with a short name.
const bytesPerName = 80

// Bytes estimates the memory of the state.
func (s *State) Bytes() uint64 { return 4096 + bytesPerName*uint64(s.names.entries.Len()) }

// snapshot returns what a Raft snapshot stores of the index. The entries are nil if the directory value lists them all.
func (x *nameIndex) snapshot(
	d *message.Directory,
) (entries ordered.Tree[message.Name], fences map[message.CompanyID]message.TagFence) {
	if d.MoreNames {
		entries = ordered.Clone(x.entries)
	}
	return entries, maps.Clone(x.fences)
}

// maxBlock bounds the encoding of message.MaxNameBatch entries.
const maxBlock = message.MaxNameBatch * (2*binary.MaxVarintLen64 + 1 + message.MaxNameLen)

// writeIndex writes the entries in blocks. Each has its length and its CRC-32C, 4 bytes each, and an encoded list of names. An empty
// block ends them.
func writeIndex(w io.Writer, entries ordered.Tree[message.Name]) (written int64, err error) {
	block := make([]byte, 8) // starts with space for the length and the checksum
	count := 0
	flush := func() bool {
		binary.LittleEndian.PutUint32(block, uint32(len(block)-8))
		binary.LittleEndian.PutUint32(block[4:], crc32.Checksum(block[8:], castagnoli))
		var n int
		n, err = w.Write(block)
		written += int64(n)
		block = block[:8]
		count = 0
		return err == nil
	}

	ordered.Ascend(entries, func(n message.Name) bool {
		block = message.AppendName(block, n)
		count++
		return count < message.MaxNameBatch || flush()
	})
	if err == nil && count > 0 {
		flush()
	}
	if err == nil {
		flush() // the empty block
	}
	return written, err
}

// load adds the count entries that writeIndex wrote.
func (x *nameIndex) load(r io.Reader, count int) error {
	corrupt := message.Errorf(message.Corrupt, "the directory's Raft snapshot is corrupt: its names are truncated, damaged or out of order")
	in := bufio.NewReader(r)
	last := ""
	for {
		var head [8]byte
		if _, err := io.ReadFull(in, head[:]); err != nil || binary.LittleEndian.Uint32(head[:]) > maxBlock {
			return corrupt
		}

		block := make([]byte, binary.LittleEndian.Uint32(head[:]))
		if _, err := io.ReadFull(in, block); err != nil {
			return corrupt
		}
		if crc32.Checksum(block, castagnoli) != binary.LittleEndian.Uint32(head[4:]) {
			return corrupt
		}

		all, err := message.ParseNames(block)
		if err != nil {
			return corrupt
		}
		if len(all) == 0 { // the empty block at the end
			if x.entries.Len() != count {
				return corrupt
			}
			return nil
		}
		for _, n := range all {
			if n.Name <= last {
				return corrupt
			}
			x.entries.ReplaceOrInsert(n)
			last = n.Name
		}
	}
}
