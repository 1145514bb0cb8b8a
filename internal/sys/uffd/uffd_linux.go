package uffd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Device lets any process that can open it create a userfaultfd.
const Device = "/dev/userfaultfd"

// Constants from linux/userfaultfd.h.
const (
	iocNew          = 0xaa00
	iocAPI          = 0xc018aa3f
	iocRegister     = 0xc020aa00
	iocWake         = 0x8010aa02
	iocCopy         = 0xc028aa03
	iocWriteProtect = 0xc018aa06
	iocContinue     = 0xc020aa07
	iocPoison       = 0xc020aa08

	apiVersion = 0xaa

	features = 1<<0 | // write faults
		1<<5 | // missing faults of shared memory
		1<<10 | // minor faults of shared memory
		1<<8 | // thread IDs
		1<<11 | // exact addresses
		1<<12 | // write protection of shared memory
		1<<14 // poison

	allFaults      = 7 // the modes of iocRegister: missing, write-protect and minor
	continueAsRead = 2 // the mode of iocContinue that write-protects the pages
	eventFault     = 0x12
	pageSize       = 4096
)

// FD is a userfaultfd. It handles faults in the address space of the process that created it.
type FD int

// ioctl makes a request whose argument is a C struct of 64-bit fields. For most requests, those are the start and size of a range,
// and a mode. No request waits for I/O, so ioctl makes a raw system call, which saves the cost of notifying Go's scheduler.
func (u FD) ioctl(request uintptr, args [4]uint64) error {
	if _, _, errno := unix.RawSyscall(unix.SYS_IOCTL, uintptr(u), request, uintptr(unsafe.Pointer(&args))); errno != 0 {
		return errno
	}
	return nil
}

// OpenDevice opens Device. Its error says what is missing.
func OpenDevice() (int, error) {
	fd, err := unix.Open(Device, unix.O_RDWR|unix.O_CLOEXEC, 0)
	switch {
	case err == unix.ENOENT:
		return -1, errors.New(Device + " does not exist (Linux 6.6 or newer is required; in a container, pass the device through)")
	case err != nil:
		return -1, fmt.Errorf(
			"cannot open %s: %w (to grant access permanently, run as root: echo 'a+ %[1]s - - - - u:%[3]d:rw' >>/etc/tmpfiles.d/dmalloc.conf && systemd-tmpfiles --create dmalloc.conf)",
			Device, err, os.Getuid())
	}
	return fd, nil
}

// New creates a userfaultfd. If the system call is not permitted, it calls device for a descriptor of Device, which it closes
// after use.
func New(device func() (int, error)) (FD, error) {
	if runtime.GOARCH != "amd64" || os.Getpagesize() != pageSize {
		return -1, fmt.Errorf("page fault handling requires amd64 with 4096-byte pages, but this machine is %s with %d-byte pages",
			runtime.GOARCH, os.Getpagesize())
	}

	const flags = unix.O_CLOEXEC | unix.O_NONBLOCK
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, flags, 0, 0)
	if errno != 0 {
		dev, err := device()
		if err != nil {
			return -1, err
		}
		defer unix.Close(dev)
		fd, _, errno = unix.Syscall(unix.SYS_IOCTL, uintptr(dev), iocNew, flags)
		if errno != 0 {
			return -1, fmt.Errorf("cannot create a userfaultfd through %s: %w (seccomp or SELinux rules may forbid it)", Device, errno)
		}
	}

	// Ask for the features. The kernel refuses if it lacks any of them.
	if err := FD(fd).ioctl(iocAPI, [4]uint64{apiVersion, features}); err != nil {
		FD(fd).Close()
		return -1, errors.New("this kernel's userfaultfd cannot write-protect and poison shared memory; Linux 6.6 or newer is required")
	}
	return FD(fd), nil
}

// Close closes the descriptor. Closing the last one removes the registrations.
func (u FD) Close() { _ = unix.Close(int(u)) }

// Register requests reports of all faults in a range (UFFD1).
func (u FD) Register(start, size uint64) error {
	return u.ioctl(iocRegister, [4]uint64{start, size, allFaults})
}

// Wake makes the threads that wait on a range retry their accesses.
func (u FD) Wake(start, size uint64) { _ = u.ioctl(iocWake, [4]uint64{start, size}) } // the process may be gone

// Protect write-protects a range. It skips pages that are no longer mapped.
func (u FD) Protect(start, size uint64) error {
	const protect = 1
	err := u.ioctl(iocWriteProtect, [4]uint64{start, size, protect})
	if err == unix.ENOENT && size > pageSize { // some page is not mapped, so bisect the range
		half := size / pageSize / 2 * pageSize
		return errors.Join(u.Protect(start, half), u.Protect(start+half, size-half))
	}
	if err == unix.ENOENT || err == unix.ESRCH { // the page is not mapped, or the process has exited
		return nil
	}
	return err
}

// Allow gives the program access to pages that are in the file, for reading or also for writing, and wakes the threads that wait for
// them (UFFD2). It maps the first page of the range, and as many of the others as it can map cheaply. Any other page faults again
// when it is accessed.
func (u FD) Allow(start, size uint64, write bool) {
	mode := uint64(continueAsRead)
	if write {
		mode = 0
	}

	err := u.ioctl(iocContinue, [4]uint64{start, size, mode})
	switch {
	case err == nil:
	case err == unix.ENOENT && size > pageSize: // the program has split the mapping, so try again with the first half
		half := size / pageSize / 2 * pageSize
		u.Allow(start, half, write)
	case err == unix.EEXIST && write: // the page is mapped, so only remove its write protection, which wakes the threads too
		if u.ioctl(iocWriteProtect, [4]uint64{start, size}) != nil {
			u.Wake(start, size)
		}
	default: // let the threads repeat their accesses, which fault again if they still have to
		u.Wake(start, size)
	}
}

// Copy fills missing pages with data, and wakes the threads that wait for them. It returns how many bytes it has filled, or the
// error of the first page.
func (u FD) Copy(start uint64, data []byte) (int, error) {
	// This is struct uffdio_copy. The kernel sets done to the number of bytes that it has copied, or to a negative errno.
	args := struct {
		to         uint64
		from       *byte
		size, mode uint64
		done       int64
	}{to: start, from: &data[0], size: uint64(len(data))}
	_, _, errno := unix.RawSyscall(unix.SYS_IOCTL, uintptr(u), iocCopy, uintptr(unsafe.Pointer(&args)))
	if args.done > 0 {
		return int(args.done), nil
	}
	return 0, errno
}

// Poison makes every access to a page raise SIGBUS, until Allow is called for it.
func (u FD) Poison(start uint64) {
	// Remove the page's write protection first, because its marker would prevent poisoning. The mode leaves out the bit for
	// protection, and does not wake the threads yet.
	const dontWake = 2
	_ = u.ioctl(iocWriteProtect, [4]uint64{start, pageSize, dontWake})
	if u.ioctl(iocPoison, [4]uint64{start, pageSize}) != nil {
		u.Wake(start, pageSize)
	}
}

// Fault is a page fault on which a thread is blocked.
type Fault struct {
	Address uint64
	Thread  int
	Write   bool
}

// messageSize is the size of each message that is read from a userfaultfd.
const messageSize = 32

// ReadFaults calls handle for each page fault that it reads from a userfaultfd, until a read fails. It skips other messages.
func ReadFaults(in io.Reader, handle func(Fault)) {
	b := make([]byte, 16*messageSize)
	for {
		n, err := in.Read(b)
		if err != nil {
			return
		}
		for one := range slices.Chunk(b[:n], messageSize) {
			if f, ok := parseFault(one); ok {
				handle(f)
			}
		}
	}
}

// parseFault decodes a message. It returns false if the message is not a page fault.
func parseFault(b []byte) (Fault, bool) {
	// The offsets are those of struct uffd_msg.
	const flagWrite = 1
	f := Fault{
		Address: binary.NativeEndian.Uint64(b[16:]),
		Thread:  int(binary.NativeEndian.Uint32(b[24:])),
		Write:   binary.NativeEndian.Uint64(b[8:])&flagWrite != 0,
	}
	return f, b[0] == eventFault
}
