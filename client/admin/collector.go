package admin

import (
	"context"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/picture"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	chroniclePollTimeout = 10 * time.Second       // for a question to the launcher that waits for news
	chronicleRetryDelay  = time.Second            // after one that failed
	electionPollInterval = 250 * time.Millisecond // at most
)

// collector hears what happens while somebody watches the cluster, and has the story of it. Its goroutines ask the launcher and
// the nodes; tell waits for nobody.
//
//	launcher's chronicle ──▶ listen ──┐
//	nodes' elections ──────▶ recall ──┴─▶ heard ──▶ tell ──▶ Picture.Events
//	                           ▲                     │ of a leader nobody has told yet
//	                           └──────── ask ────────┘
type collector struct {
	admin         AdminClient
	story         picture.Story // of the one who calls tell
	needElections chan struct{} // elections have to be asked for
	wake          func()
	stop          context.CancelFunc
	tasks         sync.WaitGroup

	firstPicture chan struct{} // closed by the first tell

	mu        sync.Mutex          // guards what follows
	chronicle []message.Happening // that tell has yet to take, and the same for the elections
	elections []message.Tenure
	leaders   []companyLeader // as they were told last
	occupancy map[message.CompanyID]picture.Space
}

// startCollector begins to listen until close. wake is called, from any goroutine, when tell has something new; it must not wait.
func (ac AdminClient) startCollector(ctx context.Context, wake func()) *collector {
	ctx, stop := context.WithCancel(ctx)
	col := &collector{admin: ac, needElections: make(chan struct{}, 1), wake: wake, stop: stop, firstPicture: make(chan struct{}), occupancy: map[message.CompanyID]picture.Space{}}
	if ac.backend.Launcher().Chronicle != nil {
		col.tasks.Go(func() { col.pollChronicle(ctx) })
	}
	col.needElections <- struct{}{} // for the past
	col.tasks.Go(func() { col.pollElections(ctx) })
	col.tasks.Go(func() { col.pollOccupancy(ctx) })
	return col
}

func (col *collector) close() {
	col.stop()
	col.tasks.Wait()
}

// pollChronicle asks the launcher for news, again and again.
func (col *collector) pollChronicle(ctx context.Context) {
	last := uint64(0)
	for ctx.Err() == nil {
		news, err := col.admin.backend.Launcher().Chronicle(ctx, last, chroniclePollTimeout)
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
		if more := len(col.chronicle) - maxPendingEvents; more > 0 {
			col.chronicle = col.chronicle[more:]
		}
		col.mu.Unlock()
		col.wake()
	}
}

// maxPendingEvents bounds what waits for tell: a story keeps no more events.
const maxPendingEvents = 1024

// pollElections asks the nodes about elections whenever it is told to.
func (col *collector) pollElections(ctx context.Context) {
	for {
		select {
		case <-col.needElections:
		case <-ctx.Done():
			return
		}
		if all, err := col.admin.Elections(ctx); err == nil && len(all) > 0 {
			col.mu.Lock()
			col.elections = all
			col.mu.Unlock()
			col.wake()
		}
		wait.Sleep(ctx, electionPollInterval)
	}
}

// setOccupancy puts into a picture how full the addresses are.
func setOccupancy(s *picture.State, spaces map[message.CompanyID]picture.Space) {
	for i := range s.Companies {
		if x, ok := spaces[s.Companies[i].ID]; ok {
			s.Companies[i].Space = &x
		}
	}
}

// annotate puts into the next picture what happened, and how full the addresses are. Pictures come one after the other.
func (col *collector) annotate(s *picture.State) {
	col.mu.Lock()
	chronicle, elections := col.chronicle, col.elections
	col.chronicle, col.elections = nil, nil
	setOccupancy(s, col.occupancy)
	if col.leaders == nil {
		close(col.firstPicture)
	}
	col.leaders = leadersIn(s)
	col.mu.Unlock()
	col.story.Tell(s, chronicle, elections)
	if col.story.Behind(s) {
		wait.Signal(col.needElections)
	}
}

// collectOnce asks for what has happened, while other questions are under way, and returns what puts it into a picture.
func (ac AdminClient) collectOnce(all context.Context) (annotate func(*picture.State)) {
	ctx, cancel := context.WithTimeout(all, rpc.StatusTimeout)
	var (
		chronicle []message.Happening
		elections []message.Tenure
		wait      sync.WaitGroup
	)
	if ac.backend.Launcher().Chronicle != nil {
		wait.Go(func() { chronicle, _ = ac.backend.Launcher().Chronicle(ctx, 0, 0) }) // without it there are still the elections
	}
	wait.Go(func() { elections, _ = ac.Elections(ctx) })
	return func(s *picture.State) {
		wait.Wait()
		cancel()
		some, _ := nextBatch(leadersIn(s), 0)
		ctx, cancel := context.WithTimeout(all, occupancyOnceTimeout)
		setOccupancy(s, ac.queryOccupancy(ctx, some))
		cancel()
		var y picture.Story
		y.Tell(s, chronicle, elections)
	}
}
