package multistep

import (
	"cmp"
	"context"
	"sync"

	"dmalloc/message"
)

type key struct{}

// Fence records the generations on which a command depends. A restore or a recovery starts a new generation of a company.
type Fence struct {
	mu     sync.Mutex
	newest *message.Directory           // the newest directory that Check has seen
	used   map[message.CompanyID]uint64 // the generation of each company that has replied
	err    error                        // ErrReplaced, once one of those generations has ended
}

// Begin returns a context with a new fence, or ctx itself if it already has one. The command depends on no generation until its
// first reply, so a cached directory that is outdated at the start does not fail it.
func Begin(ctx context.Context) context.Context {
	if From(ctx) != nil {
		return ctx
	}
	return context.WithValue(ctx, key{}, &Fence{used: map[message.CompanyID]uint64{}})
}

// Since fences a command that already depends on a generation of a company. A restore ends the generations of all companies.
func Since(ctx context.Context, c message.CompanyID, generation uint64) context.Context {
	return context.WithValue(ctx, key{}, &Fence{used: map[message.CompanyID]uint64{c: generation}})
}

// At fences a command that has been planned with d, which must have been current. Depending on company 1 is enough to detect a
// restore, because a restore ends the generations of all companies.
func At(ctx context.Context, d *message.Directory) context.Context {
	first := cmp.Or(d.Company(1), new(message.Company))
	return Since(ctx, 1, first.Generation)
}

// Require makes a command depend on the generations of all companies in d. It keeps a fence that ctx already has, and adds to it.
func Require(ctx context.Context, d *message.Directory) context.Context {
	ctx = Begin(ctx)
	f := From(ctx)

	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range d.Companies {
		if _, depends := f.used[c.ID]; !depends {
			f.used[c.ID] = c.Generation
		}
	}
	return ctx
}

// From returns the fence of ctx, or nil.
func From(ctx context.Context) *Fence {
	f, _ := ctx.Value(key{}).(*Fence)
	return f
}

// ErrReplaced ends a command. Its code is TooOld, because no client retries that code by itself.
var ErrReplaced = message.Errorf(message.TooOld, "the heap was restored, or a company recovered, while the request was running, so it has stopped, and its changes may be gone; check the data before you repeat it")

// Check is called before each request, with the directory d from which the request is planned. It returns ErrReplaced if a
// company that has replied is in a newer generation by now. It also keeps d, with which Accept judges the reply. f may be nil.
func (f *Fence) Check(d *message.Directory) error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()

	// Before the first reply, even an older directory replaces f.newest: the client may find that the cluster was rolled back.
	alreadyChecked := f.newest != nil && d.Epoch <= f.newest.Epoch
	if alreadyChecked && len(f.used) > 0 {
		return f.err
	}

	f.newest = d
	for id, generation := range f.used {
		if c := d.Company(id); c != nil && c.Generation > generation {
			f.err = ErrReplaced
		}
	}
	return f.err
}

// Accept reports whether the command may use a company's reply, given the Raft term that the reply states. If so, the command
// depends on that company's generation from now on. Otherwise the reply or the directory is outdated, and the client must read
// the directory and call Check before it sends the request again.
func (f *Fence) Accept(id message.CompanyID, term uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.newest.Company(id)
	if f.err != nil || c == nil {
		return false
	}
	hasTerm := term != 0                                   // a reply from a cache has none
	if hasTerm && term>>message.TermBits != c.Generation { // the high bits of a term are the company's generation
		return false
	}
	f.used[id] = c.Generation
	return true
}
