package web

import (
	"context"
	"crypto/tls"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/observe/audit"
	"dmalloc/internal/server/observe/metrics"
	"dmalloc/internal/sys/spool"
	"dmalloc/internal/sys/syncmap"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// The defaults of Limits.
const (
	defaultOpen        = 256
	defaultConnections = 1024
	defaultStreams     = 4096
	defaultTransfers   = 32 // MiB
	defaultJSON        = 64 << 10
	defaultBody        = 64 << 20
	defaultStall       = 10 * time.Second
)

// maxHeader is the size limit of a request's header, in bytes.
const maxHeader = 16 << 10

// Limits bound what callers can make a node hold. Zero means the default. Open, Streams and Transfers have reserves of up to half
// their size, for callers that hold little (see pool).
type Limits struct {
	// Open limits the requests in progress (default 256), and separately those that wait for a pager. Beyond it the response is 503.
	// Probes and metrics do not count.
	Open int
	// Connections limits the connections (default 1024). At the limit, a new one replaces one that has no request in progress.
	Connections int
	// Streams limits the streams of documents (default 4096). Beyond it the response is 503. Their connections do not count towards
	// Connections.
	Streams int
	// Transfers limits the total size of the requests' buffers over 64 KiB, in MiB (default 32). Beyond it, requests wait until
	// their timeout.
	Transfers int
	// JSON limits the bytes of a JSON body (default 64 KiB), unless the route has its own limit. Beyond it the response is 413.
	JSON int64
	// Body limits the bytes of one write (default 64 MiB). Beyond it the response is 413.
	Body int64
	// Stall limits the time for the next 64 KiB of a body or a response (default 10 s). After it, the connection is closed.
	Stall time.Duration
}

// WithDefaults validates the limits, and replaces zeros with the defaults.
func (l Limits) WithDefaults() (Limits, error) {
	negativeCount := min(l.Open, l.Connections, l.Streams, l.Transfers) < 0
	negativeSize := min(l.JSON, l.Body) < 0
	if negativeCount || negativeSize || l.Stall < 0 {
		return l, message.Errorf(message.InvalidArgument, "negative HTTP limit in %+v; use 0 for the default", l)
	}

	setDefault(&l.Open, defaultOpen)
	setDefault(&l.Connections, defaultConnections)
	setDefault(&l.Streams, defaultStreams)
	setDefault(&l.Transfers, defaultTransfers)
	setDefault(&l.JSON, defaultJSON)
	setDefault(&l.Body, defaultBody)
	setDefault(&l.Stall, defaultStall)
	return l, nil
}

func setDefault[T int | int64 | time.Duration](v *T, d T) {
	if *v == 0 {
		*v = d
	}
}

// Config configures a Server. Only Heap is required.
type Config struct {
	Heap     Heap
	Observer Heap            // sees the whole cluster during an injected partition; nil means Heap
	Control  client.Launcher // nil: kill, revive, pause and resume are unsupported

	Graph func(ctx context.Context, what string) (string, error) // draws the named diagram of the cluster; nil: unsupported

	UnderReplicated func() []UnderReplicated // companies with fewer live owners than they should have; may be nil
	Ready           func() error             // nil error: ready; otherwise which company has no leader
	Metrics         func(*metrics.Samples)   // adds the node's samples

	Listener net.Listener // Serve accepts here, and Close closes it
	Messages net.Listener // the node's other port, which is only named in errors; may be nil
	Names    []string     // host names that requests may be for, besides IP addresses and localhost
	TLS      *tls.Config  // nil: plain HTTP
	Tokens   [][]byte     // from ReadTokens; if there are any, a request must present one
	Origins  []string     // sites whose pages may use documents; see ParseOrigin
	// OwnerOnly admits only this process's Unix user and root, unless there are Tokens or TLS (WEB7).
	OwnerOnly bool
	// PublicURLs are the addresses at which a reverse proxy serves this cluster, such as https://heap.example. Requests may name
	// their hosts, and their pages are the cluster's own.
	PublicURLs []string
	// Certified returns the host names in the node's current certificate, which requests may be for too. It may be nil.
	Certified func() []string

	Limits  Limits
	Spool   *spool.Budget                 // for the temporary files of all requests; nil means os.TempDir, without a limit
	Debug   bool                          // serve /debug/pprof/ and show internal errors to clients
	Report  func(err error, stack []byte) // called for each internal error, with a stack if it was a panic; may be nil
	Audit   *audit.Log                    // receives administrative, destructive and refused requests; may be nil
	Node    message.NodeID                // the node that this server belongs to
	Cluster string                        // the cluster's ID; a request that names another is refused
	// FirstFormat is the data format in which the cluster was created. It decides how stored replies are found (ConditionsToBind).
	FirstFormat int
	// Allowance, if not nil, returns the time that a slow cluster adds to default timeouts.
	Allowance func() time.Duration
	// Directory returns the node's copy of the directory. If that copy's Generations are less than the argument, it first tries
	// to update the copy. If Directory is nil, the headers Heap-Generation and Idempotency-Basis are ignored.
	Directory func(generations uint64) *message.Directory
	// BegunBy returns a time by which the generations of d had begun. It asks other nodes unless it knows one before wanted. It
	// must be set if Directory is.
	BegunBy func(ctx context.Context, d *message.Directory, wanted time.Time) time.Time
	// DropReply implements the injected fault `drop replies`. It is called for each request that may change something. If it
	// returns true, the request is served, but its connection is closed without a response. It may be nil.
	DropReply func() bool
	// OnChange, if not nil, is called before each authorized request that may change stored data.
	OnChange func()
}

// Server answers HTTP requests. It is an http.Handler.
type Server struct {
	cfg       Config
	routes    []Route
	names     syncmap.Map // has a key for each host name that requests may be for
	tokens    atomic.Pointer[[]credential]
	grants    auth.Guard   // ends the streams of a token when it is revoked
	origins   []string     // Config.Origins, normalized
	gate      *gate        // counts the running handlers, for Close
	open      *pool        // of requests
	waiters   *pool        // of requests that wait for a pager
	transfers *pool        // of bytes in large buffers
	advances  atomic.Int32 // the reads that may fetch a long reply before it is charged to transfers
	watches   *watchBudget // limits the memory of the streams of documents
	stats     *stats
	features  []Feature
	streams   *streams
	peers     peers        // a cache of the directory, for the addresses of the other nodes
	debug     http.Handler // nil unless Config.Debug
	http      *http.Server
	end       context.CancelFunc // cancels the contexts of all requests
}

// New makes a Server. It accepts nothing before Serve.
func New(cfg Config) (*Server, error) {
	if cfg.Heap == nil {
		return nil, message.Errorf(message.InvalidArgument, "web.New requires Config.Heap")
	}

	var err error
	origins := make([]string, len(cfg.Origins))
	for i, o := range cfg.Origins {
		if origins[i], err = ParseOrigin(o); err != nil {
			return nil, err
		}
	}
	cfg.PublicURLs = slices.Clone(cfg.PublicURLs)
	for i, u := range cfg.PublicURLs {
		if cfg.PublicURLs[i], err = ParseOrigin(u); err != nil {
			return nil, err
		}
	}

	if cfg.Limits, err = cfg.Limits.WithDefaults(); err != nil {
		return nil, err
	}
	if cfg.Report == nil {
		cfg.Report = func(error, []byte) {}
	}
	if cfg.Audit == nil {
		cfg.Audit = audit.New(slog.New(slog.DiscardHandler), nil)
	}

	s := &Server{
		cfg:       cfg,
		features:  newFeatures(),
		origins:   origins,
		gate:      newGate(),
		open:      newPool(int64(cfg.Limits.Open), openGrace),
		waiters:   newPool(int64(cfg.Limits.Open), openGrace),
		transfers: newPool(int64(cfg.Limits.Transfers)<<20, transferGrace),
	}
	if err := s.SetTokens(cfg.Tokens); err != nil {
		return nil, err
	}
	s.addNames(append([]string{"localhost"}, cfg.Names...))
	s.addCertifiedNames()

	s.routes = routesOf(s.features)
	s.streams = newStreams(cfg.Limits.Streams)
	s.watches = newWatchBudget()
	s.stats = newStats(s.routes, s.gate, s.features, s.streams)
	if cfg.Debug {
		s.debug = profiles()
	}

	base := wait.WithAllowance(context.Background(), cfg.Allowance)
	base = spool.WithBudget(base, cfg.Spool) // limits the temporary files of all requests
	base, s.end = context.WithCancel(base)
	s.http = s.newHTTPServer(base)
	return s, nil
}

// newHTTPServer configures net/http to serve s. The contexts of all requests derive from base.
func (s *Server) newHTTPServer(base context.Context) *http.Server {
	cfg := &s.cfg

	// A client of the message protocol that connects to this port by mistake is told the right port.
	refuseMessageClient := func(_ *http.Server, c *tls.Conn, _ http.Handler) {
		_ = c.SetDeadline(time.Now().Add(cfg.Limits.Stall)) // it fails only if c is closed
		transport.RefuseHello(c, cfg.Messages)
	}

	server := &http.Server{
		Handler:           s,
		ReadHeaderTimeout: 5 * time.Second,
		// A handler extends this deadline as it reads the body, so it limits only bodies that no handler reads.
		ReadTimeout:    cfg.Limits.Stall,
		IdleTimeout:    time.Minute,
		MaxHeaderBytes: 2 * maxHeader, // a backstop: checkHeaderSize gives the better response
		BaseContext:    func(net.Listener) context.Context { return base },
		ConnContext:    withConnection,
		ConnState:      trackIdle,
		HTTP2:          &http.HTTP2Config{WriteByteTimeout: 2 * cfg.Limits.Stall}, // a stream's deadline does not end a blocked write
		ErrorLog:       log.New(handshakeErrors{cfg.Audit}, "", 0),
		Protocols:      new(http.Protocols),
		TLSNextProto:   map[string]func(*http.Server, *tls.Conn, http.Handler){transport.Protocol: refuseMessageClient},
	}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true) // TLSNextProto turns the default off
	return server
}

// Serve accepts connections until Close, and then returns nil.
func (s *Server) Serve() error {
	if s.cfg.Listener == nil {
		return message.Errorf(message.InvalidArgument, "web.Serve requires Config.Listener")
	}
	l := net.Listener(newLimitListener(s.cfg.Listener, s.cfg.Limits.Connections, s.cfg.Messages))
	if s.cfg.TLS != nil {
		l = tls.NewListener(l, withProtocols(s.cfg.TLS)) // the handshake runs in the connection's goroutine, within ReadHeaderTimeout
	}
	err := s.http.Serve(l)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// Close stops accepting connections and ends streams. It lets requests finish until ctx ends, aborts the rest, and waits for their
// handlers. It may be called without Serve, and more than once.
func (s *Server) Close(ctx context.Context) error {
	s.endStreams()
	err := s.http.Shutdown(ctx)
	s.end() // cancels the requests that are still running
	if err != nil {
		_ = s.http.Close() // the error to report is that requests were aborted
	}
	if s.cfg.Listener != nil {
		_ = s.cfg.Listener.Close() // Serve may never have run
	}
	s.gate.close() // waits for their handlers
	return err
}

// endStreams ends all streams and long polls, and the goroutines of features.
func (s *Server) endStreams() {
	s.streams.end()
	for _, f := range s.features {
		if f.Close != nil {
			f.Close()
		}
	}
}

const (
	lingerTime = time.Second // how long a draining server that is still busy accepts requests and probes
	lingerPoll = 5 * time.Millisecond
)

// Drain is Close for a planned stop. It first ends the streams and tells clients to close their connections, but keeps
// serving until it is idle, so that a busy client does not send a request on a connection that is just being closed.
func (s *Server) Drain(ctx context.Context) error {
	s.endStreams()
	s.http.SetKeepAlivesEnabled(false)

	begin := time.Now()
	for s.gate.open() > 0 && time.Since(begin) < lingerTime && ctx.Err() == nil {
		wait.Sleep(ctx, lingerPoll)
	}
	return s.Close(ctx)
}
