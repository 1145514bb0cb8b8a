//go:build linux && cgo

package lockdrill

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
	return object < 0 || (mutex = mmap(NULL, sizeof *mutex, PROT_READ | PROT_WRITE, MAP_SHARED, object, 0)) == MAP_FAILED ? errno : 0;
}

// The page is saved, because a mutex that reverted to zeros would not be robust.
static int initialize(void) {
	int (*save)(const void *, size_t) = (int (*)(const void *, size_t))dlsym(RTLD_DEFAULT, "dm_sync");
	pthread_mutexattr_t a;
	pthread_mutexattr_init(&a);
	pthread_mutexattr_setpshared(&a, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&a, PTHREAD_MUTEX_ROBUST);
	return pthread_mutex_init(mutex, &a) ?: save(mutex, sizeof *mutex) ? errno : 0;
}

static int acquire(_Bool file) { return !file ? pthread_mutex_lock(mutex) : flock(object, LOCK_EX) ? errno : 0; }
static int release(_Bool file) { return !file ? pthread_mutex_unlock(mutex) : flock(object, LOCK_UN) ? errno : 0; }
static int repair(void) { return pthread_mutex_consistent(mutex); }
*/
import "C"

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"
)

// Serve is the main function of a program. It takes a lock in the named object repeatedly, and returns after the turn in which its
// input ends.
func Serve(name, lock, id string) {
	runtime.LockOSThread() // a mutex belongs to a thread
	must("open the object", C.attach(C.CString(name)))
	if lock == setup {
		must("initialize the mutex", C.initialize())
		return
	}
	file := C._Bool(lock == flock)
	for ended := error(nil); ended == nil; time.Sleep(holdTime) {
		if result := C.acquire(file); result == C.EOWNERDEAD && !file {
			fmt.Println(id, inherit)
			must("make the mutex consistent", C.repair())
		} else {
			must("lock", result)
			fmt.Println(id, enter)
		}
		for reply := []byte{keep}; reply[0] == keep && ended == nil; _, ended = os.Stdin.Read(reply) {
			time.Sleep(holdTime)
			fmt.Println(id, hold)
		}
		fmt.Println(id, leave)
		must("unlock", C.release(file))
	}
}

// must exits after a failed call. Its message lacks the prefix "dmalloc: ", so it does not count as a reason (LOCKDRILL4).
func must(action string, result C.int) {
	if result != 0 {
		fmt.Fprintf(os.Stderr, "cannot %s: %v\n", action, syscall.Errno(result))
		os.Exit(1)
	}
}
