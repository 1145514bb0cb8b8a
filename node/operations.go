package node

import (
	"fmt"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// coreService lists the operations that the node handles itself. An operation that no service handles is routed by its
// message.Spec (see route), so a plain logged operation or a plain read needs no entry here.
func (n *Node) coreService() service.Service {
	handlers := map[message.Op]service.Handler{}
	for op, h := range map[message.Op]func(*Node, *message.Message, service.Reply){
		// Registers.
		message.REGTAG:    answerRegister,
		message.REGGET:    answerRegister,
		message.REGPUT:    answerRegister,
		message.REGCONF:   answerRegister,
		message.REGLIST:   answerRegister,
		message.REGDIGEST: answerRegister,
		message.REGSHOW:   answerRegister,
		message.REGPERMIT: answerRegister,
		message.REGSTORE:  answerRegister,
		message.REGLIARS:  answerRegister,

		// Changes of the registers' members.
		message.REGCHANGE:  changeRegisters,
		message.REGRECOVER: recoverRegisters,

		// Status and diagnostics.
		message.NONE:       answerTest,
		message.TEST:       answerTest,
		message.DIRECTORY:  answerDirectory,
		message.FORMAT:     answerFormat,
		message.STATUS:     answerStatus,
		message.STATS:      answerStats,
		message.SQL:        answerSQL,
		message.VERIFY:     answerVerify,
		message.SPACE:      answerSpace,
		message.GOROUTINES: answerGoroutines,
		message.METRICS:    answerMetrics,
		message.JOURNAL:    answerJournal,
		message.MAPD:       answerMapd,

		// Membership, leadership and upgrades.
		message.GOSSIP:  answerGossip,
		message.MEMBER:  answerMember,
		message.APPLIED: answerApplied,
		message.LEADER:  answerLeader,
		message.UPGRADE: upgradeFormat,
		message.ADMIT:   checkJoinerFormat,
		message.BOOT:    checkJoinerFormat,
	} {
		handlers[op] = func(m *message.Message, reply service.Reply) { h(n, m, reply) }
	}
	handlers[message.GATHER] = n.documents.Batch
	return service.Service{Name: "core", Handlers: handlers, Missing: n.missingReplicas, Tick: func() { n.stillCopying() }}
}

// route serves a request by the target in its operation's Spec. It refuses every operation that needs a handler, or is
// not a request.
func (n *Node) route(m *message.Message, reply service.Reply) {
	switch spec := m.Op.Spec(); {
	case spec.Target == message.ToCompany && spec.Logged:
		serveLogged(n, m, reply)
	case spec.Target == message.ToCompany:
		serveRead(n, m, reply)
	case spec.Target == message.ToDirectory:
		serveDirectoryLogged(n, m, reply)
	default:
		reply(m.Answer(message.Unsupported, fmt.Sprintf("node %s does not support %s", n.cfg.ID, m.Op)))
	}
}
