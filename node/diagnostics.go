package node

import (
	"context"
	"fmt"
	"runtime"

	"dmalloc/internal/server/company/tasks"
	"dmalloc/internal/server/observe/metrics"
	"dmalloc/message"
)

// GOROUTINES, METRICS and JOURNAL return text for a person who is diagnosing a problem. They need no company and no quorum.

func answerGoroutines(n *Node, m *message.Message, reply func(*message.Message)) {
	n.replyText(m, reply, func() []byte {
		stacks := make([]byte, message.MaxData)
		return stacks[:runtime.Stack(stacks, true)] // truncated to the buffer
	})
}

func answerMetrics(n *Node, m *message.Message, reply func(*message.Message)) {
	n.replyText(m, reply, func() []byte {
		text, err := n.metricsText()
		if err != nil {
			text = fmt.Appendf(text, "# error: %q\n", err)
		}
		return text
	})
}

func (n *Node) metricsText() ([]byte, error) {
	var all metrics.Samples
	n.addMetrics(&all)
	return all.Text()
}

func answerJournal(n *Node, m *message.Message, reply func(*message.Message)) {
	n.replyText(m, reply, func() []byte {
		if n.cfg.Journal == nil {
			return nil
		}
		return n.cfg.Journal()
	})
}

// replyText runs f in a query slot (one of the node's limited goroutines for slow requests), and replies with its result,
// truncated to message.MaxData.
func (n *Node) replyText(m *message.Message, reply func(*message.Message), f func() []byte) {
	// query would encode a result as JSON. So it gets a function that does nothing, and f runs in the reply function instead,
	// which is called while the slot is still held.
	answer := func(a *message.Message) {
		if a.Status == message.Done {
			b := f()
			a.Data = b[:min(len(b), message.MaxData)]
		}
		reply(a)
	}
	n.query(m, answer, queryTimeout, func(context.Context) (any, error) { return nil, nil })
}

// answerSQL handles SQL, a query of the page table. A query may run for long, so n.polled runs it as a task, and the client
// polls for its progress and result.
func answerSQL(n *Node, m *message.Message, reply func(*message.Message)) {
	text := string(m.Data)
	n.polled.Serve(host{n}, m, reply, tasks.Work{
		Timeout: queryTimeout,
		Run:     func(ctx context.Context) (any, error) { return n.table.Query(ctx, text, 0) }, // 0: the default limit of rows
		Progress: func() (p tasks.Progress) {
			p.Count, p.Text = n.table.Progress()
			return p
		},
	})
}
