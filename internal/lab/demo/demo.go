package demo

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// maxCompanies keeps enough blocks in each company for holes to form. With the default of 20 nodes, seven evenly spaced
	// companies still have an owner on every node.
	maxCompanies = 7
	holeEvery    = 4                    // one in so many slots of a company is freed by the build
	pausePoll    = 5 * time.Millisecond // how often Pause looks whether the turns have ended
	resumePoll   = 100 * time.Millisecond

	// electionPatience is how long Start waits for companies that are electing a leader, as they do after a kill or a restore.
	electionPatience = 3 * time.Second
	electionPoll     = 100 * time.Millisecond
)

// Heap is what the demo needs of a cluster. client.Heap implements it.
type Heap interface {
	Companies(ctx context.Context) ([]client.Company, error)
	Decided(ctx context.Context) (*message.Directory, error)
	NamesFrom(ctx context.Context, from string, limit int) (names []message.Name, next string, err error)
	Named(ctx context.Context, name string) (message.Addr, error)
	MallocIn(ctx context.Context, c message.CompanyID, size uint64, name string) (message.Allocation, error)
	ReadAt(ctx context.Context, p []byte, a message.Addr) error
	Transact(ctx context.Context, t client.Transaction) (client.Committed, []client.TxResult, error)
}

// Demo is a running demo. It is safe for concurrent use.
type Demo struct {
	// Prefix begins the name of each block, and a number follows it. It is "demo-" unless that is in use.
	Prefix    string
	Companies []message.CompanyID // where the blocks are

	heap  Heap
	held  func() bool
	began time.Time

	stopping <-chan struct{} // closed by Stop
	stop     context.CancelFunc
	abandon  context.CancelFunc // cancels the requests
	built    chan struct{}      // closed when the first heap is complete
	finished chan struct{}      // closed when every slot has ended
	progress chan struct{}      // signaled when a change is acknowledged, or a slot ends

	mu      sync.Mutex // guards what follows
	pauses  int        // calls of Pause that have not been undone
	inTurn  int        // slots that are taking a turn
	totals  Report
	blocks  map[string]message.CompanyID // the slots that have a block, by name
	waiting map[string]time.Time         // when each unanswered request began, by the name of its slot
}

// Start starts a demo in the background. ctx limits only the preparation. The demo takes no turns while held returns true. The
// caller must call Close.
func Start(ctx context.Context, heap Heap, held func() bool) (*Demo, error) {
	directory, err := heap.Decided(ctx)
	if err != nil {
		return nil, err
	}
	companies, err := chooseCompanies(ctx, heap, directory)
	if err != nil {
		return nil, err
	}
	prefix, err := choosePrefix(ctx, heap)
	if err != nil {
		return nil, err
	}

	// The requests must not inherit the values of ctx, such as a command's name lookups.
	requests, abandon := context.WithCancel(context.Background())
	running, stop := context.WithCancel(requests)
	d := &Demo{
		Prefix:    prefix,
		Companies: companies,
		heap:      heap,
		held:      held,
		began:     time.Now(),
		stopping:  running.Done(),
		stop:      stop,
		abandon:   abandon,
		built:     make(chan struct{}),
		finished:  make(chan struct{}),
		progress:  make(chan struct{}, 1),
		blocks:    map[string]message.CompanyID{},
		waiting:   map[string]time.Time{},
	}
	go d.run(requests, d.makeSlots(directory))
	return d, nil
}

// chooseCompanies returns up to maxCompanies that have a leader, evenly spaced among all of those.
func chooseCompanies(ctx context.Context, heap Heap, directory *message.Directory) ([]message.CompanyID, error) {
	all, err := companiesAfterElections(ctx, heap)
	if err != nil {
		return nil, err
	}
	usable := slices.DeleteFunc(all, func(c client.Company) bool {
		storesHeap := c.ID != 0 && directory.Company(c.ID) != nil
		return !storesHeap || c.Leader == nil
	})
	if len(usable) == 0 {
		return nil, message.Errorf(message.Unavailable, "no company has a leader; run `status` to see why")
	}

	chosen := make([]message.CompanyID, min(len(usable), maxCompanies))
	for i := range chosen {
		chosen[i] = usable[i*len(usable)/len(chosen)].ID
	}
	return chosen, nil
}

// companiesAfterElections lists the companies once none is electing a leader, or after electionPatience.
func companiesAfterElections(ctx context.Context, heap Heap) ([]client.Company, error) {
	electing := func(c client.Company) bool {
		hasMajority := 2*c.Alive > len(c.Owners)
		return c.Leader == nil && hasMajority && !c.Held
	}

	giveUp := time.Now().Add(electionPatience)
	for {
		all, err := heap.Companies(ctx)
		if err != nil || !slices.ContainsFunc(all, electing) || time.Now().After(giveUp) {
			return all, err
		}
		if !wait.Sleep(ctx, electionPoll) {
			return nil, ctx.Err()
		}
	}
}

// choosePrefix returns the first of "demo-", "demo2-" and so on with which no name begins. Another shell may be running a demo, or
// may have been killed while it was.
func choosePrefix(ctx context.Context, heap Heap) (string, error) {
	prefix := "demo-"
	for n := 2; ; n++ {
		names, _, err := heap.NamesFrom(ctx, prefix, len(subjects))
		if err != nil {
			return "", err
		}
		if len(names) == 0 || !strings.HasPrefix(names[0].Name, prefix) {
			return prefix, nil
		}
		prefix = fmt.Sprintf("demo%d-", n)
	}
}

// makeSlots returns the slots of each company.
func (d *Demo) makeSlots(directory *message.Directory) [][]*slot {
	byCompany := make([][]*slot, len(d.Companies))
	for i, subject := range subjects {
		at := i * len(d.Companies) / len(subjects)
		company := d.Companies[at]
		byCompany[at] = append(byCompany[at], &slot{
			demo:       d,
			name:       fmt.Sprint(d.Prefix, i+1),
			subject:    subject,
			company:    company,
			generation: directory.Company(company).Generation,
		})
	}
	return byCompany
}

// run builds the heap, and runs the slots until they have ended.
func (d *Demo) run(ctx context.Context, byCompany [][]*slot) {
	var builders, runners sync.WaitGroup
	for _, slots := range byCompany {
		builders.Go(func() {
			d.build(ctx, slots)
			for _, s := range slots {
				runners.Go(func() { s.run(ctx) })
			}
		})
	}

	builders.Wait()
	close(d.built)
	runners.Wait()
	close(d.finished)
}

// build fills the slots of one company in order, and then frees some that lie between others, which leaves holes.
func (d *Demo) build(ctx context.Context, slots []*slot) {
	for _, s := range slots {
		d.whenAllowed(func() { s.advance(ctx, allocate) })
	}
	for i := 1; i < len(slots)-1; i += holeEvery {
		d.whenAllowed(func() { slots[i].advance(ctx, free) })
	}
}

// whenAllowed calls turn as soon as the demo is neither paused nor held. It does not if the demo is stopped first.
func (d *Demo) whenAllowed(turn func()) {
	for !d.beginTurn() {
		if !d.sleep(resumePoll) {
			return
		}
	}
	turn()

	d.mu.Lock()
	defer d.mu.Unlock()
	d.inTurn--
}

// beginTurn counts a new turn, or returns false if none may begin now.
func (d *Demo) beginTurn() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pauses > 0 || d.held() || d.Stopping() {
		return false
	}
	d.inTurn++
	return true
}

// sleep returns false if the demo is stopped before the time has passed.
func (d *Demo) sleep(length time.Duration) bool {
	select {
	case <-d.stopping:
		return false
	case <-time.After(length):
		return true
	}
}

// Pause keeps the demo from taking turns until resume is called. It waits until those in progress have ended, or ctx has. It does
// not delay the work that follows Stop.
func (d *Demo) Pause(ctx context.Context) (resume func()) {
	addPauses := func(n int) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.pauses += n
	}
	busy := func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.inTurn > 0
	}

	addPauses(1)
	for busy() {
		if !wait.Sleep(ctx, pausePoll) {
			break
		}
	}
	return func() { addPauses(-1) }
}

// Stop makes every slot read back its block and free it. That continues in the background for as long as it takes.
func (d *Demo) Stop() {
	if !d.Stopping() {
		d.note(func(r *Report) { r.LastError = nil }) // an earlier error would not explain why the slots fail to finish
	}
	d.stop()
}

// Stopping reports whether Stop has been called.
func (d *Demo) Stopping() bool { return isClosed(d.stopping) }

// AwaitBuilt waits until the first heap is complete. It returns false if ctx ends, or nothing is achieved for the time patience.
func (d *Demo) AwaitBuilt(ctx context.Context, patience time.Duration) bool {
	return d.await(ctx, d.built, patience)
}

// AwaitFinished is AwaitBuilt for the work that follows Stop.
func (d *Demo) AwaitFinished(ctx context.Context, patience time.Duration) bool {
	return d.await(ctx, d.finished, patience)
}

func (d *Demo) await(ctx context.Context, done <-chan struct{}, patience time.Duration) bool {
	for {
		select {
		case <-d.progress:
			continue
		case <-done:
		case <-ctx.Done():
		case <-time.After(patience):
		}
		return isClosed(done)
	}
}

// Close cancels all requests, and waits for the demo's goroutines. Blocks that have not been freed remain in the heap.
func (d *Demo) Close() {
	d.abandon()
	<-d.finished
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
