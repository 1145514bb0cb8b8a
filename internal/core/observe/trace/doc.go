// Package trace defines the events that nodes record while somebody follows them, and turns the events of all nodes into the
// account of one command that the shell's `trace` prints.
//
//	node: Event ─▶ Batch ══ TRACE ══▶ shell: a Lane for each node ─▶ order ─▶ scope ─▶ narrator ─▶ Steps ─▶ Lines ─▶ Text
//	                                         Clock converts times    by cause  relevant  in words    (JSON)   merged
//
// A lane is the list of events that one node, or the shell, has recorded. The scope is the set of events that belong to the
// command. The narrator writes the text of each of them, which makes it a step. A line is one or more steps that are shown
// together. Times whose names end in US are in microseconds.
//
// The sender and the receiver of a message each record it, and so does the node on which an injected fault drops it. Raft's
// messages carry no trace IDs, so these events are paired by content (MessageKey). That keeps the wire format unchanged, and
// works across releases.
//
//	TRACE1  An event contains no user data: no bytes of the heap, keys, values, names or error texts.
//	TRACE2  A message is sent before it arrives, and times never decrease, however far the clocks differ. Where a converted time
//	        contradicts that, the receiver's later events move with it.
//	TRACE3  Every step is a recorded event. Its text uses only recorded events, and says less if some are missing.
//
// Events do not name the request that caused them. If a command sends requests to companies, the trace has the events of those
// companies that concern its entries. After an election or a lease recall, and for commands such as `kill`, it can also include the
// work of other clients.
//
// Summary reduces an election, a restart or a change of membership to the steps of one company that fit a screen.
// Excerpt makes the same selection for a diagram.
//
// Next: package recorder, which stores the events on a node, and package tracer, which fetches them for the shell.
package trace
