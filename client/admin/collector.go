package admin

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	chroniclePollTimeout = 10 * time.Second       // how long the launcher may hold a long poll
	chronicleRetryDelay  = time.Second            // delay after a failed poll
	electionPollInterval = 250 * time.Millisecond // minimum delay between two fetches of the election history
)

// collector gathers events and occupancy in the background for WatchPicture, so that annotate never waits for the network.
// annotate, which WatchPicture calls for each picture, adds what has been gathered so far.
//
//	launcher's events ──▶ pollChronicle ──┐
//	leaders' SPACE ─────▶ pollOccupancy ──┼─▶ annotate ──▶ picture
//	nodes' elections ───▶ pollElections ──┘      │ a leader without a known election
//	                           ▲                 │
//	                           └─ needElections ─┘
type collector struct {
	admin         AdminClient
	timeline      picture.Timeline // turns events, elections and successive pictures into a history; used only by annotate
	needElections chan struct{}    // signals that the election history is out of date
	wake          func()           // tells WatchPicture that there is something new
	stop          context.CancelFunc
	tasks         sync.WaitGroup

	firstPicture chan struct{} // closed by the first call of annotate; pollOccupancy waits for it

	mu        sync.Mutex                          // guards what follows
	chronicle []message.LauncherEvent             // appended by pollChronicle, and taken by the next call of annotate
	elections []message.Tenure                    // set by pollElections, and taken by the next call of annotate
	leaders   []companyLeader                     // set by annotate from the last picture; pollOccupancy asks these nodes
	occupancy map[message.CompanyID]picture.Space // the latest answers to pollOccupancy; annotate adds them to every picture
}

// startCollector starts a collector, which runs until close. It calls wake, from any goroutine, when annotate has something
// new. wake must not block.
func (ac AdminClient) startCollector(ctx context.Context, wake func()) *collector {
	ctx, stop := context.WithCancel(ctx)
	col := &collector{
		admin:         ac,
		needElections: make(chan struct{}, 1),
		wake:          wake,
		stop:          stop,
		firstPicture:  make(chan struct{}),
		occupancy:     map[message.CompanyID]picture.Space{},
	}

	if ac.launcher.Chronicle != nil {
		col.tasks.Go(func() { col.pollChronicle(ctx) })
	}
	col.needElections <- struct{}{} // fetch the initial history
	col.tasks.Go(func() { col.pollElections(ctx) })
	col.tasks.Go(func() { col.pollOccupancy(ctx) })

	return col
}

func (col *collector) close() {
	col.stop()
	col.tasks.Wait()
}

// pollChronicle long-polls the launcher for events.
func (col *collector) pollChronicle(ctx context.Context) {
	last := uint64(0) // the number of the last event received
	for ctx.Err() == nil {
		news, err := col.admin.launcher.Chronicle(ctx, last, chroniclePollTimeout)
		if err != nil {
			wait.Sleep(ctx, chronicleRetryDelay)
			continue
		}
		if len(news) == 0 {
			continue
		}
		last = news[len(news)-1].Number

		col.mu.Lock()
		col.chronicle = append(col.chronicle, news...)
		if excess := len(col.chronicle) - maxPendingEvents; excess > 0 {
			col.chronicle = col.chronicle[excess:]
		}
		col.mu.Unlock()
		col.wake()
	}
}

// maxPendingEvents limits the events that wait for annotate. A picture.Timeline retains no more than that anyway.
const maxPendingEvents = 1024

// pollElections fetches the election history whenever needElections is signalled.
func (col *collector) pollElections(ctx context.Context) {
	for {
		select {
		case <-col.needElections:
		case <-ctx.Done():
			return
		}

		all, err := col.admin.Elections(ctx)
		if err == nil && len(all) > 0 {
			col.mu.Lock()
			col.elections = all
			col.mu.Unlock()
			col.wake()
		}
		wait.Sleep(ctx, electionPollInterval)
	}
}

// setOccupancy adds the occupancy of each company's address range to s.
func setOccupancy(s *picture.State, spaces map[message.CompanyID]picture.Space) {
	for i := range s.Companies {
		if space, ok := spaces[s.Companies[i].ID]; ok {
			s.Companies[i].Space = &space
		}
	}
}

// annotate adds events and occupancy to s. Calls must not overlap, and must pass pictures in chronological order.
func (col *collector) annotate(s *picture.State) {
	col.mu.Lock()
	chronicle, elections := col.chronicle, col.elections
	col.chronicle, col.elections = nil, nil
	setOccupancy(s, col.occupancy)
	if col.leaders == nil { // this is the first call, because leadersIn never returns nil
		close(col.firstPicture)
	}
	col.leaders = leadersIn(s)
	col.mu.Unlock()

	col.timeline.Tell(s, chronicle, elections) // fills in s.Events
	if col.timeline.Behind(s) {                // s has a leader whose election is not in the history yet
		wait.Signal(col.needElections)
	}
}

// collectOnce is the collector for a single picture. It starts to fetch the events in the background. The function that it
// returns waits for them, and adds them and the occupancy to a picture.
func (ac AdminClient) collectOnce(parent context.Context) (annotate func(*picture.State)) {
	ctx, cancel := ac.rpc.WithTimeout(parent, rpc.StatusTimeout)
	var (
		chronicle []message.LauncherEvent
		elections []message.Tenure
		wg        sync.WaitGroup
	)
	if ac.launcher.Chronicle != nil {
		// The zeros ask for all events, without waiting. On failure, the elections are still shown.
		wg.Go(func() { chronicle, _ = ac.launcher.Chronicle(ctx, 0, 0) })
	}
	wg.Go(func() { elections, _ = ac.Elections(ctx) })

	return func(s *picture.State) {
		wg.Wait()
		cancel()

		leaders, _ := nextBatch(leadersIn(s), 0) // a single picture gets the occupancy of only the first batch of companies
		ctx, cancel := ac.rpc.WithTimeout(parent, occupancyOnceTimeout)
		setOccupancy(s, ac.queryOccupancy(ctx, leaders))
		cancel()

		var timeline picture.Timeline
		timeline.Tell(s, chronicle, elections)
	}
}
