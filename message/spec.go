package message

// Spec describes one operation: where it goes, who may send it, and how it is logged and retried. Nodes, clients and state
// machines all read these facts from here. Rules that depend on the fields of a message remain code in those packages.
type Spec struct {
	Name   string // as printed, such as "CHANGE"
	Target Target
	From   Sender
	// Access is the role that a client needs. Use Message.Needs, which also looks at the message.
	Access Access

	// Logged is set if the operation changes replicated state, and therefore goes through a Raft log.
	Logged bool
	// LogText names a logged operation in the lines that `log` shows.
	LogText string
	// Format is the oldest data format in which a node may propose a logged operation. The node checks it before it proposes.
	// A state machine must not check it, or old logs would replay differently.
	Format int
	// Receipt is set if a client may ask for a proof that the change was made.
	Receipt bool
	// InDoubt is set if the client keeps a request whose outcome is unknown, so that client.Heap.Again can repeat it under the
	// same request number. That is needed where a new request would allocate or count a second time.
	InDoubt bool

	// Repeatable is set if a request that is not logged may be sent again while its reply is outstanding. Use
	// Message.Repeatable, which also looks at the message.
	Repeatable bool
	// NotLate is set if the operation does harm when it runs after its client has given up and sent newer ones. A node
	// refuses such a request if its process stalled while the request waited.
	NotLate bool

	initialized bool // the row was built by logged, unlogged or reply, so no column was forgotten; a test checks this
}

// Target says what handles an operation. A node routes by it unless a handler is registered for the operation. The zero
// value is invalid.
type Target uint8

const (
	ToCompany   Target = iota + 1 // the state machine of Message.Company: through its log if Logged, otherwise as a read
	ToDirectory                   // the state machine of the directory, through its log
	ToNode                        // a handler on the node, which must be registered
	ToLauncher                    // the launcher, to which a node forwards the request
	ToOwnLog                      // a leader proposes it to its own log; no node accepts it as a request
	NotARequest                   // a reply
)

// Sender says from whom a node accepts an operation. A request that a node forwards for a client counts as the client's.
// Without certificates, a node cannot verify what a peer claims to be. The zero value is invalid.
type Sender uint8

const (
	FromAnyone          Sender = iota + 1 // shells, programs and nodes
	FromNodes                             // nodes only
	FromLauncherOrNodes                   // also the launcher
	FromJoinersOrNodes                    // also a peer that is about to join; where certificates are used, it needs a node certificate
	FromNobody                            // for ToOwnLog and NotARequest
)

// String describes the senders for an error message.
func (s Sender) String() string {
	switch s {
	case FromAnyone:
		return "anybody"
	case FromNodes:
		return "nodes"
	case FromLauncherOrNodes:
		return "nodes and the launcher"
	case FromJoinersOrNodes:
		return "nodes, the launcher, and peers with a node's certificate"
	}
	return "nobody"
}

// Each Boolean column has its own type, so that a row that omits or swaps an argument does not compile.
type (
	receiptRule bool // Spec.Receipt
	doubtRule   bool // Spec.InDoubt
	repeatRule  bool // Spec.Repeatable
	lateRule    bool // Spec.NotLate
)

const (
	withReceipt, noReceipt receiptRule = true, false
	keepInDoubt, noDoubt   doubtRule   = true, false
	repeatable, sendOnce   repeatRule  = true, false
	refuseLate, allowLate  lateRule    = true, false
)

// anyFormat is the Spec.Format of an operation that the previous release has. A newer logged operation names its format instead,
// because an owner that runs that release could not apply it.
const anyFormat = PreviousFormat

// logged builds the row of an operation that goes through a log. Such an operation is never safe to run late. It is not
// Repeatable either, because the log deduplicates it.
func logged(
	name string, to Target, from Sender, role Access, logText string,
	receipt receiptRule, doubt doubtRule, format int,
) Spec {
	return Spec{
		Name:        name,
		Target:      to,
		From:        from,
		Access:      role,
		Logged:      true,
		LogText:     logText,
		Format:      format,
		Receipt:     bool(receipt),
		InDoubt:     bool(doubt),
		NotLate:     true,
		initialized: true,
	}
}

// unlogged builds the row of a request that goes through no log.
func unlogged(name string, to Target, from Sender, role Access, repeat repeatRule, late lateRule) Spec {
	return Spec{
		Name:        name,
		Target:      to,
		From:        from,
		Access:      role,
		Repeatable:  bool(repeat),
		NotLate:     bool(late),
		initialized: true,
	}
}

// reply builds the row of an operation that only appears in replies.
func reply(name string) Spec {
	return Spec{Name: name, Target: NotARequest, From: FromNobody, Access: Admin, initialized: true}
}
