package launcher

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Defaults for the fields of Config that are zero when a cluster is created.
const (
	DefaultNodes        = 20
	DefaultReplicas     = 3
	DefaultMemory       = 1 << 30 // bytes per node; only written pages use memory
	DefaultAcks         = "majority"
	DefaultTick         = 30 // ms
	DefaultElection     = 10 // ticks
	DefaultHeartbeat    = 2  // ticks
	DefaultLogShards    = 1
	DefaultRegisters    = ring.RegisterReplicas
	DefaultExecutors    = 2
	DefaultRemoteShell  = "ssh"
	DefaultStartTimeout = 50 * time.Second
)

// Defaults with Config.Learn.
const (
	LearnNodes     = 5
	learnTick      = 50 // ms; short, so that followers seldom time out together
	learnElection  = 60 // ticks
	learnHeartbeat = 12 // ticks
)

// Config describes the cluster to start. A zero field takes its value from the data directory if the cluster exists, and
// otherwise from the Default constants.
type Config struct {
	// The size of the cluster and its Raft settings. An existing cluster refuses most changes of these (checkImmutable).
	Nodes                int
	Replicas             int            // owners (replicas) per company
	Companies            int            // not counting the directory; the default is ring.Companies
	RegisterReplicas     int            // replicas per register
	Signed               *bool          // registers tolerate Byzantine replicas
	Memory               uint64         // bytes per node
	Tick                 int            // the unit of Raft's timing, in ms
	Election             int            // Raft's election timeout, in ticks
	Heartbeat            int            // Raft's heartbeat interval, in ticks
	LogShards, Executors int            // Raft engine settings, fixed at creation
	Topology             []message.Edge // the direct links between nodes; nil: a full mesh
	Learn                bool           // create a cluster for watching Raft: one company, and timing that a person can follow

	// Where the nodes run, listen and store their files.
	Hosts []Host                   // nil: this machine
	Bind  func(host string) string // a host's listen address; nil: loopback if all hosts are local, else the host's name
	// Listen is a name or address of this machine on which the nodes of a one-machine cluster listen. It replaces Bind.
	Listen string
	Port   int    // node i listens on Port+i; 0: free ports
	HTTP   string // HOST:PORT of node 0's HTTP server, with node i on PORT+i; empty: free ports on loopback
	// DefaultPorts makes nodes listen on ports 7000 and up, with HTTP on 8000 and up. It applies only if Port and HTTP are unset
	// and every host is this machine.
	DefaultPorts bool
	Data         string // data directory of a persistent cluster; empty: a temporary one

	// How the launcher starts host agents and nodes.
	RemoteShell   string   // such as ssh; split at spaces, and run as RemoteShell HOST RemoteBinary warden
	RemoteBinary  string   // empty: Binary's path
	Binary        string   // empty: this program
	NodeArgs      []string // arguments that run the binary as a node; nil: "node"
	HostAgentArgs []string // arguments that run it as a host agent; nil: "warden"

	Control string // address of the launcher's control port, passed to the nodes
	Debug   bool   // passed to the nodes
	Restart bool   // restart nodes that crash
	// Restoring marks a new cluster as unfinished until Restored is called. It also replaces an unfinished cluster in Data.
	Restoring bool
	Drills    bool // allow faults that can damage data, even in a persistent cluster

	Spill    string              // directory on every host that backs the heap's pages, so they need not fit in memory; empty: none
	Certs    string              // directory with the nodes' certificates, at the same path on every host; empty: no TLS
	Insecure bool                // without Certs, allow non-loopback addresses; without Tokens too, admit every Unix user
	Tokens   [][]byte            // from web.ReadTokens; they guard HTTP and, without Certs, every other port. Empty: no token is needed
	Token    string              // the launcher's own token, which Tokens lists without scopes
	Origins  []string            // sites whose pages may use documents
	Pagers   []message.PagerHost // the hosts that the remote pager may call

	PublicURLs []string // addresses at which a reverse proxy serves the cluster

	// StartTimeout is how long Start waits for any node to make progress; 0 means DefaultStartTimeout. After that, a new cluster
	// fails to start, and an existing one continues without the nodes that are not ready.
	StartTimeout time.Duration

	// The hooks up to FaultPlanner connect the launcher to its caller. The first three report what happens. The others give the
	// launcher access to the running cluster.

	Progress func(Progress) // reports the progress of Start, on its goroutine
	Notice   func(string)   // reports asynchronous events to the user; must not block
	// Opened is called when Start has locked the data directory, before any node starts; may be nil.
	Opened func(ctx context.Context, dir string) error
	// Retire records in the directory that a node has lost its disk and returns as a new incarnation.
	Retire func(ctx context.Context, id message.NodeID, incarnation uint64) error
	// LeaderlessOwners returns the directory's owners while it has no leader. It returns nil if it has one, or if that is unknown.
	LeaderlessOwners func(ctx context.Context) []message.NodeID
	// Registry returns the directory's membership interface, or nil while that is not available. Without it, nodes cannot be
	// added or removed.
	Registry func() Registry

	// Witness returns the chaos monkey's view of the cluster, and FaultPlanner plans its faults. If either is nil, there is no
	// monkey.
	Witness      func() Observer
	FaultPlanner FaultPlanner

	// These settings may change at each start of a persistent cluster. Zero keeps the previous value.
	ReplaceAfter int    // ms that a node may be dead before its replicas are replaced; negative: never
	Cache        uint64 // bytes of leased pages that a node caches
	WriteBack    *bool  // holders of exclusive leases may buffer writes
	Runs         *int   // how many small blocks a node preallocates at a time (unrelated to a node's runs); 0: none
	Acks         string // "majority" or "all": how many owners must have a change before it is acknowledged
}

// Registry is the part of the directory's interface that the launcher uses.
type Registry interface {
	Directory(ctx context.Context) (*message.Directory, error)
	Admit(ctx context.Context, n message.Node) (message.NodeID, error) // idempotent for the same n.Key
	Companies(ctx context.Context) ([]client.Company, error)
	Change(ctx context.Context, op message.Op, v any) error
	Dismiss(ctx context.Context, id message.NodeID) error
	Raise(ctx context.Context) (format int, err error)
}

// Progress describes how far Start has come.
type Progress struct {
	Stage string         // "hosts", "started", "listening", "ready"
	Node  message.NodeID // the latest node to reach the stage, or message.NoNode
	Done  int
	Total int
	Work  string // what takes long, such as a node that loads a snapshot; may be empty
}

func (p Progress) String() string {
	if p.Work != "" {
		return fmt.Sprintf("%s %d/%d; %s", p.Stage, p.Done, p.Total, p.Work)
	}
	return fmt.Sprintf("%s %d/%d", p.Stage, p.Done, p.Total)
}

// withDefaults returns a copy of c in which the fields that do not depend on the data directory are validated and filled in.
func (c Config) withDefaults() (Config, error) {
	bad := func(format string, args ...any) (Config, error) {
		return c, message.Errorf(message.InvalidArgument, format, args...)
	}

	if len(c.Hosts) == 0 {
		c.Hosts = LocalHosts()
	}
	c.RemoteShell = cmp.Or(c.RemoteShell, DefaultRemoteShell)
	c.StartTimeout = cmp.Or(c.StartTimeout, DefaultStartTimeout)
	if len(strings.Fields(c.RemoteShell)) == 0 {
		return bad("--agent is empty; specify a remote shell that is run as AGENT HOST COMMAND, such as ssh")
	}
	if c.NodeArgs == nil {
		c.NodeArgs = []string{"node"}
	}
	if c.HostAgentArgs == nil {
		c.HostAgentArgs = []string{"warden"}
	}
	if c.Progress == nil {
		c.Progress = func(Progress) {}
	}
	if c.Notice == nil {
		c.Notice = func(string) {}
	}

	if c.Nodes < 0 || c.Nodes > message.MaxNodes {
		return bad("invalid number of nodes %d: expected 1 to %d", c.Nodes, message.MaxNodes)
	}
	if c.Replicas < 0 || c.Replicas > message.MaxReplicas {
		return bad("invalid number of replicas %d: expected 1 to %d", c.Replicas, message.MaxReplicas)
	}
	if c.Companies < 0 || c.Companies > message.MaxCompany {
		return bad("invalid number of companies %d: expected 1 to %d", c.Companies, message.MaxCompany)
	}
	if c.RegisterReplicas < 0 || c.RegisterReplicas > message.MaxReplicas {
		return bad("invalid number of register replicas %d: expected 1 to %d", c.RegisterReplicas, message.MaxReplicas)
	}
	if c.Runs != nil && (*c.Runs < 0 || *c.Runs > message.MaxRun) {
		return bad("invalid run length %d: expected 1 to %d blocks, or 0 to disable preallocation", *c.Runs, message.MaxRun)
	}
	if c.Acks != "" {
		if _, err := message.ParseAcks(c.Acks); err != nil {
			return c, err
		}
	}
	for _, n := range []int{c.Tick, c.Election, c.Heartbeat, c.LogShards, c.Executors} {
		if n < 0 {
			return bad("invalid Raft setting %d: must be positive", n)
		}
	}

	if c.Certs != "" {
		var err error
		c.Certs, err = filepath.Abs(c.Certs) // each node has its own working directory
		if err != nil {
			return bad("cannot resolve the certificate directory %s: %v", message.Quote(c.Certs), err)
		}
	}
	if c.Spill != "" {
		var err error
		c.Spill, err = filepath.Abs(c.Spill)
		if err != nil {
			return bad("cannot resolve the spill directory %s: %v", message.Quote(c.Spill), err)
		}
	}
	if c.RemoteBinary != "" && !plainPath(c.RemoteBinary) {
		return bad("cannot run %s on another host: the --remote-binary path must not contain spaces or shell metacharacters", message.Quote(c.RemoteBinary))
	}
	return c, nil
}

// plainPath reports whether a path can be passed to a remote shell without quoting.
func plainPath(s string) bool {
	if s == "" || s[0] == '-' { // a leading "-" would be taken for an option
		return false
	}
	needsQuoting := func(r rune) bool { return !isAlphanumeric(r) && !strings.ContainsRune("/._-+@,~", r) }
	return !strings.ContainsFunc(s, needsQuoting)
}

// isAlphanumeric reports whether r is an ASCII letter or digit.
func isAlphanumeric(r rune) bool {
	letter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
	digit := '0' <= r && r <= '9'
	return letter || digit
}

// resolveSettings returns the cluster's settings: those of found, the saved state of an existing cluster, or new ones if found is
// nil. It returns an error if c conflicts with a setting that was fixed at creation.
func (c *Config) resolveSettings(found *clusterState) (message.Settings, error) {
	if found == nil {
		return c.newSettings()
	}

	c.usualPorts(portsNeeded(found.ids())) // sets c.Port and c.HTTP, if c.DefaultPorts asks for that
	s := found.Settings
	c.applyMutable(&s)
	return s, c.checkImmutable(found)
}

// NewNodes returns the number of nodes of a new cluster. Unless c has one, that is one node per slot, up to the default number.
func (c *Config) NewNodes() int {
	if c.Nodes != 0 {
		return c.Nodes
	}

	most := DefaultNodes
	if c.Learn {
		most = LearnNodes
	}
	slots := 0
	for _, h := range c.Hosts {
		slots = min(slots+h.Slots, most)
	}
	return cmp.Or(slots, most) // without a hostfile, this machine takes all nodes
}

// newSettings returns the settings of a new cluster, including a random cluster ID.
func (c *Config) newSettings() (message.Settings, error) {
	if err := c.learnDefaults(); err != nil {
		return message.Settings{}, err
	}
	c.usualPorts(c.NewNodes()) // sets c.Port and c.HTTP, if c.DefaultPorts asks for that

	s := message.Settings{
		Version:          message.LatestFormat,
		Learn:            c.Learn,
		Nodes:            c.NewNodes(),
		Replicas:         cmp.Or(c.Replicas, DefaultReplicas),
		Memory:           cmp.Or(c.Memory, DefaultMemory),
		Acks:             cmp.Or(c.Acks, DefaultAcks),
		Tick:             cmp.Or(c.Tick, DefaultTick),
		Election:         c.Election, // its default is computed below
		Heartbeat:        cmp.Or(c.Heartbeat, DefaultHeartbeat),
		Topology:         c.Topology,
		RegisterReplicas: cmp.Or(c.RegisterReplicas, max(c.Replicas, DefaultRegisters)),
		LogShards:        cmp.Or(c.LogShards, DefaultLogShards),
		Executors:        cmp.Or(c.Executors, DefaultExecutors),
	}
	c.applyMutable(&s)
	if err := c.applySigned(&s); err != nil {
		return s, err
	}
	s.Companies = cmp.Or(c.Companies, ring.Companies(s.Nodes, s.Memory))
	// A packed cluster fills companies on the same hosts one after another. A user who specifies the number of companies wants
	// that many in use, so new data is then spread over all of them.
	s.Packed = c.Companies == 0

	if s.Election == 0 {
		roundTrip := transport.LongestRoundTrip(s.Nodes, s.Topology)
		s.Election = electionFor(roundTrip, s.Tick)
	}
	if minElection := 5 * s.Heartbeat; s.Election < minElection {
		return s, message.Errorf(message.InvalidArgument,
			"an election timeout of %d ticks is too short for a heartbeat interval of %d; use at least %d",
			s.Election, s.Heartbeat, minElection)
	}

	// Check that the memory is enough for every company to get some. Company 0, the directory, needs none.
	for _, company := range ring.Plan(s, nil).Companies[1:] { // Plan computes the initial directory
		if company.Capacity == 0 {
			companies := plural.Count(s.Companies, "company")
			return s, message.Errorf(message.InvalidArgument, "%s per node is not enough for %s; set --memory to at least %s",
				message.SizeText(s.Memory), companies, message.FormatSize(ring.MinCompanyMemory))
		}
	}

	var id [8]byte
	if _, err := rand.Read(id[:]); err != nil {
		return s, fmt.Errorf("generate cluster id: %w", err)
	}
	s.Cluster = hex.EncodeToString(id[:])
	return s, nil
}

// learnDefaults fills in the defaults of a new cluster for watching Raft, if c asks for one: one company on all nodes, timing that
// a person can follow, and no replacement of dead nodes.
func (c *Config) learnDefaults() error {
	if !c.Learn {
		return nil
	}

	c.Nodes = c.NewNodes()
	c.Replicas = cmp.Or(c.Replicas, c.Nodes)
	if c.Replicas > message.MaxReplicas {
		return message.Errorf(message.InvalidArgument,
			"--learn puts a replica on each of the %d nodes, but a company has at most %d; use fewer nodes, such as -n %d",
			c.Nodes, message.MaxReplicas, LearnNodes)
	}

	// Make plain registers tolerate the same failures as the company. If the company is on all nodes, so are the registers.
	if c.Signed == nil || !*c.Signed {
		replicas := c.Replicas
		if replicas >= c.Nodes {
			replicas = message.MaxReplicas // with fewer members than replicas, every member stores every register
		}
		c.RegisterReplicas = cmp.Or(c.RegisterReplicas, replicas)
	}

	c.Companies = cmp.Or(c.Companies, 1)
	c.ReplaceAfter = cmp.Or(c.ReplaceAfter, -1) // never
	c.Tick = cmp.Or(c.Tick, learnTick)
	c.Election = cmp.Or(c.Election, learnElection)
	c.Heartbeat = cmp.Or(c.Heartbeat, learnHeartbeat)
	return nil
}

// applySigned enables signed registers for a new cluster if c asks for them. By default they tolerate two Byzantine replicas if
// there are enough nodes, and otherwise one.
func (c *Config) applySigned(s *message.Settings) error {
	s.Signed = c.Signed != nil && *c.Signed
	if !s.Signed {
		return nil
	}

	s.RegisterReplicas = cmp.Or(c.RegisterReplicas, signed.MinReplicas)
	if c.RegisterReplicas == 0 && s.Nodes >= signed.MaxReplicas {
		s.RegisterReplicas = signed.MaxReplicas
	}

	switch n := s.RegisterReplicas; {
	case n != signed.MinReplicas && n != signed.MaxReplicas:
		return message.Errorf(message.InvalidArgument, "signed registers cannot have %d replicas; use --register-replicas 4 to tolerate one Byzantine replica, or 7 to tolerate two", n)
	case s.Nodes < n:
		return message.Errorf(message.InvalidArgument, "signed registers with %d replicas need %d nodes, but the cluster has %d; start it with -n %d", n, n, s.Nodes, n)
	}
	return nil
}

// electionFor returns the election timeout in ticks, each of which lasts tick milliseconds. For distant nodes it is three round
// trips, so that votes and the first replies to a new leader arrive well within it. Nearby nodes keep the default, which replaces
// a dead leader sooner.
func electionFor(roundTrip time.Duration, tick int) int {
	tickLength := time.Duration(tick) * time.Millisecond
	ticks := (3*roundTrip + tickLength - 1) / tickLength // rounded up
	return max(DefaultElection, int(ticks))
}

// applyMutable copies to s the settings that may change between starts.
func (c *Config) applyMutable(s *message.Settings) {
	s.ReplaceAfter = cmp.Or(c.ReplaceAfter, s.ReplaceAfter)
	s.Cache = cmp.Or(c.Cache, s.Cache)
	s.Acks = cmp.Or(c.Acks, s.Acks)
	if c.WriteBack != nil {
		s.WriteBack = *c.WriteBack
	}
	if c.Runs != nil {
		s.Runs = *c.Runs
	}
}

// checkImmutable returns an error if c conflicts with a setting that the existing cluster's files depend on.
// The numbers of replicas can change while the cluster runs, so IgnoredReplicas only warns about those.
func (c *Config) checkImmutable(found *clusterState) error {
	s := &found.Settings
	differ := func(field string, created, asked any) error {
		return message.Errorf(message.InvalidArgument, "the cluster in %s was created with %s %v, which cannot be changed to %v; omit the option or choose another directory",
			c.Data, field, created, asked)
	}

	switch {
	case c.Nodes != 0 && c.Nodes != len(found.ids()):
		return message.Errorf(message.InvalidArgument, "the cluster in %s has %d nodes%s, but %d were requested; start it with -n %d or choose another directory",
			c.Data, len(found.ids()), found.history(), c.Nodes, len(found.ids())) // history mentions added and removed nodes
	case c.Learn && !s.Learn:
		return message.Errorf(message.InvalidArgument, "the cluster in %s was created without --learn, which cannot be added later; omit the option or choose another directory", c.Data)
	case c.Signed != nil && *c.Signed != s.Signed:
		kind := map[bool]string{false: "plain", true: "signed"}
		return differ("--registers", kind[s.Signed], kind[*c.Signed])
	case c.Companies != 0 && c.Companies != s.Companies:
		return differ("--companies", s.Companies, c.Companies)
	case c.Tick != 0 && c.Tick != s.Tick:
		return differ("tick", s.Tick, c.Tick)
	case c.Election != 0 && c.Election != s.Election:
		return differ("election ticks", s.Election, c.Election)
	case c.Heartbeat != 0 && c.Heartbeat != s.Heartbeat:
		return differ("heartbeat ticks", s.Heartbeat, c.Heartbeat)
	case c.LogShards != 0 && c.LogShards != s.LogShards:
		return differ("log shards", s.LogShards, c.LogShards)
	case c.Executors != 0 && c.Executors != s.Executors:
		return differ("executors", s.Executors, c.Executors)
	case c.Topology != nil && !slices.Equal(c.Topology, s.Topology):
		return message.Errorf(message.InvalidArgument, "the cluster in %s was created with a different network topology; omit the DOT file or choose another directory", c.Data)
	}
	return nil
}

// addresses returns the listen addresses of a node, for messages and for HTTP. allLocal means that every host is this machine.
func (c *Config) addresses(id message.NodeID, host string, allLocal bool) (listen, http string, err error) {
	port := 0
	if c.Port != 0 {
		port = c.Port + int(id)
	}

	httpHost, httpPort := "127.0.0.1", 0
	if c.HTTP != "" {
		var digits string
		httpHost, digits, err = net.SplitHostPort(c.HTTP)
		basePort, parseErr := strconv.ParseUint(digits, 10, 16)
		if err != nil || parseErr != nil {
			return "", "", message.Errorf(message.InvalidArgument,
				"invalid HTTP address %s: expected HOST:PORT, such as 127.0.0.1:8000", message.Quote(c.HTTP))
		}
		if basePort != 0 {
			httpPort = int(basePort) + int(id)
		}
	}

	if port < 0 || port > 65535 || httpPort > 65535 {
		return "", "", message.Errorf(message.InvalidArgument, "node %s would need port %d, but the highest port is 65535; choose a lower base port", id, max(port, httpPort))
	}
	listen = net.JoinHostPort(c.bind(host, allLocal), strconv.Itoa(port))
	http = net.JoinHostPort(httpHost, strconv.Itoa(httpPort))
	return listen, http, nil
}

// bind returns the name or address on which a host's nodes listen. c.Listen takes effect through c.Bind, which listenOn sets.
func (c *Config) bind(host string, allLocal bool) string {
	switch {
	case c.Bind != nil:
		return c.Bind(host)
	case allLocal:
		return "127.0.0.1"
	}

	// Other hosts must be able to reach the address. For this machine, an IP address in the hostfile is used as it is, unless it
	// is a loopback address. A name might be localhost, so the machine's own host name replaces it.
	ip := net.ParseIP(bareHost(host))
	nameOrLoopback := ip == nil || ip.IsLoopback()
	if isLocal(host) && nameOrLoopback {
		if own, err := os.Hostname(); err == nil {
			return own
		}
	}
	return bareHost(host)
}

// bareHost strips the user@ prefix and the brackets of an IPv6 address.
func bareHost(host string) string {
	afterUser := strings.LastIndexByte(host, '@') + 1
	return strings.Trim(host[afterUser:], "[]")
}
