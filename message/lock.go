package message

// Locks are the keys of a system table that has no entry in the directory. A lock's key is LockTable, the byte TableKeys and
// the lock's name. Its value is 8 bytes that identify the request that acquired it, followed by the holder's name. Its version is
// the fencing token.
const (
	// LockTable is the ID of the system table. No other table may have it.
	LockTable = "\xfflocks\x00\x01"
	// LockCompany stores all locks.
	LockCompany CompanyID = 1
	// ReservedLocks is how many locks can be held at a time even if that company is full.
	ReservedLocks = 16384
)

// HeldLock is a lock that is held when a restore begins. Its holder trusts it for a while yet, so the restored heap must have it.
type HeldLock struct {
	Name   string `json:"name"`
	Holder string `json:"holder"`
	LeftMS uint64 `json:"left_ms"`
}

// MaxHeldLocksBytes limits the JSON of the locks that a restore keeps, because they become part of the directory.
const MaxHeldLocksBytes = 128 << 10
