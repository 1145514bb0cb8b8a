package spill

import (
	"errors"
	"fmt"
	"math/bits"
	"os"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

const (
	pageSize   = message.PageSize
	blockPages = 512
	blockSize  = blockPages * pageSize
	words      = blockPages / 64

	maxMapping = 1 << 42 // bytes that the file may grow to, if the system gives as many addresses
	minMapping = 1 << 30 // fewer addresses are of no use

	growBlocks     = 16 // blocks that the file grows by
	spare          = 32 // blocks that are free as a whole and stay reserved
	minFreeToReuse = 64 // free pages of a block that make it worth taking pages from
)

// Config is what a File needs.
type Config struct {
	Dir string
	// Least is how many bytes of the disk stay free for others.
	Least uint64
	// Full hears that there is no more room on the disk, from whoever takes a page: it must not wait. Then it hears nothing until
	// there was room again. nil: nobody does.
	Full func(error)
}

// File has pages for the companies of a node.
type File struct {
	cfg    Config
	file   *os.File
	memory []byte // the mapping, of which the file's end is far
	base   uintptr

	copyOnWrite bool // it could not be turned off

	mu        sync.Mutex // guards what follows
	blocks    []block    // of the file
	listed    []int      // blocks that may have free pages; the last are taken first
	holes     []int
	empty     int // blocks that are reserved and free as a whole
	allocated int // pages
	full      bool
	spares    []int // blocks that were free as a whole, and may be still

	shrinking bool           // a task makes holes
	tasks     sync.WaitGroup // which ends by itself
}

type block struct {
	free      [words]uint64 // a bit for each page
	untouched [words]bool   // no page of that word was taken since the block was a hole
	freeCount int           // bits that are set in free
	listed    bool
	spare     bool // it is in spares
}

// Open makes a file in a directory, which it makes, too.
func Open(cfg Config) (*File, error) {
	refuse := func(what string, err error) (*File, error) {
		return nil, message.Errorf(message.InvalidArgument, "cannot store heap pages in %s: %s: %v; choose another directory for --spill", cfg.Dir, what, err)
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return refuse("create directory", err)
	}
	file, err := os.CreateTemp(cfg.Dir, "dmalloc-spill-*")
	if err != nil {
		return refuse("create scratch file", err)
	}
	// With copy-on-write, a reservation covers only the first write of a page, so SPILL1 would not hold.
	f := &File{cfg: cfg, file: file, copyOnWrite: !platform.OverwriteInPlace(file.Fd())}
	if err := os.Remove(file.Name()); err != nil {
		return refuse("unlink scratch file", errors.Join(err, file.Close()))
	}
	size := maxMapping
	for ; ; size /= 2 {
		f.memory, err = unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err == nil {
			break
		}
		if size <= minMapping {
			return refuse("map scratch file", errors.Join(err, file.Close()))
		}
	}
	_ = unix.Madvise(f.memory, unix.MADV_RANDOM) // else each page that is read brings 31 others; Ahead says which are needed
	runtime.AddCleanup(f, func(memory []byte) { _ = unix.Munmap(memory) }, f.memory)
	f.base = uintptr(unsafe.Pointer(unsafe.SliceData(f.memory)))
	if err := f.grow(); err != nil {
		return refuse("preallocate space", err)
	}
	return f, nil
}

// InMemory says whether a directory lies in memory, so that nothing is gained by moving pages there.
func InMemory(dir string) bool { return platform.MemoryFileSystem(dir) != "" }

// CopyOnWrite reports whether the file system needs new space for every overwrite. A full disk then ends the process.
func (f *File) CopyOnWrite() bool { return f.copyOnWrite }

// Arena is where one company takes its pages from.
type Arena struct {
	f  *File
	at int // the block that the last page came from; -1: there was none
}

// Arena is for one company.
func (f *File) Arena() *Arena { return &Arena{f, -1} }

// Take gives a page that nobody has. Anything may be in it.
func (a *Arena) Take() []byte {
	p, around := a.take()
	if around != nil {
		// The system makes 64 pages at once for a third of what it takes by one fault for each. Where it cannot, it does that.
		platform.Prefault(around)
	}
	return p
}

// take gives a page, and those around it if none of them was touched yet.
func (a *Arena) take() (p, around []byte) {
	f := a.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.at < 0 || f.blocks[a.at].freeCount == 0 {
		at, err := f.next()
		if err != nil {
			if !f.full && f.cfg.Full != nil {
				f.cfg.Full(err)
			}
			f.full = true
			return make([]byte, pageSize), nil
		}
		a.at, f.full = at, false
	}
	b := &f.blocks[a.at]
	if b.freeCount == blockPages {
		f.empty--
	}
	b.freeCount--
	f.allocated++
	for i, word := range b.free {
		if word != 0 {
			b.free[i] = word & (word - 1)
			first := a.at*blockSize + 64*i*pageSize
			if b.untouched[i] {
				b.untouched[i], around = false, f.memory[first:first+64*pageSize]
			}
			from := first + bits.TrailingZeros64(word)*pageSize
			return f.memory[from : from+pageSize : from+pageSize], around
		}
	}
	panic("spill: a block has a nonzero free count but no free pages")
}

// Ahead has the system begin to read pages from the disk, where they are not in memory.
func (a *Arena) Ahead(first *[pageSize]byte, n int) {
	at := uintptr(unsafe.Pointer(first)) - a.f.base
	if end := at + uintptr(n)*pageSize; end <= uintptr(len(a.f.memory)) && at < end {
		_ = unix.Madvise(a.f.memory[at:end], unix.MADV_WILLNEED)
	}
}

// Give takes a page back that nobody reads or writes any more.
func (a *Arena) Give(p *[pageSize]byte) {
	f := a.f
	at := uintptr(unsafe.Pointer(p)) - f.base
	if at >= uintptr(len(f.memory)) {
		return // Go's
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	k, i := int(at/blockSize), at%blockSize/pageSize
	b := &f.blocks[k]
	if b.free[i/64]&(1<<(i%64)) != 0 {
		panic("spill: SPILL2: a page was freed twice")
	}
	b.free[i/64] |= 1 << (i % 64)
	b.freeCount++
	f.allocated--
	if b.freeCount == blockPages {
		f.empty++
		if !b.spare {
			b.spare = true
			f.spares = append(f.spares, k)
		}
		if f.empty > spare && !f.shrinking {
			f.shrinking = true
			f.tasks.Go(f.shrink) // whoever frees a large allocation does not wait for it
		}
	}
	if b.freeCount >= minFreeToReuse {
		f.list(k)
	}
}

// list notes that a block has free pages. f.mu is held, as below.
func (f *File) list(k int) {
	if b := &f.blocks[k]; !b.listed {
		b.listed = true
		f.listed = append(f.listed, k)
	}
}

// next finds a block with free pages.
func (f *File) next() (int, error) {
	for {
		for n := len(f.listed); n > 0; n = len(f.listed) {
			k := f.listed[n-1]
			f.listed = f.listed[:n-1]
			b := &f.blocks[k]
			if b.listed = false; b.freeCount > 0 {
				return k, nil
			}
		}
		if err := f.grow(); err != nil {
			return 0, err
		}
	}
}

// grow reserves more room: that of a hole, or behind the file's end.
func (f *File) grow() error {
	if n := len(f.holes); n > 0 {
		k := f.holes[n-1]
		if err := f.reserve(k, 1); err != nil {
			return err
		}
		f.holes = f.holes[:n-1]
		f.open(k)
		return nil
	}
	first := len(f.blocks)
	if (first+growBlocks)*blockSize > len(f.memory) {
		return fmt.Errorf("the scratch file has reached %s, the limit of its address range", message.RoughSize(uint64(first)*blockSize))
	}
	if err := f.reserve(first, growBlocks); err != nil {
		return err
	}
	f.blocks = append(f.blocks, make([]block, growBlocks)...)
	for k := first + growBlocks - 1; k >= first; k-- { // the first is taken first
		f.open(k)
	}
	return nil
}

// open makes all pages of a block free.
func (f *File) open(k int) {
	b := &f.blocks[k]
	b.freeCount = blockPages
	for i := range b.free {
		b.free[i], b.untouched[i] = 1<<64-1, true
	}
	f.empty++
	f.list(k)
}

// reserve takes room of the disk for n blocks (SPILL1).
func (f *File) reserve(k, n int) error {
	size := uint64(n) * blockSize
	var s unix.Statfs_t
	if err := unix.Fstatfs(int(f.file.Fd()), &s); err == nil && s.Bavail*uint64(s.Bsize) < f.cfg.Least+size {
		return fmt.Errorf("only %s is free, and %s must remain free for other uses", message.RoughSize(s.Bavail*uint64(s.Bsize)), message.RoughSize(f.cfg.Least))
	}
	err := platform.Allocate(f.file.Fd(), int64(k)*blockSize, int64(size))
	if err == unix.EOPNOTSUPP {
		return errors.New("the file system does not support preallocation (ext4, xfs and btrfs do)")
	}
	return err
}

// shrink makes holes of blocks that are free as a whole, but for a few. Where the file system cannot, they stay as they are.
func (f *File) shrink() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n := len(f.spares); f.empty > spare && n > 0; n = len(f.spares) {
		k := f.spares[n-1]
		f.spares = f.spares[:n-1]
		b := &f.blocks[k]
		if b.spare = false; b.freeCount < blockPages {
			continue
		}
		b.freeCount, b.free = 0, [words]uint64{}
		f.empty--
		f.mu.Unlock()
		err := platform.PunchHole(f.file.Fd(), int64(k)*blockSize, blockSize)
		f.mu.Lock()
		if err != nil {
			f.open(k)
			return // and nobody tries again
		}
		f.holes = append(f.holes, k)
	}
	f.shrinking = false
}

// Use says how many bytes of pages are out, and how many of the disk are taken for them.
func (f *File) Use() (allocated, disk uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return uint64(f.allocated) * pageSize, uint64(len(f.blocks)-len(f.holes)) * blockSize
}
