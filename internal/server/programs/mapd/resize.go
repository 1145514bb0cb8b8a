//go:build linux

package mapd

import (
	"fmt"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// This file applies a mapping's size, mode and owner to the memory's local files at the start of each epoch. A memory has two
// sizes. Exact is the one that programs see, and Size is the length of the pages file, which is that of the allocation.

// saveRecord stores a record and the memory's files with the supervisor. Their ID there is the address plus the slot (see
// resize).
func (m *memory) saveRecord(n memoryRecord) {
	// The record true is a placeholder, because a nil record would delete the entry.
	m.w.keep(keptSpares, uint64(n.Address)+n.Slot, true, int(m.spares))
	m.w.keep(keptMemory, uint64(n.Address)+n.Slot, n, int(m.pages))
}

// dropRecord undoes saveRecord for one of the two slots.
func (m *memory) dropRecord(slot uint64) {
	m.w.keep(keptMemory, uint64(m.Address)+slot, nil)
	m.w.keep(keptSpares, uint64(m.Address)+slot, nil)
}

// resize changes the pages file and the page table to the size of the mapping v. A shrink never removes a page that this node
// holds, because the log resizes only pages that no member has (COHERENCE8).
//
// A new worker adopts a record only if its size matches the pages file. While the file changes, the supervisor therefore
// holds both the old record and the new one, in different slots.
func (m *memory) resize(v *message.Mapping) {
	next := m.memoryRecord
	next.Size = v.Size
	next.Exact = v.Attributes().Size
	if next.Exact == 0 { // an empty object still has an allocation, but programs must not access it
		next.Size = 0
	}
	if v.Sparse() {
		next.Sparse = true
		next.Size = v.Span
		next.Exact = v.Span
	}
	if next == m.memoryRecord {
		return
	}

	// Zero the rest of the page in which the shorter of the two sizes ends. Programs may have stored bytes there.
	if end := int(min(m.Exact, next.Exact)); end%pageSize != 0 {
		m.pages.Punch(end, pageSize-end%pageSize)
		m.spares.Punch(m.sparesOffset()+end, pageSize-end%pageSize)
	}
	if next.Size == m.Size { // only Exact changes, so the files stay as they are
		m.saveRecord(next)
		m.Exact = next.Exact
		return
	}

	// When shrinking, discard the table entries, statistics and spares of the pages that are cut off.
	if kept := int((next.Size + pageSize - 1) / pageSize); kept < len(m.table) {
		clear(m.table[kept:])
		clear(m.stats)
		m.Forget(kept, len(m.table)-kept)
	}

	// Save the new record in the other slot, resize the file, and only then drop the old record.
	next.Slot = 1 - m.Slot
	m.saveRecord(next)
	m.pages.Resize(int(next.Size))
	m.dropRecord(m.Slot)
	m.Size = next.Size
	m.Exact = next.Exact
	m.Slot = next.Slot
	m.Sparse = next.Sparse
	must("resize a page table", m.mapTable(m.count()))
}

// inodeID identifies the inode file among the claims that the supervisor holds. The IDs of claims are less than 1<<62.
func (m *memory) inodeID() uint64 { return 1<<63 | uint64(m.Address) }

// openHandle returns a handle, which is the descriptor that a program gets from shm_open.
//
// A handle refers to the inode file. That file has no contents, but has the object's size, mode and owner, so the kernel can
// implement fstat, lseek and dup. The kernel rejects read, write and mmap, because the descriptor is write-only and the file is
// sealed. dmalloc's C library then recognizes the file by its seals and its name, and performs the call itself.
//
// Since every handle is really write-only, O_DSYNC marks one that the program opened with O_RDONLY. fcntl cannot clear that
// flag.
func (m *memory) openHandle(readOnly bool) (memfile.File, error) {
	if m.inode < 0 { // the first handle creates the inode file
		name := fmt.Sprintf("dmalloc-shm-%x-%x", uint64(m.Address), m.Token)
		f, err := memfile.NewSealed(name, 0, unix.F_SEAL_WRITE|unix.F_SEAL_SEAL)
		if err != nil {
			return -1, err
		}
		m.inode = f
		m.w.keep(keptClaim, m.inodeID(), claimRecord{ID: m.inodeID(), Memory: m.Address, Inode: true}, int(f))
		m.publish()
	}

	flags := unix.O_WRONLY
	if readOnly {
		flags |= unix.O_DSYNC
	}
	f, err := m.inode.Reopen(flags)
	if err == unix.EACCES { // the mode denies writing to mapd's own user, so allow it until publish restores the mode
		defer m.publish()
		_ = unix.Fchmod(int(m.inode), m.view.Attributes().Mode|0o200)
		return m.inode.Reopen(flags)
	}
	return f, err
}

// publish copies the object's attributes to the inode file. A mapd that is not root cannot change the owner.
func (m *memory) publish() {
	if m.inode < 0 {
		return
	}
	f := m.view.Attributes()
	s := m.inode.Stat()
	if uint64(s.Size) != f.Size {
		m.inode.Resize(int(f.Size))
	}
	if int64(s.Uid) != f.UID || int64(s.Gid) != f.GID {
		_ = unix.Fchown(int(m.inode), int(f.UID), int(f.GID))
	}
	_ = unix.Fchmod(int(m.inode), f.Mode)
}

// checkInode undoes a resize of the inode file that bypassed the C library, which would otherwise be visible on this node only.
func (m *memory) checkInode() {
	if m.inode < 0 || m.view == nil || uint64(m.inode.Stat().Size) == m.Exact {
		return
	}
	m.publish()
	for _, p := range m.programs() {
		warnProcess(p.Pid, fmt.Sprintf("a direct system call tried to resize the shared memory at %s, which still has %d bytes; use libc's ftruncate under `dmalloc run --shm`", m.Address, m.Exact))
	}
}

func (m *memory) closeInode() {
	if m.inode >= 0 {
		m.w.keep(keptClaim, m.inodeID(), nil)
		m.inode.Close()
	}
}
