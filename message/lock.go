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
