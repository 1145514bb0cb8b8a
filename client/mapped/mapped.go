package mapped

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/programs/coherence"
	"dmalloc/message"
)

// The exported methods of MapClient are for programs. The exported functions are for dmalloc's own code, which calls
// them with the MapClient of its Heap:
//
//	MapWith, MapStep   mapd opens and changes the mappings of its programs
//	Mapd, Mapds        fetch the reports of the daemons
//	Save               a snapshot has the unsaved units written to the log

// MapClient holds the shared-memory methods of client.Heap.
type MapClient struct{ memory *memory.Client }

// New returns a MapClient that sends through mc.
func New(mc *memory.Client) MapClient { return MapClient{mc} }

// Map creates a named shared memory of at least one page, which programs then open with package mem. If the name already
// refers to an allocation that is large enough, Map maps that allocation.
func (mc MapClient) Map(ctx context.Context, name string, size uint64) (message.Mapped, error) {
	const exclusive = false
	return MapWith(ctx, mc, name, size, exclusive)
}

// MapWith is [MapClient.Map]. If exclusive, it refuses a name that is taken, and the name may be empty.
func MapWith(ctx context.Context, mc MapClient, name string, size uint64, exclusive bool) (m message.Mapped, err error) {
	if err := scope.Refuse(ctx); err != nil { // mappings are not available in a transaction or a snapshot
		return message.Mapped{}, err
	}
	if size == 0 {
		return m, message.Errorf(message.InvalidArgument, "cannot create a shared memory region of 0 bytes; the minimum size is 1 byte")
	}

	if anonymous := name == "" && exclusive; !anonymous {
		if err := message.CheckName(name); err != nil {
			return m, err
		}
	}

	// The allocation is made in one company, because one that spans companies cannot be mapped.
	x, err := mc.memory.MallocUnspread(ctx, max(size, message.PageSize), name)
	created := err == nil
	if message.CodeOf(err) == message.Taken && !exclusive {
		x, err = mc.findExisting(ctx, name, size)
	}
	if err != nil {
		return m, err
	}

	m, err = mc.MapAt(ctx, x.Address)
	code := message.CodeOf(err)
	refused := code == message.InvalidArgument || code == message.Unsupported || code == message.OutOfMemory
	if created && refused { // do not leave behind an allocation that this call has made and that was certainly not mapped
		_ = mc.memory.Free(ctx, x.Address) // the refusal matters more to the caller than this error
	}
	return m, err
}

// findExisting returns the allocation that has a name. It fails with Taken if that is smaller than size.
func (mc MapClient) findExisting(ctx context.Context, name string, size uint64) (message.Allocation, error) {
	address, err := mc.memory.Names.Named(ctx, name)
	if err != nil {
		return message.Allocation{}, err
	}
	x, err := mc.memory.LookupStored(ctx, address)
	if err == nil && x.Size < size {
		err = message.Errorf(message.Taken,
			"%s already exists with a size of %s, which is less than the requested %s; choose another name, or free it first",
			name, message.SizeText(x.Size), message.SizeText(size))
	}
	return x, err
}

// MapAt maps the allocation that contains an address.
func (mc MapClient) MapAt(ctx context.Context, a message.Addr) (message.Mapped, error) {
	open := message.MapStep{Member: message.Mapper{Node: mc.memory.Holder()}}
	x, err := MapStep(ctx, mc, &message.Mapping{Address: a}, message.MapOpen, open)
	if err != nil {
		return message.Mapped{}, err
	}
	names := mc.namesOf(ctx, x)
	return describeMapping(x, names[x.Address]), nil
}

// namesOf returns the names of mappings by address, for display. It omits those that it cannot read.
func (mc MapClient) namesOf(ctx context.Context, all ...*message.Mapping) map[message.Addr]string {
	addresses := make([]message.Addr, len(all))
	for i, x := range all {
		addresses[i] = x.Address
	}
	names, _ := mc.memory.Names.NamesOf(ctx, addresses)
	return names
}

func describeMapping(x *message.Mapping, name string) message.Mapped {
	return message.Mapped{
		Name:     name,
		Kind:     message.SharedMemory,
		Address:  x.Address,
		Size:     x.Size,
		Home:     x.Home,
		Unlinked: x.Unlinked,
		Programs: []message.Program{},
	}
}

// Unmap writes the pages that programs have changed to the log, and ends the mapping. The allocation remains. InUse means that
// programs still have it mapped, and Lost that pages were lost: see [MapClient.AcceptLoss].
func (mc MapClient) Unmap(ctx context.Context, a message.Addr) error {
	return mc.mapStepIfMapped(ctx, a, message.MapClose)
}

// unsavedUnits counts the unsaved units of the mapping that contains a. MapStep uses the count to see whether saving advances.
// ok is false if the company did not list its mappings.
func (mc MapClient) unsavedUnits(ctx context.Context, a message.Addr) (n int, ok bool) {
	c, _ := a.Company()
	all, err := mc.memory.Mappings(ctx, c)
	for _, x := range all {
		if a >= x.Address && uint64(a-x.Address) < x.Size {
			n = len(coherence.Unsaved(x))
		}
	}
	return n, err == nil
}

// AcceptLoss makes the lost pages of a shared memory usable again, with their newest surviving contents.
func (mc MapClient) AcceptLoss(ctx context.Context, a message.Addr) error {
	return mc.mapStepIfMapped(ctx, a, message.MapAccept)
}

// mapStepIfMapped logs a step, and succeeds if the allocation is not mapped, because a mapping can end by itself at any time.
func (mc MapClient) mapStepIfMapped(ctx context.Context, a message.Addr, step uint64) error {
	if _, err := mc.memory.LookupStored(ctx, a); err != nil { // an address without an allocation is still an error
		return err
	}
	_, err := MapStep(ctx, mc, &message.Mapping{Address: a}, step, message.MapStep{})
	if message.CodeOf(err) == message.Missing {
		return nil
	}
	return err
}

// MapStep logs one transition of a mapping. step selects it, such as message.MapOpen, and s has its arguments. Of x, only three
// fields are sent: the address; the token, which tells the mapping from others that have had that address, or 0 for any; and
// the epoch, which grows when the members change. The mapping that MapStep returns has neither members nor units.
//
// Closing (MapClose) and resizing (MapChange) first save the modified pages, and the company replies Leased until that is done.
// It may take longer than one request may wait, so MapStep tries again for as long as the number of unsaved units decreases. If
// ctx has a deadline, it makes only one attempt.
func MapStep(ctx context.Context, mc MapClient, x *message.Mapping, step uint64, s message.MapStep) (*message.Mapping, error) {
	savesPages := step == message.MapClose || step == message.MapChange
	unsavedBefore := message.MaxUnits + 1 // more than any real count
	for {
		next, err := mc.tryMapStep(ctx, x, step, s)
		_, hasDeadline := ctx.Deadline()
		stillSaving := savesPages && message.CodeOf(err) == message.Leased
		if hasDeadline || !stillSaving {
			return next, err
		}

		unsaved, ok := mc.unsavedUnits(ctx, x.Address)
		if !ok || unsaved >= unsavedBefore {
			return nil, err
		}
		unsavedBefore = unsaved
	}
}

// tryMapStep makes one attempt at MapStep.
func (mc MapClient) tryMapStep(
	ctx context.Context, x *message.Mapping, step uint64, s message.MapStep,
) (*message.Mapping, error) {
	m := message.New(message.MAP)
	m.Address = x.Address
	m.Data = message.JSON(s)
	message.Set(m, message.MapRequest{Step: step, Token: x.Token, Epoch: x.Epoch})
	reply, err := mc.memory.AtAddress(ctx, m)
	if err != nil {
		return nil, err
	}

	state := reply.MapReply()
	return &message.Mapping{
		Address: reply.Address,
		Size:    state.Size,
		Token:   state.Token,
		Epoch:   state.Epoch,
		Home:    state.Home,
	}, nil
}

// Save writes the unsaved units of the companies' mappings to the log. A snapshot calls it when its first attempt to freeze the
// companies has failed: a freeze needs those units saved, and can wait for that only briefly.
//
// The result tells the snapshot whether to try again at once. It is true if there was at least one mapping, other than a
// scratch mapping, and nothing has failed.
func Save(ctx context.Context, mc MapClient, of []message.Company) (saved bool) {
	for _, c := range of {
		listCtx, cancel := mc.memory.WithTimeout(ctx, time.Second)
		all, err := mc.memory.Mappings(listCtx, c.ID)
		cancel()
		if err != nil {
			return false
		}

		for _, x := range slices.DeleteFunc(all, (*message.Mapping).Scratch) { // snapshots omit scratch mappings
			for _, unit := range coherence.Unsaved(x) {
				if err := mc.saveUnit(ctx, x, unit); err != nil {
					return false
				}
			}
			saved = true
		}
	}
	return saved
}

// saveUnit saves one unit of a mapping by reading its first byte, because a read recalls the unit from its holder.
func (mc MapClient) saveUnit(ctx context.Context, x *message.Mapping, unit int) error {
	ctx, cancel := mc.memory.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	offset := message.Addr(unit*x.UnitPages()) * message.PageSize
	return mc.memory.ReadAt(ctx, make([]byte, 1), x.Address+offset)
}

// Mapd returns the report of a node's mapd daemon, which covers the page at an address or, for 0, the busiest pages. With
// start, the node starts the daemon if it is not running.
func Mapd(ctx context.Context, mc MapClient, n message.NodeID, start bool, page message.Addr) (r message.MapdReport, err error) {
	m := message.New(message.MAPD)
	m.Address = page
	if start {
		m.Value = message.MapdStart
	}
	reply, err := mc.memory.AskNode(ctx, n, m)
	if err == nil {
		err = json.Unmarshal(reply.Data, &r)
	}
	return r, err
}

// queryDaemons returns the report of each node, in the order of Directory.Nodes. page is as in Mapd. The report is zero for a
// node that has left or does not answer. A node that does not answer is also recorded in the listing of ctx, if there is one.
func (mc MapClient) queryDaemons(ctx context.Context, page message.Addr) []message.MapdReport {
	ctx, cancel := mc.memory.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	nodes := mc.memory.Directory().Nodes
	all := make([]message.MapdReport, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		if n.Gone { // it has left the cluster
			continue
		}
		wg.Go(func() {
			var err error
			const start = false
			all[i], err = Mapd(ctx, mc, n.ID, start, page)
			if err != nil && message.CodeOf(err) != message.Unsupported { // a node that cannot run mapd has nothing to report
				listing.From(ctx).OmitNode(n.ID)
			}
		})
	}
	wg.Wait()
	return all
}

// Mapds returns the report of each reachable node that runs a mapd.
func Mapds(ctx context.Context, mc MapClient) map[message.NodeID]message.MapdReport {
	all := map[message.NodeID]message.MapdReport{}
	for i, r := range mc.queryDaemons(ctx, 0) {
		if r.Pid != 0 { // the node has answered, and its daemon runs
			all[mc.memory.Directory().Nodes[i].ID] = r
		}
	}
	return all
}

// Maps lists the shared memories by address, followed by the private heaps. It omits the programs on unreachable nodes.
func (mc MapClient) Maps(ctx context.Context) ([]message.Mapped, error) {
	all := []message.Mapped{}
	indexOf := map[message.Addr]int{}                                 // in all
	for _, c := range mc.memory.CurrentDirectory(ctx).Companies[1:] { // company 0 is the directory, which has no memory
		mappings, err := mc.memory.Mappings(ctx, c.ID)
		if err != nil && !listing.From(ctx).Skip(c.ID) {
			return nil, err
		}
		names := mc.namesOf(ctx, mappings...)
		for _, x := range mappings {
			m := describeMapping(x, names[x.Address])
			if !x.Attended() { // no member is left, so the unsaved pages are lost
				lostPages := min(len(coherence.Unsaved(x))*x.UnitPages(), x.Pages())
				m.Lost = uint64(lostPages) * message.PageSize
			}
			indexOf[x.Address] = len(all)
			all = append(all, m)
		}
	}

	// Add what the daemons know. Only they know the private heaps.
	for _, r := range mc.queryDaemons(ctx, 0) {
		for _, x := range r.Memories {
			if x.Kind == message.PrivateMemory {
				all = append(all, x)
			} else if i, known := indexOf[x.Address]; known {
				m := &all[i]
				m.Here += x.Here // the bytes that are at the home
				m.Elsewhere += x.Elsewhere
				m.Lost = max(m.Lost, x.Lost)
				m.Programs = append(m.Programs, x.Programs...)
			}
		}
	}
	return all, nil
}
