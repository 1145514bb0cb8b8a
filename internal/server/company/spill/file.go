package spill

import (
	"cmp"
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
	words      = blockPages / 64 // in a block's bitmap of free pages

	maxMapping = 1 << 42 // the largest size of the file, if that much address space is available
	minMapping = 1 << 30 // a smaller address range is useless

	growBlocks     = 16 // blocks added to the file at a time
	maxSpare       = 32 // entirely free blocks that stay preallocated
	minFreeToReuse = 64 // free pages that a block needs before it is allocated from again
)

// Config configures a File.
type Config struct {
	Dir string
	// MinFree is the number of bytes of the disk to leave free for other uses.
	MinFree uint64
	// MaxSize limits the file, and the address space that is reserved for it. 0 means 4 TiB.
	MaxSize int
	// Full, if not nil, is called when the disk becomes full, and not again until it has had space. It runs on the goroutine
	// that allocates a page, so it must not block.
	Full func(error)
}

// File is the scratch file from which a node's companies allocate pages. It is divided into blocks of blockPages pages, which are
// unrelated to the blocks and holes of the heap. Each block is in one of three states:
//
//	hole ──grow──▶ empty ──Take──▶ in use
//	     ◀─shrink─       ◀──Give──
//
// An empty block has disk space, but no allocated page. A hole has no disk space. Its freeCount is 0, so that nothing is
// allocated from it.
//
// The stacks listed and spares are only hints. A block stays in them when its state changes, so whoever pops one checks it again.
type File struct {
	cfg    Config
	file   *os.File
	memory []byte  // the mapping, which extends far past the end of the file
	base   uintptr // the address of memory

	copyOnWrite bool // copy-on-write could not be turned off

	mu        sync.Mutex // guards what follows
	blocks    []block    // all blocks of the file
	listed    []int      // blocks that may have free pages; pushed by list, and popped by next
	holes     []int      // exactly the blocks that use no disk space; pushed by shrink, and popped by grow
	empty     int        // the number of empty blocks; above maxSpare, Give starts shrink
	allocated int        // pages in use
	full      bool       // the last attempt to get a block failed, and Config.Full has been called
	spares    []int      // blocks that may be empty; pushed by Give, and popped by shrink

	shrinking bool           // shrink is running
	tasks     sync.WaitGroup // the goroutine of shrink, which ends by itself
}

// block records which of blockPages consecutive pages are free.
type block struct {
	free      [words]uint64 // a bit for each page
	untouched [words]bool   // for each word of free: none of its 64 pages has been allocated since the block got its disk space
	freeCount int           // the number of bits set in free
	listed    bool          // it is in File.listed
	spare     bool          // it is in File.spares
}

// Open creates a scratch file in cfg.Dir, and creates that directory if necessary.
func Open(cfg Config) (*File, error) {
	refuse := func(action string, err error) (*File, error) {
		return nil, message.Errorf(message.InvalidArgument,
			"cannot store heap pages in %s: %s: %v; choose another directory for --spill",
			cfg.Dir, action, platform.ExplainSandbox(cfg.Dir, err))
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

	// Map as much address space as the system allows.
	for size := cmp.Or(cfg.MaxSize, maxMapping); ; size /= 2 {
		f.memory, err = unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err == nil {
			break
		}
		if size <= minMapping {
			return refuse("map scratch file", errors.Join(err, file.Close()))
		}
	}
	// Without this advice, each fault reads 31 more pages. Ahead prefetches only those that are needed.
	_ = unix.Madvise(f.memory, unix.MADV_RANDOM)
	runtime.AddCleanup(f, func(memory []byte) { _ = unix.Munmap(memory) }, f.memory)
	f.base = uintptr(unsafe.Pointer(unsafe.SliceData(f.memory)))

	if err := f.grow(); err != nil {
		return refuse("preallocate space", err)
	}
	return f, nil
}

// InMemory reports whether a directory is on a memory file system, where spilling gains nothing.
func InMemory(dir string) bool { return platform.MemoryFileSystem(dir) != "" }

// CopyOnWrite reports whether the file system needs new space for every overwrite. A full disk then ends the process.
func (f *File) CopyOnWrite() bool { return f.copyOnWrite }

// Arena allocates the pages of one company. It takes them from one block until that is full.
type Arena struct {
	f  *File
	at int // the block of the last allocation; -1 before the first
}

// Arena returns a new arena, for one company.
func (f *File) Arena() *Arena { return &Arena{f, -1} }

// Take allocates a page. Its contents are undefined.
func (a *Arena) Take() []byte {
	p, around := a.take()
	if around != nil {
		// Prefaulting 64 pages costs a third as much as faulting them in one by one, which is the fallback.
		platform.Prefault(around)
	}
	return p
}

// take allocates a page. It also returns the surrounding 64 pages if none of them has been touched yet.
func (a *Arena) take() (p, around []byte) {
	f := a.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.at < 0 || f.blocks[a.at].freeCount == 0 {
		at, err := f.next()
		if err != nil { // no disk space, so use the Go heap (SPILL3)
			if !f.full && f.cfg.Full != nil {
				f.cfg.Full(err)
			}
			f.full = true
			return make([]byte, pageSize), nil
		}
		a.at = at
		f.full = false
	}

	b := &f.blocks[a.at]
	if b.freeCount == blockPages {
		f.empty--
	}
	b.freeCount--
	f.allocated++
	// Take the lowest free page of the block.
	for i, word := range b.free {
		if word != 0 {
			b.free[i] = word & (word - 1) // clears the lowest bit that is set
			first := a.at*blockSize + 64*i*pageSize
			if b.untouched[i] {
				b.untouched[i] = false
				around = f.memory[first : first+64*pageSize]
			}
			from := first + bits.TrailingZeros64(word)*pageSize
			return f.memory[from : from+pageSize : from+pageSize], around
		}
	}
	panic("spill: a block has a nonzero free count but no free pages")
}

// Ahead asks the kernel to prefetch n consecutive pages, if they are not in memory. It ignores pages from the Go heap.
func (a *Arena) Ahead(first *[pageSize]byte, n int) {
	at := uintptr(unsafe.Pointer(first)) - a.f.base // the offset in the mapping; out of range for a page from the Go heap
	if end := at + uintptr(n)*pageSize; end <= uintptr(len(a.f.memory)) && at < end {
		_ = unix.Madvise(a.f.memory[at:end], unix.MADV_WILLNEED)
	}
}

// Give frees a page. Nobody may read or write it afterwards.
func (a *Arena) Give(p *[pageSize]byte) {
	f := a.f
	at := uintptr(unsafe.Pointer(p)) - f.base
	if at >= uintptr(len(f.memory)) {
		return // the page is from the Go heap
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	k := int(at / blockSize) // the index of the page's block
	page := at % blockSize / pageSize
	word, bit := page/64, uint64(1)<<(page%64)
	b := &f.blocks[k]
	if b.free[word]&bit != 0 {
		panic("spill: SPILL2: a page was freed twice")
	}
	b.free[word] |= bit
	b.freeCount++
	f.allocated--

	// An entirely free block may become a hole, and one with enough free pages is allocated from again.
	if b.freeCount == blockPages {
		f.empty++
		if !b.spare {
			b.spare = true
			f.spares = append(f.spares, k)
		}
		if f.empty > maxSpare && !f.shrinking {
			f.shrinking = true
			f.tasks.Go(f.shrink) // in the background, so that freeing a large allocation does not wait
		}
	}
	if b.freeCount >= minFreeToReuse {
		f.list(k)
	}
}

// list records that block k has free pages. The caller holds f.mu, as it does for the methods next, grow, open and reserve.
func (f *File) list(k int) {
	if b := &f.blocks[k]; !b.listed {
		b.listed = true
		f.listed = append(f.listed, k)
	}
}

// next returns a block with free pages, and grows the file if there is none.
func (f *File) next() (int, error) {
	for {
		for n := len(f.listed); n > 0; n = len(f.listed) {
			k := f.listed[n-1]
			f.listed = f.listed[:n-1]
			b := &f.blocks[k]
			b.listed = false
			if b.freeCount > 0 {
				return k, nil
			}
		}
		if err := f.grow(); err != nil {
			return 0, err
		}
	}
}

// grow preallocates more disk space, by filling a hole or by extending the file.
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
		return fmt.Errorf("the scratch file has reached %s, the limit of its address range",
			message.RoughSize(uint64(first)*blockSize))
	}
	if err := f.reserve(first, growBlocks); err != nil {
		return err
	}
	f.blocks = append(f.blocks, make([]block, growBlocks)...)
	for k := first + growBlocks - 1; k >= first; k-- { // in reverse, so that the lowest block is used first
		f.open(k)
	}
	return nil
}

// open marks all pages of a block that has just got its disk space as free, and lists the block.
func (f *File) open(k int) {
	b := &f.blocks[k]
	b.freeCount = blockPages
	for i := range b.free {
		b.free[i] = 1<<64 - 1
		b.untouched[i] = true
	}
	f.empty++
	f.list(k)
}

// reserve preallocates disk space for n blocks, starting at block k (SPILL1).
func (f *File) reserve(k, n int) error {
	size := uint64(n) * blockSize
	var s unix.Statfs_t
	if unix.Fstatfs(int(f.file.Fd()), &s) == nil {
		if free, _ := platform.DiskSpace(&s); free < f.cfg.MinFree+size {
			return fmt.Errorf("only %s is free, and %s must remain free for other uses",
				message.RoughSize(free), message.RoughSize(f.cfg.MinFree))
		}
	}

	err := platform.Allocate(f.file.Fd(), int64(k)*blockSize, int64(size))
	if err == unix.EOPNOTSUPP {
		return errors.New("the file system does not support preallocation (ext4, xfs and btrfs do)")
	}
	return err
}

// shrink punches holes in entirely free blocks, except for a few spare ones. If the file system cannot punch holes, the
// blocks stay preallocated.
func (f *File) shrink() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n := len(f.spares); f.empty > maxSpare && n > 0; n = len(f.spares) {
		k := f.spares[n-1]
		f.spares = f.spares[:n-1]
		b := &f.blocks[k]
		b.spare = false
		if b.freeCount < blockPages { // it has been allocated from since it became free
			continue
		}

		// Mark the block as full, so that nothing is allocated from it while the lock is released.
		b.freeCount = 0
		b.free = [words]uint64{}
		f.empty--
		f.mu.Unlock()
		err := platform.PunchHole(f.file.Fd(), int64(k)*blockSize, blockSize)
		f.mu.Lock()
		if err != nil {
			f.open(k)
			return // shrinking stays set, so there is no further attempt
		}
		f.holes = append(f.holes, k)
	}
	f.shrinking = false
}

// Use returns the bytes of allocated pages, and the bytes of disk space that the file uses.
func (f *File) Use() (allocated, disk uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return uint64(f.allocated) * pageSize, uint64(len(f.blocks)-len(f.holes)) * blockSize
}
