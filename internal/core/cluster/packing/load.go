package packing

// Load is what the leader of a company has measured over about a second.
type Load struct {
	Requests float64 // requests that the company has served, per second
	Applying float64 // the fraction of the time that the company has spent applying entries, which it does one at a time

	Own     float64 // cores that the leader's process has used
	Allowed float64 // cores that it can use at most; 0 if unknown
	Idle    float64 // cores that it may run on, and that no process has used

	Apart bool // the other owners are on other hosts
}

const (
	// busyApplying is well below 1, because clients wait for their replies: while an entry is synced, replicated and answered, there
	// is little to apply. A leader that applies for half of the time has therefore reached the limit of its log.
	busyApplying = 0.5
	// busyRequests is the request rate from which a busy process is assumed to be busy with the company, and not with a job or a
	// snapshot.
	busyRequests = 1000
	busyProcess  = 0.9 // a process that uses this fraction of its allowed cores is saturated
	// Sustained is the number of consecutive measurements that must be Limited before another company is put to use. That is never
	// undone, so a burst must not cause it.
	Sustained = 5
)

// Busy reports whether the company does enough work for the cores to be worth measuring. It ignores the other fields.
func (l Load) Busy() bool { return l.Applying >= busyApplying || l.Requests >= busyRequests }

// Limited reports whether a second log, with another leader, would raise throughput: the log or the process is at its limit, and
// there are cores for the extra work (PACKING3).
func (l Load) Limited() bool {
	saturated := l.Busy() && l.Allowed > 0 && l.Own >= busyProcess*l.Allowed
	atLimit := l.Applying >= busyApplying || saturated
	// Spare cores are either idle ones on this host, or those of the other owners' hosts.
	return (atLimit && l.Idle >= 1) || (saturated && l.Apart)
}
