package integrity

import (
	"fmt"
	"hash/crc32"
)

// Damage is a part of a state that does not match its checksum.
type Damage struct {
	// What names that part for users, as in "the 512 bytes at 0x500000001000" or "the index of keys". It never quotes
	// users' data.
	What string
}

func (d *Damage) Error() string { return "found damage in " + d.What }

// Fail abandons the running operation, which has met damage. The arguments give Damage.What.
func Fail(format string, args ...any) {
	panic(&Damage{What: fmt.Sprintf(format, args...)})
}

// Catch must be deferred. If the function that defers it is abandoned by Fail, Catch stores the *Damage in err. Any other panic
// continues.
func Catch(err *error) {
	switch cause := recover().(type) {
	case nil:
	case *Damage:
		*err = cause
	default:
		panic(cause)
	}
}

// DamagedCopy is the message that a node logs when it finds damage in a copy of data that it keeps outside its state machines.
const DamagedCopy = "found damage in a cached copy; test this machine's memory"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum returns the CRC-32C of p.
func Sum(p []byte) uint32 { return crc32.Checksum(p, castagnoli) }

// Extend returns the CRC-32C of the bytes whose checksum is sum, followed by p.
func Extend(sum uint32, p []byte) uint32 { return crc32.Update(sum, castagnoli, p) }
