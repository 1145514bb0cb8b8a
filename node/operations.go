package node

import (
	"math"

	"dmalloc/message"
)

// handler does one operation. It must not wait: what takes long goes to another goroutine, which replies.
type handler func(n *Node, m *message.Message, reply func(*message.Message))

// operation is a row of the table of what a node answers.
type operation struct {
	from sender // who may ask
	do   handler
}

// operations is the table, by number. An operation without a row is refused. It is filled by init, because some handlers
// send requests, which may be to this very node.
var operations [math.MaxUint8 + 1]operation

func init() {
	operations = [len(operations)]operation{
		// Bytes and allocations of the heap.
		message.MALLOC: {anybody, nil},
		message.FREE:   {anybody, nil},
		message.WRITE:  {anybody, nil},
		message.CAS:    {anybody, nil},
		message.ADD:    {anybody, nil},
		message.READ:   {anybody, nil},
		message.DUMP:   {anybody, read},
		message.TABLE:  {anybody, read},

		// Allocations over several companies.
		message.RESERVE: {anybody, logged},
		message.COMMIT:  {anybody, nil},
		message.CONFIRM: {anybody, logged},
		message.ABORT:   {anybody, logged},
		message.OUTCOME: {anybody, logged},
		message.DROP:    {anybody, logged},
		message.FINISH:  {anybody, logged},

		// Names of allocations.
		message.NAME: {anybody, nil},
		message.TAG:  {nodesOnly, logged},
		message.TAGS: {anybody, read},

		// Transactions and keys.
		message.CHANGE:  {anybody, nil},
		message.PLEDGE:  {anybody, nil},
		message.FULFIL:  {anybody, nil},
		message.LOOK:    {anybody, readKeys},
		message.GET:     {anybody, readKeys},
		message.SCAN:    {anybody, readKeys},
		message.REFRESH: {anybody, readKeys},
		message.FEED:    {anybody, answerFeed},
		message.SEEK:    {anybody, answerSeek},

		message.TABLEADD:  {anybody, addTable},
		message.TABLEDROP: {anybody, directoryLogged},

		// Receipts.
		message.SIGN:   {anybody, nil},
		message.PROVE:  {anybody, nil},
		message.LEAVES: {anybody, nil},

		// Leases and runs. What their holder asks of a leader is a node's: see byHolder.
		message.LEASE:   {anybody, nil},
		message.RELEASE: {anybody, nil},
		message.SYNC:    {anybody, nil},
		message.LEASES:  {anybody, nil},
		message.REVOKE:  {nodesOnly, nil},
		message.TAKE:    {anybody, nil},
		message.TELL:    {anybody, nil},
		message.RUN:     {nodesOnly, logged},
		message.CLAIM:   {nodesOnly, logged},
		message.SETTLE:  {nodesOnly, logged},

		// Mapped allocations. The steps of members are theirs alone: see sendersOf.
		message.MAP:   {anybody, logged},
		message.MAPS:  {anybody, read},
		message.RENEW: {joinerOrNode, nil},
		message.MAPD:  {anybody, askMapd},

		// Snapshots.
		message.SNAP:     {anybody, hold},
		message.KEPT:     {anybody, answerKept},
		message.CHECK:    {anybody, answerCheck},
		message.FETCH:    {anybody, answerFetch},
		message.STORE:    {anybody, answerStore},
		message.KEEP:     {anybody, directoryLogged},
		message.FORGET:   {anybody, directoryLogged},
		message.RESTORE:  {anybody, directoryLogged},
		message.SCHEDULE: {anybody, directoryLogged},
		message.MASTER:   {anybody, directoryLogged},

		// Registers.
		message.REGTAG:    {anybody, registers},
		message.REGGET:    {anybody, registers},
		message.REGPUT:    {anybody, registers},
		message.REGCONF:   {anybody, registers},
		message.REGLIST:   {anybody, registers},
		message.REGDIGEST: {nodesOnly, registers},
		message.REGSHOW:   {anybody, registers},
		message.REGPERMIT: {anybody, registers},
		message.REGSTORE:  {anybody, registers},
		message.REGLIARS:  {anybody, registers},
		message.REGKEY:    {anybody, directoryLogged},

		// Jobs.
		message.JOB:     {anybody, nil},
		message.JOBRUN:  {nodesOnly, nil},
		message.JOBADD:  {anybody, nil},
		message.JOBDROP: {anybody, directoryLogged},

		// What a node knows.
		message.NONE:        {anybody, test},
		message.TEST:        {anybody, test},
		message.DIRECTORY:   {anybody, answerDirectory},
		message.FORMAT:      {anybody, answerFormat},
		message.STATUS:      {anybody, answerStatus},
		message.PULSE:       {anybody, nil},
		message.STATS:       {anybody, answerStats},
		message.ELECTIONS:   {anybody, answerElections},
		message.WHOISLEADER: {anybody, whoIsLeader},
		message.SQL:         {anybody, answerSQL},
		message.LOG:         {anybody, answerLog},
		message.VERIFY:      {anybody, answerVerify},
		message.SPACE:       {anybody, answerSpace},
		message.GOROUTINES:  {anybody, answerGoroutines},
		message.METRICS:     {anybody, answerMetrics},
		message.JOURNAL:     {anybody, answerJournal},

		// Nodes among themselves.
		message.GOSSIP:  {nodesOnly, gossip},
		message.MEMBER:  {nodesOnly, answerMember},
		message.APPLIED: {nodesOnly, answerApplied},

		// What changes who owns what. What a user asks is anybody's; what was planned, or tells what has become of a plan, is a node's.
		message.LEADER:    {anybody, moveLeader},
		message.REGCHANGE: {anybody, directoryLogged},
		message.RECOVER:   {anybody, directoryLogged},
		message.UPGRADE:   {anybody, upgradeFormat},
		message.RECORD:    {anybody, directoryLogged},
		message.ADMIT:     {joinerOrNode, admitProgram},
		message.RETIRE:    {launcherOrNode, directoryLogged},
		message.DISMISS:   {launcherOrNode, directoryLogged},
		message.GONE:      {launcherOrNode, directoryLogged},
		message.BOOT:      {nodesOnly, admitProgram},
		message.MOVE:      {nodesOnly, directoryLogged},
		message.REPLACE:   {nodesOnly, directoryLogged},
		message.FOUND:     {nodesOnly, directoryLogged},
		message.REGDONE:   {nodesOnly, directoryLogged},
		message.CAPACITY:  {nodesOnly, logged},

		// The launcher judges for itself.
		message.DIE:        {anybody, toLauncher},
		message.REVIVE:     {anybody, toLauncher},
		message.PAUSE:      {anybody, toLauncher},
		message.RESUME:     {anybody, toLauncher},
		message.NODEADD:    {anybody, toLauncher},
		message.NODEREMOVE: {anybody, toLauncher},
		message.FAULT:      {anybody, toLauncher},
		message.HEAL:       {anybody, toLauncher},
		message.FAULTS:     {anybody, toLauncher},
		message.CORRUPT:    {anybody, toLauncher},
		message.RAISE:      {anybody, toLauncher},
		message.CHRONICLE:  {anybody, toLauncher},
		message.ANNOUNCE:   {anybody, toLauncher},
		message.MONKEY:     {anybody, toLauncher},
	}
}
