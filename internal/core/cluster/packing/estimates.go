package packing

import (
	"time"

	"dmalloc/message"
)

const (
	// packedHeadroom makes allocations avoid a company that would have less than 1/4 of its capacity left. At that point,
	// package balance would begin to move its tables away.
	packedHeadroom = 4
	// avoidFor is how long a company is tried last after it had no majority.
	avoidFor = 3 * time.Second
)

// Estimates is what one client believes about the free space of the companies. It is ready for use after Learn.
//
// The client asks Choose where to allocate, and then reports what has happened. Took and Gave record its own allocations and
// frees. Report and Set record what a company has said about its free space, and Avoid that a company has no majority.
type Estimates struct {
	// Repeatable is for a request with an idempotency key, and must be set before Learn. A retry must reach the same company,
	// whatever this process has cached, and however capacities change as nodes come and go. So all companies start with the same
	// estimate, and are tried in ID order. Each company stores its reply, so a retry gets the same refusals and takes the same
	// path.
	Repeatable bool

	d         *message.Directory
	companies map[message.CompanyID]estimate
	sets      [ByOwners + 1][]set // the result of Grouping.sets, for each Grouping; computed on demand
}

// estimate is what a client believes about one company. Its best guess of the real free space is bytes - others.
type estimate struct {
	// bytes is the free space, counting only this client's own allocations since the last call of Set.
	bytes uint64
	// others is the part of bytes that other clients and tables had taken at the last report. They may have freed it since, so
	// it only affects which company is preferred, and never rules one out.
	others     uint64
	avoidUntil time.Time // see Avoid
}

// Learn adopts a directory. It assumes that each new company is empty; the company's replies correct that.
func (e *Estimates) Learn(d *message.Directory) {
	if e.companies == nil {
		e.companies = map[message.CompanyID]estimate{}
	}
	e.d = d
	clear(e.sets[:])
	for i := 1; i < len(d.Companies); i++ {
		id, bytes := message.CompanyID(i), d.Companies[i].Capacity
		if e.Repeatable {
			bytes = message.WindowSize // a company's whole address range, which is the same for all and never changes
		}
		if _, known := e.companies[id]; !known {
			e.companies[id] = estimate{bytes: bytes}
		}
	}
}

// Choose returns the company in which to allocate size bytes, other than those in except. It returns false if none seems to have
// the space.
//
// In a packed cluster, it prefers the companies that are in use. One that is short of headroom is skipped, and the next one of
// its set counts as in use instead. Among the candidates, Choose takes the one with the most free space. Companies that
// recently had no majority come last.
func (e *Estimates) Choose(g Grouping, size uint64, except map[message.CompanyID]bool, now time.Time) (message.CompanyID, bool) {
	if e.d.Settings.Packed && !e.Repeatable {
		if e.sets[g] == nil {
			e.sets[g] = g.sets(e.d)
		}
		sets := e.sets[g]
		var taken [message.MaxCompany + 1]int // how many companies of each set have been considered
		// inUse is called in ID order, and accepts the first companies of each set that are healthy and have headroom.
		inUse := func(id message.CompanyID, x estimate) bool {
			// Skip a company whose real free space would fall below the headroom. emptiest has checked that x.bytes >= size.
			if now.Before(x.avoidUntil) || x.bytes-size < x.others+e.d.Companies[id].Capacity/packedHeadroom {
				return false
			}
			s := sets[id]
			taken[s.first]++
			return taken[s.first] <= s.inUse(e.d)
		}
		if id, ok := e.emptiest(size, except, now, inUse); ok {
			return id, true
		}
	}
	return e.Emptiest(size, except, now) // PACKING2
}

// Emptiest is Choose without packing.
func (e *Estimates) Emptiest(size uint64, except map[message.CompanyID]bool, now time.Time) (message.CompanyID, bool) {
	return e.emptiest(size, except, now, func(message.CompanyID, estimate) bool { return true })
}

// emptiest returns the company with the most free space among those that have size bytes and for which accept is true. It calls
// accept in ID order. An avoided company is chosen only if all candidates are avoided. Ties go to the lowest ID.
func (e *Estimates) emptiest(
	size uint64,
	except map[message.CompanyID]bool,
	now time.Time,
	accept func(message.CompanyID, estimate) bool,
) (message.CompanyID, bool) {
	var best message.CompanyID
	var most uint64
	var bestAvoided bool
	for id := message.CompanyID(1); int(id) < len(e.d.Companies); id++ {
		x := e.companies[id]
		if except[id] || x.bytes < size || !accept(id, x) {
			continue
		}
		free := x.bytes
		// Count what others have taken only if the company is nearly full. Until then, each client spreads its own load evenly.
		if left := x.bytes - min(x.bytes, x.others); left < size+e.d.Companies[id].Capacity/packedHeadroom {
			free = left
		}

		avoided := now.Before(x.avoidUntil)
		healthier := bestAvoided && !avoided
		emptier := avoided == bestAvoided && free > most
		if best == 0 || healthier || emptier {
			best = id
			most = free
			bestAvoided = avoided
		}
	}
	return best, best != 0
}

// Spaces returns the free space of every company, largest first.
func (e *Estimates) Spaces(now time.Time) []Space {
	var all []Space
	for id := message.CompanyID(1); int(id) < len(e.d.Companies); id++ {
		x, c := e.companies[id], &e.d.Companies[id]
		all = append(all, Space{
			ID:         id,
			Bytes:      x.bytes,
			Capacity:   c.Capacity,
			Nodes:      c.OwnerNodes(),
			Leaderless: now.Before(x.avoidUntil),
			DiskAlarm:  e.d.DiskAlarm(id),
		})
	}
	Sort(all)
	return all
}

// Set replaces the estimate for a company.
func (e *Estimates) Set(id message.CompanyID, bytes uint64) {
	e.companies[id] = estimate{bytes: bytes, avoidUntil: e.companies[id].avoidUntil}
}

// Report records the free space that a company has added to a reply. If that is less than the estimate, the difference counts as
// taken by others.
func (e *Estimates) Report(id message.CompanyID, bytes uint64) {
	if e.Repeatable { // a retry may get other reports, and must still choose the same companies
		return
	}
	x := e.companies[id]
	x.bytes = max(x.bytes, bytes) // a report never lowers bytes, which would rule the company out: see estimate.others
	x.others = x.bytes - bytes
	e.companies[id] = x
}

// Took records that this client has allocated size bytes.
func (e *Estimates) Took(id message.CompanyID, size uint64) {
	x := e.companies[id]
	x.bytes -= min(x.bytes, max(size, message.Alignment)) // Alignment is also the smallest allocation
	e.companies[id] = x
}

// Gave records that size bytes were freed.
func (e *Estimates) Gave(id message.CompanyID, size uint64) {
	x := e.companies[id]
	bytes := min(x.bytes+size, e.d.Companies[id].Capacity)
	x.others -= min(x.others, x.bytes+size-bytes) // what exceeds the capacity was allocated by another client
	x.bytes = bytes
	e.companies[id] = x
}

// Avoid records that a company has no majority.
func (e *Estimates) Avoid(id message.CompanyID, now time.Time) {
	x := e.companies[id]
	x.avoidUntil = now.Add(avoidFor)
	e.companies[id] = x
}
