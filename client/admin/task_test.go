package admin

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// slowOwners simulates owners that apply 10 entries per millisecond, and need a minute to hash their state. Node n is n ms away.
type slowOwners struct {
	begin time.Time
	stuck message.NodeID // it responds, but makes no progress

	mu       sync.Mutex
	tasks    map[uint64]*slowTask
	finished int
}

type slowTask struct {
	index uint64
	since time.Time
}

func (o *slowOwners) answer(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	time.Sleep(time.Duration(n) * time.Millisecond)
	a, applied := m.Answer(message.Done, ""), 1+uint64(time.Since(o.begin)/(100*time.Microsecond))
	if m.Op != message.VERIFY {
		a.Data = message.JSON(message.NodeStatus{Replicas: []message.ReplicaStatus{{Company: 1, Applied: applied}}})
		return a, nil
	}
	o.mu.Lock()
	task := o.tasks[m.Token]
	if task == nil {
		task = &slowTask{max(applied, m.Index), time.Now()}
		o.tasks[m.Token] = task
	}
	if m.Length != 0 {
		delete(o.tasks, m.Token)
	}
	o.mu.Unlock()
	if m.Length == 0 && !wait.Sleep(ctx, 250*time.Millisecond) {
		return nil, ctx.Err()
	}
	switch a.Index = task.index; {
	case n == o.stuck:
	case time.Since(task.since) < time.Minute:
		a.Value = uint64(time.Since(task.since))
	default:
		o.mu.Lock()
		defer o.mu.Unlock()
		o.finished++
		delete(o.tasks, m.Token)
		a.Data = message.JSON(message.Sums{Index: task.index, Root: "same"})
	}
	return a, nil
}

// Under a steady writer, each owner hashes its state only once, however long that takes. A stuck owner is given up.
func TestVerifyWaitsForProgress(t *testing.T) {
	for stuck, equal := range map[message.NodeID]int{message.NoNode: 3, 2: 2} {
		synctest.Test(t, func(t *testing.T) {
			o := &slowOwners{begin: time.Now(), stuck: stuck, tasks: map[uint64]*slowTask{}}
			reports := 0
			ctx := wait.WithProgress(wait.WithStepTimeout(t.Context(), 5*time.Second), func(string, ...any) { reports++ })
			v := AdminClient{rpc: rpctest.New(rpctest.Directory(), o.answer)}.verifyCompany(ctx, &message.Company{ID: 1, Owners: []message.Owner{{Node: 1}, {Node: 2}, {Node: 3}}})
			if len(v.Owners) != equal || strings.Contains(v.Missing, "node 2: the request has stopped making progress") != (stuck == 2) {
				t.Errorf("with node %s stuck: %+v", stuck, v)
			}
			if o.finished != equal || len(o.tasks) > 0 || reports == 0 {
				t.Errorf("with node %s stuck, %d tasks finished, %d were left running, and %d reports were made", stuck, o.finished, len(o.tasks), reports)
			}
		})
	}
}
