package node

import (
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// coreService lists the operations that the node handles itself. Those for the heap and for tables are in paths.go. An operation
// that no service handles is routed by its message.Spec, so a plain logged operation or a plain read needs no entry anywhere.
func (n *Node) coreService() service.Service {
	handlers := map[message.Op]service.Handler{}
	for op, h := range map[message.Op]func(*Node, *message.Message, service.Reply){
		// Status and diagnostics.
		message.NONE:       answerTest,
		message.TEST:       answerTest,
		message.DIRECTORY:  answerDirectory,
		message.STATUS:     answerStatus,
		message.STATS:      answerStats,
		message.SQL:        answerSQL,
		message.VERIFY:     answerVerify,
		message.SPACE:      answerSpace,
		message.GOROUTINES: answerGoroutines,
		message.METRICS:    answerMetrics,
		message.JOURNAL:    answerJournal,
		message.MAPD:       answerMapd,
		message.SPARSE:     answerSparse,

		// Membership and replication.
		message.GOSSIP:  answerGossip,
		message.MEMBER:  answerMember,
		message.APPLIED: answerApplied,
	} {
		handlers[op] = func(m *message.Message, reply service.Reply) { h(n, m, reply) }
	}
	return service.Service{
		Name:     "core",
		Handlers: handlers,
		Missing:  n.missingReplicas,
		Tick:     func() { n.stillCopying() }, // for its side effect: it notes when the copying after the start has ended
	}
}
