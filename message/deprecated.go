package message

// Former names of constants, which released programs use.
const (
	// Deprecated: Use [PREPARE].
	PLEDGE = PREPARE
	// Deprecated: Use [COMMITPREPARED].
	FULFIL = COMMITPREPARED
	// Deprecated: Use [SnapCapture].
	SnapCut = SnapCapture
	// Deprecated: Use [SnapCaptureHeld].
	SnapCutHeld = SnapCaptureHeld
	// Deprecated: Use [SnapRelease].
	SnapLetGo = SnapRelease
	// Deprecated: Use [NodeResumed].
	NodeGoesOn = NodeResumed
	// Deprecated: Use [NodeRestarted].
	NodeStarts = NodeRestarted
	// Deprecated: Use [NodeCaughtUp].
	NodeIsBack = NodeCaughtUp
	// Deprecated: Use [NodeDraining].
	NodeLeaves = NodeDraining
	// Deprecated: Use [KeyRegister].
	KeyList = KeyRegister
	// Deprecated: Use [KeyUnregister].
	KeyLeave = KeyUnregister
	// Deprecated: Use [KeyBan].
	KeyShut = KeyBan
	// Deprecated: Use [KeyUnban].
	KeyAdmit = KeyUnban
	// Deprecated: Use [JobNotStarted].
	JobNotBegun = JobNotStarted
	// Deprecated: Use [JobAbandoned].
	JobLeft = JobAbandoned
	// Deprecated: Use [MaxCells].
	MostCells = MaxCells
	// Deprecated: Use [AcksDefault].
	AcksAsSet = AcksDefault
)

// Former names of types.
type (
	// Deprecated: Use [LauncherEvent].
	Happening = LauncherEvent
	// Deprecated: Use [LauncherEventKind].
	Deed = LauncherEventKind
	// Deprecated: Use [MonkeyCommand].
	MonkeyDeed = MonkeyCommand
	// Deprecated: Use [PeerState].
	Belief = PeerState
)

// Deprecated: Use [Directory.ActiveMaster].
func (d *Directory) MasterNow() (NodeID, bool) { return d.ActiveMaster() }

// Deprecated: Use [Settings.ReplacementDelay].
func (s Settings) Patience() (ms int64, ever bool) { return s.ReplacementDelay() }
