package jobs

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"

	"dmalloc/client/registers"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// JobClient holds the job methods of client.Heap.
type JobClient struct {
	rpc       *rpc.Client
	registers registers.RegisterClient // stores the modules, without an idempotency key
}

// New returns a JobClient that sends through cl. rc is that of the long-lived client.
func New(cl *rpc.Client, rc registers.RegisterClient) JobClient { return JobClient{cl, rc} }

// pieceSize is how many bytes of a module one register of message.JobSpace holds.
const pieceSize = 512 << 10 // bytes

func pieceCount(size uint64) int { return int((size + pieceSize - 1) / pieceSize) }

// pieceRegister returns the register that holds one piece of a module. Clusters store modules at these addresses, so the
// derivation must not change.
func pieceRegister(sum [sha256.Size]byte, generation uint64, piece int) message.RegisterID {
	b := binary.LittleEndian.AppendUint64(sum[:], generation)
	h := sha256.Sum256(binary.LittleEndian.AppendUint32(b, uint32(piece)))
	return message.RegisterID{Space: message.JobSpace, Address: binary.LittleEndian.Uint64(h[:])}
}

// AddJob stores a WebAssembly module under a name, replacing any module of that name. InvalidArgument means that the name or
// the size is not allowed.
func (jc JobClient) AddJob(ctx context.Context, name string, module []byte) (message.Job, error) {
	if err := message.CheckJobName(name); err != nil {
		return message.Job{}, err
	}
	if len(module) == 0 || len(module) > message.MaxJobModule {
		return message.Job{}, message.Errorf(message.InvalidArgument, "the module is %s, but its size must be between 1 byte and %s",
			message.SizeText(uint64(len(module))), message.SizeText(message.MaxJobModule))
	}

	add := func(cl *rpc.Client) (message.Job, error) {
		return New(cl, jc.registers).addJob(ctx, name, module)
	}
	resume := func(_ *rpc.Client, data []byte) (job message.Job, err error) { // an earlier attempt has committed the entry in data
		err = json.Unmarshal(data, &job)
		return job, err
	}
	return idempotency.Decide(ctx, jc.rpc, message.JOBADD, add, resume)
}

// addJob writes the module's pieces, commits its entry to the directory, and then deletes the pieces of the module that it replaces.
func (jc JobClient) addJob(ctx context.Context, name string, module []byte) (message.Job, error) {
	sum := sha256.Sum256(module)
	job := message.Job{
		Name:       name,
		Size:       uint64(len(module)),
		SHA256:     hex.EncodeToString(sum[:]),
		Generation: rand.Uint64(), // gives this upload its own registers, even if the same module was added before
	}
	for i := range pieceCount(job.Size) {
		piece := module[i*pieceSize : min((i+1)*pieceSize, len(module))]
		if err := jc.writePiece(ctx, pieceRegister(sum, job.Generation, i), piece); err != nil {
			return message.Job{}, fmt.Errorf("add job %s: %w", name, err)
		}
	}

	jc.rpc.CurrentDirectory(ctx) // updates the cached directory
	old := jc.cachedJob(name)
	if err := jc.rpc.Change(ctx, message.JOBADD, job); err != nil {
		switch message.CodeOf(err) {
		case message.Aborted: // another attempt with the same idempotency key has committed its own copy, so this one is not needed
			jc.deletePieces(ctx, job)
		case message.NoSuchJob: // the nodes took the pieces for leftovers
			err = message.Errorf(message.NoSuchJob, "cannot add job %s: the nodes have removed part of the module, "+
				"as they do if an upload pauses for minutes; nothing was changed; add it again", name)
		}
		return message.Job{}, err
	}

	jc.rpc.Refresh(ctx) // so that the cached directory has the new entry
	if old != nil {
		jc.deletePieces(ctx, *old)
	}
	return job, nil
}

// DropJob removes the module of a name. NoSuchJob means that there is none.
func (jc JobClient) DropJob(ctx context.Context, name string) error {
	return idempotency.Once(ctx, jc.rpc, message.JOBDROP, func(cl *rpc.Client) error { return New(cl, jc.registers).dropJob(ctx, name) })
}

// dropJob removes the module's entry from the directory, and then deletes its pieces.
func (jc JobClient) dropJob(ctx context.Context, name string) error {
	jc.rpc.CurrentDirectory(ctx) // updates the cached directory
	old := jc.cachedJob(name)

	m := message.New(message.JOBDROP)
	m.Data = []byte(name)
	if err := jc.rpc.ChangeDirectory(ctx, m); err != nil {
		return err
	}

	jc.rpc.Refresh(ctx)
	if old != nil {
		jc.deletePieces(ctx, *old)
	}
	return nil
}

// deletePieces empties the registers of a module that the directory no longer lists. It ignores errors, because the nodes
// remove leftover pieces.
func (jc JobClient) deletePieces(ctx context.Context, job message.Job) {
	for _, id := range Pieces(job) {
		_ = jc.writePiece(ctx, id, nil)
	}
}

// Pieces returns the registers that hold a module, or nil if its description is invalid.
func Pieces(job message.Job) (all []message.RegisterID) {
	sum, err := moduleDigest(job)
	if err != nil {
		return nil
	}
	for i := range pieceCount(job.Size) {
		all = append(all, pieceRegister(sum, job.Generation, i))
	}
	return all
}

// Jobs lists the modules by name. The built-in jobs count, grep, sha256 and sum always exist and are not listed.
func (jc JobClient) Jobs(ctx context.Context) ([]message.Job, error) {
	d, err := jc.rpc.ListDirectory(ctx) // reads the current directory, because a node's copy may still list a removed job
	if err != nil {
		return nil, err
	}
	return append([]message.Job{}, d.Jobs...), nil
}

// Find returns the directory's entry for a module. NoSuchJob means that there is none.
func Find(ctx context.Context, jc JobClient, name string) (message.Job, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Job{}, err
	}
	jc.rpc.CurrentDirectory(ctx) // a cached directory may still have a module that was replaced or removed
	if j := jc.cachedJob(name); j != nil {
		return *j, nil
	}
	if ctx.Err() != nil { // the cached directory may lack a new module
		return message.Job{}, rpc.Expired(ctx, "looking up job "+message.Quote(name), "nothing was changed")
	}
	return message.Job{}, message.Errorf(message.NoSuchJob,
		"job %s does not exist; run `job ls` to list the jobs, or `job add` to add one", message.Quote(name))
}

// cachedJob returns the entry for a module in the cached directory, or nil.
func (jc JobClient) cachedJob(name string) *message.Job {
	jobs := jc.rpc.Directory().Jobs
	for i := range jobs {
		if jobs[i].Name == name {
			return &jobs[i]
		}
	}
	return nil
}

// moduleDigest validates the directory's entry for a module, and returns its SHA-256.
func moduleDigest(job message.Job) (sum [sha256.Size]byte, err error) {
	b, err := hex.DecodeString(job.SHA256)
	if err != nil || len(b) != len(sum) || job.Size > message.MaxJobModule {
		return sum, message.Errorf(message.Internal, "the directory's entry for job %s is invalid", message.Quote(job.Name))
	}
	return [sha256.Size]byte(b), nil
}

// Module reads the bytes of a module and verifies their SHA-256. NoSuchJob means that they differ from what was added.
func Module(ctx context.Context, jc JobClient, job message.Job) ([]byte, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	sum, err := moduleDigest(job)
	if err != nil {
		return nil, err
	}

	module := make([]byte, 0, job.Size)
	for i := range pieceCount(job.Size) {
		piece, err := jc.readPiece(ctx, pieceRegister(sum, job.Generation, i))
		if err != nil {
			return nil, fmt.Errorf("load the module of job %s: %w", job.Name, err)
		}
		module = append(module, piece...)
	}
	if sha256.Sum256(module) != sum {
		return nil, message.Errorf(message.NoSuchJob, "the stored module of job %s is corrupt; add it again", job.Name)
	}
	return module, nil
}
