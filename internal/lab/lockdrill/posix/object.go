//go:build linux && cgo

package posix

/*
#cgo LDFLAGS: -ldl -lrt

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/file.h>
#include <sys/mman.h>

static int object;
static pthread_mutex_t *mutex;

// Each function returns 0 or an error number.

static int attach(const char *name) {
	object = shm_open(name, O_RDWR, 0);
	if (object < 0)
		return errno;

	mutex = mmap(NULL, sizeof *mutex, PROT_READ | PROT_WRITE, MAP_SHARED, object, 0);
	return mutex == MAP_FAILED ? errno : 0;
}

// initialize creates a robust mutex that processes can share. It then saves the page with dm_sync, a function of the preloaded
// library, because a mutex that reverted to zeros after a failure would not be robust.
static int initialize(void) {
	int (*save)(const void *, size_t) = (int (*)(const void *, size_t))dlsym(RTLD_DEFAULT, "dm_sync");

	pthread_mutexattr_t attributes;
	pthread_mutexattr_init(&attributes);
	pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
	int err = pthread_mutex_init(mutex, &attributes);
	if (err != 0)
		return err;

	return save(mutex, sizeof *mutex) ? errno : 0;
}

static int lock_mutex(void) { return pthread_mutex_lock(mutex); }
static int unlock_mutex(void) { return pthread_mutex_unlock(mutex); }
static int repair_mutex(void) { return pthread_mutex_consistent(mutex); }
static int flock_object(int operation) { return flock(object, operation) ? errno : 0; }
*/
import "C"

import "syscall"

// Object is the one shared memory object of this process. It implements lockdrill.Object.
type Object struct{}

func (Object) Open(name string) error { return asError(C.attach(C.CString(name))) }
func (Object) InitMutex() error       { return asError(C.initialize()) }
func (Object) LockMutex() error       { return asError(C.lock_mutex()) }
func (Object) RepairMutex() error     { return asError(C.repair_mutex()) }
func (Object) UnlockMutex() error     { return asError(C.unlock_mutex()) }
func (Object) LockFile() error        { return asError(C.flock_object(C.LOCK_EX)) }
func (Object) UnlockFile() error      { return asError(C.flock_object(C.LOCK_UN)) }

func asError(number C.int) error {
	if number == 0 {
		return nil
	}
	return syscall.Errno(number)
}
