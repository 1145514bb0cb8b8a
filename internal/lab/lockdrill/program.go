package lockdrill

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"
)

// Object is a POSIX shared memory object that begins with a robust mutex. Package posix implements it.
type Object interface {
	Open(name string) error
	InitMutex() error

	// LockMutex returns syscall.EOWNERDEAD if it took the mutex from a holder that died. The caller must then call RepairMutex.
	LockMutex() error
	RepairMutex() error
	UnlockMutex() error

	// LockFile takes an exclusive flock on the object.
	LockFile() error
	UnlockFile() error
}

// Serve is the main function of one of the competing programs. lock says which lock of the named object it uses, the mutex or
// the flock, or that it only initializes the mutex (setup). The program takes the lock repeatedly, and prints each event with
// its id. Once its standard input is closed, it releases the lock and returns.
func Serve(object Object, name, lock, id string) {
	runtime.LockOSThread() // a mutex belongs to a thread
	must("open the object", object.Open(name))
	if lock == setup {
		must("initialize the mutex", object.InitMutex())
		return
	}

	acquire, unlock := object.LockMutex, object.UnlockMutex
	if lock == flock {
		acquire, unlock = object.LockFile, object.UnlockFile
	}
	for inputEnded := false; !inputEnded; {
		err := acquire()
		if lock == mutex && errors.Is(err, syscall.EOWNERDEAD) {
			fmt.Println(id, inherit)
			must("make the mutex consistent", object.RepairMutex())
		} else {
			must("lock", err)
			fmt.Println(id, enter)
		}

		inputEnded = holdUntilReleased(id)
		fmt.Println(id, leave)
		must("unlock", unlock())
		time.Sleep(holdTime) // gives the others a turn
	}
}

// holdUntilReleased reports that the program holds its lock, for as long as the workload replies with keep.
func holdUntilReleased(id string) (inputEnded bool) {
	reply := []byte{keep}
	for reply[0] == keep {
		time.Sleep(holdTime)
		fmt.Println(id, hold)
		if _, err := os.Stdin.Read(reply); err != nil {
			return true
		}
	}
	return false
}

// must exits after a failed call. Its message lacks the prefix "dmalloc: ", so it does not count as a reason (LOCKDRILL4).
func must(action string, err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "cannot %s: %v\n", action, err)
		os.Exit(1)
	}
}
